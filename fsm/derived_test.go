package fsm_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// What a ledger derives from its tables decides its next answers. Two with the same tables must
// have derived the same, whatever came before: that shows a mistake long before an answer does.

// notCompared are the fields of a ledger that are no state, or that snapshots show.
var notCompared = []string{"tables", "gen", "spanUse", "lastRefused", "events", "recounted"}

// ownOrder are types that keep the same in an order of their own: by a seed, or by what was last
// asked. Their owners check them.
var ownOrder = []string{"graceBound", "Index", "Due", "DueByPool", "shareIndex", "matcher"}

// differentlyDerived gives the first field in which two ledgers differ, and both.
func differentlyDerived(a, b *lease.Ledger) (field, x, y string) {
	one, two := reflect.ValueOf(a).Elem(), reflect.ValueOf(b).Elem()
	for i := range one.NumField() {
		name := one.Type().Field(i).Name
		if slices.Contains(notCompared, name) {
			continue
		}
		if x, y := derivedText(one.Field(i)), derivedText(two.Field(i)); x != y {
			at := 0
			for at < min(len(x), len(y)) && x[at] == y[at] {
				at++
			}
			from := max(0, at-200)
			return name, x[from:min(len(x), at+200)], y[from:min(len(y), at+200)]
		}
	}
	return "", "", ""
}

// derivedText shows a value so that equal texts mean equal use: nothing, empty and zero are one.
func derivedText(v reflect.Value) string {
	if name, _, _ := strings.Cut(v.Type().Name(), "["); slices.Contains(ownOrder, name) {
		return ""
	}
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return ""
		}
		return derivedText(v.Elem())
	case reflect.Struct:
		if strings.HasPrefix(v.Type().Name(), "Numbers[") {
			return freeNumbers(v)
		}
		var parts []string
		for i := range v.NumField() {
			if text := derivedText(v.Field(i)); text != "" {
				parts = append(parts, v.Type().Field(i).Name+":"+text)
			}
		}
		if parts == nil {
			return ""
		}
		return "{" + strings.Join(parts, " ") + "}"
	case reflect.Slice, reflect.Array:
		var parts []string
		last := 0
		for i := range v.Len() {
			parts = append(parts, derivedText(v.Index(i)))
			if parts[i] != "" {
				last = i + 1
			}
		}
		if last == 0 {
			return ""
		}
		return "[" + strings.Join(parts[:last], " ") + "]"
	case reflect.Map:
		var parts []string
		for it := v.MapRange(); it.Next(); {
			if text := derivedText(it.Value()); text != "" {
				parts = append(parts, derivedText(it.Key())+"="+text)
			}
		}
		if parts == nil {
			return ""
		}
		slices.Sort(parts)
		return "map[" + strings.Join(parts, " ") + "]"
	}
	if v.IsZero() {
		return ""
	}
	return fmt.Sprint(v)
}

// freeNumbers shows which numbers are free, however they are kept.
func freeNumbers(v reflect.Value) string {
	next, list := max(v.FieldByName("next").Uint(), 1), v.FieldByName("free")
	var free []uint64
	for i := range list.Len() {
		free = append(free, list.Index(i).Uint())
	}
	slices.Sort(free)
	for len(free) > 0 && free[len(free)-1] == next-1 {
		free, next = free[:len(free)-1], next-1
	}
	if next == 1 {
		return ""
	}
	return fmt.Sprint(free, next)
}
