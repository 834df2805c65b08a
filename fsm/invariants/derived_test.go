package invariants

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// This file compares the lookup indexes of two ledgers (copies of the replicated license state). Ledgers with equal tables must
// have equal indexes, whatever their history. A wrong index shows up here long before it causes a wrong response.

// notCompared lists the fields of lease.Ledger that are not replicated state, or that the comparison of snapshots already covers.
var notCompared = []string{"tables", "gen", "spanUse", "lastRefused", "events", "recounted", "entryWork"}

// unstableLayoutTypes lists the types that are not compared between replicas, because their layout depends on a random seed or on
// earlier queries. Ledger.Check verifies these types instead.
var unstableLayoutTypes = []string{"graceBound", "Index", "Due", "DueByPool", "shareIndex", "matcher", "tenantQueue", "waitlist"}

// lazyBound names a ledger field that may differ between replicas. The field only caches the earliest time at which a third-party
// server's status report can become stale.
const lazyBound = "nextStale"

// derivedDifference describes the first difference between the lookup indexes of two ledgers, or returns "" if there is none.
func derivedDifference(got, want *lease.Ledger) string {
	a, b := reflect.ValueOf(got).Elem(), reflect.ValueOf(want).Elem()
	for i := range a.NumField() {
		name := a.Type().Field(i).Name
		if slices.Contains(notCompared, name) {
			continue
		}
		if text := difference(a.Field(i), b.Field(i)); text != "" {
			return name + text
		}
	}
	return ""
}

// difference returns the path to the first place where a and b differ, followed by the two values there, or "" if a and b are
// equal. A nil pointer and a missing element of a slice or map are equivalent to a zero value.
func difference(a, b reflect.Value) string {
	switch {
	case !a.IsValid() && !b.IsValid():
		return ""
	case !a.IsValid():
		a = reflect.Zero(b.Type())
	case !b.IsValid():
		b = reflect.Zero(a.Type())
	}
	if a.Type() != b.Type() { // the values of two interfaces
		return fmt.Sprintf(" is a %v, not a %v", a.Type(), b.Type())
	}
	name, _, _ := strings.Cut(a.Type().Name(), "[")
	if a.IsZero() && b.IsZero() || slices.Contains(unstableLayoutTypes, name) {
		return ""
	}
	switch a.Kind() {
	case reflect.Pointer, reflect.Interface:
		return difference(a.Elem(), b.Elem())
	case reflect.Struct:
		return structDifference(a, b)
	case reflect.Slice, reflect.Array:
		for i := range max(a.Len(), b.Len()) {
			if text := difference(element(a, i), element(b, i)); text != "" {
				return fmt.Sprintf("[%d]%s", i, text)
			}
		}
	case reflect.Map:
		for _, key := range append(a.MapKeys(), b.MapKeys()...) {
			if text := difference(a.MapIndex(key), b.MapIndex(key)); text != "" {
				return fmt.Sprintf("[%v]%s", key, text)
			}
		}
	default:
		if !a.Equal(b) {
			return fmt.Sprintf(" is %v, not %v", a, b)
		}
	}
	return ""
}

func element(list reflect.Value, i int) reflect.Value {
	if i < list.Len() {
		return list.Index(i)
	}
	return reflect.Value{}
}

func structDifference(a, b reflect.Value) string {
	if strings.HasPrefix(a.Type().Name(), "Numbers[") {
		return difference(reflect.ValueOf(freeNumbers(a)), reflect.ValueOf(freeNumbers(b)))
	}
	for i := range a.NumField() {
		if text := difference(a.Field(i), b.Field(i)); text != "" && a.Type().Field(i).Name != lazyBound {
			return "." + a.Type().Field(i).Name + text
		}
	}
	return ""
}

// freeNumbers describes which numbers are free in a table.Numbers allocator, regardless of how the allocator stores them.
func freeNumbers(v reflect.Value) string {
	next := max(v.FieldByName("next").Uint(), 1)
	list := v.FieldByName("free")
	var free []uint64
	for i := range list.Len() {
		free = append(free, list.Index(i).Uint())
	}
	slices.Sort(free)
	for len(free) > 0 && free[len(free)-1] == next-1 {
		free = free[:len(free)-1]
		next--
	}
	return fmt.Sprint(free, " and from ", next)
}
