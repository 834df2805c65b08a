package gateway

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

func fieldNames(fields protoreflect.FieldDescriptors) []string {
	names := make([]string, fields.Len())
	for i := range names {
		names[i] = fields.Get(i).TextName()
	}
	return names
}

// checkParameters returns an error that lists the valid names if the query has any other parameter.
func checkParameters(query url.Values, valid []string) error {
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if !slices.Contains(valid, name) {
			return fmt.Errorf("unknown query parameter %.40q; the valid parameters are %s", name, strings.Join(valid, ", "))
		}
	}
	return nil
}

// checkFields looks for an unknown field in a JSON object and the objects nested in it, and returns an error that lists
// the valid names at that position. path is the object's position in the request. Other mistakes are left to protojson.
func checkFields(data []byte, message protoreflect.MessageDescriptor, path string) error {
	var object map[string]json.RawMessage
	if json.Unmarshal(data, &object) != nil {
		return nil
	}
	fields := message.Fields()
	for _, name := range slices.Sorted(maps.Keys(object)) {
		field := fields.ByTextName(name)
		if field == nil {
			field = fields.ByJSONName(name) // protojson also accepts camelCase
		}
		if field == nil {
			return unknownField(name, path, fieldNames(fields))
		}
		if err := checkNestedFields(object[name], field, strings.TrimPrefix(path+"."+name, ".")); err != nil {
			return err
		}
	}
	return nil
}

func checkNestedFields(data []byte, field protoreflect.FieldDescriptor, path string) error {
	if field.Message() == nil || field.IsMap() {
		return nil
	}
	if !field.IsList() {
		return checkFields(data, field.Message(), path)
	}
	var list []json.RawMessage
	_ = json.Unmarshal(data, &list) // protojson reports a value that is not a list
	for i, element := range list {
		if err := checkFields(element, field.Message(), fmt.Sprintf("%s[%d]", path, i)); err != nil {
			return err
		}
	}
	return nil
}

func unknownField(name, path string, valid []string) error {
	if path != "" {
		path = " in " + path
	}
	if len(valid) == 0 {
		return fmt.Errorf("unknown field %.40q%s; this request has no fields", name, path)
	}
	return fmt.Errorf("unknown field %.40q%s; the valid fields are %s", name, path, strings.Join(valid, ", "))
}
