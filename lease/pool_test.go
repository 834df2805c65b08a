package lease

import (
	"reflect"
	"testing"
)

// Pools that differ in any field of their key must compare as unequal. Otherwise their order would depend on when they
// were added, which a ledger that was loaded from a snapshot does not know.
func TestPoolKeyComparisonUsesEveryField(t *testing.T) {
	differ := func(part string, change func(v reflect.Value), path ...int) {
		var k, other PoolKey
		change(reflect.ValueOf(&other).Elem().FieldByIndex(path))
		if k.compare(&other) == 0 || k.compare(&other) != -other.compare(&k) {
			t.Errorf("pools that differ only in %s are not ordered", part)
		}
	}
	parts := 0
	var visit func(name string, kind reflect.Type, path []int)
	visit = func(name string, kind reflect.Type, path []int) {
		switch kind.Kind() {
		case reflect.Struct:
			for i := range kind.NumField() {
				if f := kind.Field(i).Name; f != "Tenant" && f != "Feature" { // only pools of the same tenant and feature are compared
					visit(name+"."+f, kind.Field(i).Type, append(path[:len(path):len(path)], i))
				}
			}
			return
		case reflect.String:
			differ(name, func(v reflect.Value) { v.SetString("1") }, path...)
		case reflect.Bool:
			differ(name, func(v reflect.Value) { v.SetBool(true) }, path...)
		case reflect.Uint8, reflect.Uint32:
			differ(name, func(v reflect.Value) { v.SetUint(1) }, path...)
		default:
			differ(name, func(v reflect.Value) { v.SetInt(1) }, path...)
		}
		parts++
	}
	visit("PoolKey", reflect.TypeFor[PoolKey](), nil)
	if parts < 15 {
		t.Errorf("only %d fields were compared", parts)
	}
}
