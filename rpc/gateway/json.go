package gateway

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"
	"sync"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/grpc-ecosystem/grpc-gateway/v2/utilities"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// JsonCodec encodes and decodes the API's JSON. The codec uses snake_case names, includes fields with zero values,
// writes 64-bit numbers as strings and refuses unknown fields. The codec ignores a request's Content-Type, because curl
// --data labels its body as a form.
type JsonCodec struct{}

var (
	jsonOut = protojson.MarshalOptions{UseProtoNames: true, EmitUnpopulated: true}
	jsonIn  = protojson.UnmarshalOptions{}
)

// convertedAlone is the size in protobuf above which responses are converted one at a time. A conversion briefly needs several
// times the memory that its response has claimed.
const convertedAlone = 1 << 20

var converting sync.Mutex

// ContentType implements runtime.Marshaler.
func (JsonCodec) ContentType(any) string { return "application/json" }

// Marshal implements runtime.Marshaler. It removes the whitespace that protojson adds at random, and appends a newline
// for terminals.
func (JsonCodec) Marshal(v any) ([]byte, error) {
	m, ok := v.(proto.Message)
	if !ok {
		text, err := json.Marshal(v)
		return append(text, '\n'), err
	}
	size := wire.Size(m)
	if size > convertedAlone {
		converting.Lock()
		defer converting.Unlock()
	}

	// A buffer that grows to the size of a large report leaves five times as much garbage.
	text, err := jsonOut.MarshalAppend(make([]byte, 0, size+min(7*size, 16<<20)), m)
	if err != nil {
		return nil, err
	}
	out := bytes.NewBuffer(make([]byte, 0, len(text)+1)) // with the race detector, Grow would allocate this twice
	if err := json.Compact(out, text); err != nil {
		return nil, err
	}
	out.WriteByte('\n')
	return out.Bytes(), nil
}

// Unmarshal implements runtime.Marshaler. Each error is a single line that can be shown to the client.
func (JsonCodec) Unmarshal(data []byte, v any) error {
	m, ok := v.(proto.Message)
	if !ok {
		return fmt.Errorf("not a message: %T", v)
	}
	if len(bytes.TrimSpace(data)) == 0 {
		return errors.New("the body is empty: send a JSON object")
	}
	if err := jsonIn.Unmarshal(data, m); err != nil {
		if strings.Contains(err.Error(), "unknown field") {
			if explained := checkFields(data, m.ProtoReflect().Descriptor(), ""); explained != nil {
				return explained
			}
		}
		return errors.New(plainJSONError(err))
	}
	return nil
}

// plainJSONError removes protojson's prefix and non-breaking spaces from an error. It also spells field names as the
// API does, such as wait_ms instead of waitMs.
func plainJSONError(err error) string {
	text := strings.ReplaceAll(err.Error(), "\u00a0", " ")
	text = fieldOfError().ReplaceAllStringFunc(text, func(name string) string {
		return strings.ToLower(capital().ReplaceAllString(name, "_$0"))
	})
	return "JSON: " + strings.TrimPrefix(text, "proto: ")
}

var (
	fieldOfError = lazyregexp.New(` field [a-z]\w*: `)
	capital      = lazyregexp.New(`[A-Z]`)
	// valueOfError matches the strconv error that grpc-gateway returns for a malformed query parameter.
	valueOfError = lazyregexp.New(`^parsing field "(\w+)": strconv\.Parse(\w+): parsing (".*"): .*`)
)

// plainQueryError rewrites an error about a malformed query parameter to say what value is expected.
func plainQueryError(err error) error {
	m := valueOfError().FindStringSubmatch(fmt.Sprint(err))
	switch {
	case m == nil:
		return err
	case m[2] == "Bool":
		return fmt.Errorf("%s is %s; it must be true or false", m[1], m[3])
	}
	return fmt.Errorf("%s is %s; it must be an integer within the field's range", m[1], m[3])
}

// NewDecoder implements runtime.Marshaler. The Bounded middleware has already read the body and limited its size.
func (c JsonCodec) NewDecoder(r io.Reader) runtime.Decoder {
	return runtime.DecoderFunc(func(v any) error {
		if body, ok := r.(*readBody); ok {
			data := body.data
			*body = readBody{} // a request that waits keeps only its decoded form
			return c.Unmarshal(data, v)
		}
		data, err := io.ReadAll(r)
		if err != nil {
			return err
		}
		return c.Unmarshal(data, v)
	})
}

// NewEncoder implements runtime.Marshaler.
func (c JsonCodec) NewEncoder(w io.Writer) runtime.Encoder {
	return runtime.EncoderFunc(func(v any) error {
		data, err := c.Marshal(v)
		if err != nil {
			return err
		}
		_, err = w.Write(data)
		return err
	})
}

// queryParser decodes a query string. Unknown parameters are refused, just like unknown fields in a body. A boolean
// parameter without a value, such as ?stale, means true.
type queryParser struct{ plain runtime.DefaultQueryParser }

// Parse implements runtime.QueryParameterParser.
func (q *queryParser) Parse(m proto.Message, values url.Values, filter *utilities.DoubleArray) error {
	fields := m.ProtoReflect().Descriptor().Fields()
	if err := checkParameters(values, fieldNames(fields)); err != nil {
		return err
	}
	for key, vs := range values {
		if fields.ByTextName(key).Kind() == protoreflect.BoolKind && len(vs) == 1 && vs[0] == "" {
			values[key] = []string{"true"}
		}
	}
	return plainQueryError(q.plain.Parse(m, values, filter))
}
