package proptest

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"
)

// Format describes a command or a response for a failure message. It is like the verb %+v, but it follows
// pointers and omits the fields that are zero. If the function "special" returns text for a part of the value,
// Format uses that text.
func Format(value any, special func(any) string) string {
	v := reflect.ValueOf(value)
	if v.Kind() == reflect.Struct {
		return v.Type().Name() + format(v, special)
	}
	return format(v, special)
}

func format(v reflect.Value, special func(any) string) string {
	if !v.IsValid() {
		return "nil"
	}
	if text := special(v.Interface()); text != "" {
		return text
	}
	var parts []string
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return format(v.Elem(), special)
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Type().Field(i); field.IsExported() && !v.Field(i).IsZero() {
				parts = append(parts, field.Name+":"+format(v.Field(i), special))
			}
		}
		return "{" + strings.Join(parts, " ") + "}"
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return formatBytes(v)
		}
		for i := range v.Len() {
			parts = append(parts, format(v.Index(i), special))
		}
		return "[" + strings.Join(parts, " ") + "]"
	}
	return fmt.Sprint(v.Interface())
}

// formatBytes shows only the start of a key, a checksum or a file.
func formatBytes(v reflect.Value) string {
	const shown = 4
	data := make([]byte, v.Len())
	for i := range data {
		data[i] = byte(v.Index(i).Uint())
	}
	data = bytes.TrimRight(data, "\x00")
	if len(data) > shown {
		return fmt.Sprintf("0x%x...", data[:shown])
	}
	return fmt.Sprintf("0x%x", data)
}
