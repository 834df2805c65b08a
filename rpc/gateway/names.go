package gateway

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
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
		switch {
		case len(valid) == 0:
			return fmt.Errorf("unknown query parameter %.40q; this route has no parameters", name)
		case !slices.Contains(valid, name):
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

// NoParameters wraps a hand-written handler so that it refuses all query parameters.
func NoParameters(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := checkParameters(r.URL.Query(), nil); err != nil {
			WriteError(w, r, status.Error(codes.InvalidArgument, err.Error()))
			return
		}
		next.ServeHTTP(w, r)
	})
}

// queryKey is the context key under which keepQuery passes a request's query parameters to queryGuard.
type queryKey struct{}

func keepQuery(next runtime.HandlerFunc) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, params map[string]string) {
		if r.URL.RawQuery != "" {
			r = r.WithContext(context.WithValue(r.Context(), queryKey{}, r.URL.Query()))
		}
		next(w, r, params)
	}
}

// queryGuard refuses query parameters for a request message that has no fields. The generated handlers do not parse the
// query string of such a request, so "/v1/tokens?tenant=beta" would list the access tokens of all tenants.
type queryGuard struct{ grpc.ClientConnInterface }

func (g queryGuard) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if query, ok := ctx.Value(queryKey{}).(url.Values); ok && args.(proto.Message).ProtoReflect().Descriptor().Fields().Len() == 0 {
		if err := checkParameters(query, nil); err != nil {
			return status.Error(codes.InvalidArgument, err.Error())
		}
	}
	return g.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
}
