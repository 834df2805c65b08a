package generator

import (
	"math"
	"reflect"
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

// corrupt returns a copy of a command in which one field has an extreme or meaningless value.
func (g *Generator) corrupt(cmd lease.Command) lease.Command {
	r := g.r
	copied := reflect.New(reflect.TypeOf(cmd)).Elem()
	copied.Set(reflect.ValueOf(cmd))
	switch field := proptest.Pick(r, scalarFields(copied)...); field.Kind() {
	case reflect.Int, reflect.Int64:
		field.SetInt(proptest.Pick[int64](r, -1, 0, math.MaxInt64, math.MinInt64, 1<<31, 1<<32+1, 1_000_000, 10_001, 7))
	case reflect.Uint64:
		field.SetUint(proptest.Pick[uint64](r, 0, math.MaxUint64, 1<<63, 1<<32, 2))
	case reflect.Uint32:
		field.SetUint(proptest.Pick[uint64](r, 0, math.MaxUint32, 1<<31, 1<<24, 2))
	case reflect.Uint8:
		field.SetUint(proptest.Pick[uint64](r, 0, 255, 128, 16, 2))
	case reflect.String:
		field.SetString(proptest.Pick(r, "", " ", "A", "a b", "0", "İ", "*", strings.Repeat("x", 128), strings.Repeat("x", 129), "é", ":", "cad:VERSION=1"))
	case reflect.Bool:
		field.SetBool(!field.Bool())
	}
	return copied.Interface().(lease.Command)
}

// scalarFields lists the numbers, strings and flags in a value. It replaces the value's slices with copies, so
// that changing a field does not change the original.
func scalarFields(v reflect.Value) (fields []reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				fields = append(fields, scalarFields(v.Field(i))...)
			}
		}
	case reflect.Slice:
		if v.Len() == 0 || v.Type().Elem().Kind() == reflect.Uint8 {
			return nil
		}
		v.Set(reflect.AppendSlice(reflect.Zero(v.Type()), v))
		for i := range v.Len() {
			fields = append(fields, scalarFields(v.Index(i))...)
		}
	case reflect.Int, reflect.Int64, reflect.Uint64, reflect.Uint32, reflect.Uint8, reflect.String, reflect.Bool:
		fields = append(fields, v)
	}
	return fields
}
