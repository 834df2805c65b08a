// Package wire encodes and decodes API messages for nodes and the Go SDK. The most frequent messages use code generated
// by github.com/planetscale/vtprotobuf. That code encodes four times as fast as google.golang.org/protobuf, and decodes
// twice as fast. All other messages use google.golang.org/protobuf.
package wire

import (
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/gzip"  // lets nodes compress large responses
	_ "google.golang.org/grpc/encoding/proto" // registers the codec that Codec falls back to
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// name is the name of gRPC's default codec. This package's codec can use the same name, because it produces the same
// wire format.
const name = "proto"

// MaxAnswer is the largest response that clients and forwarding nodes accept. The limit is large enough to list the
// licenses and pools of half a million features. gRPC's default of 4 MiB is too small for forty license files of 2,000
// lines each.
const MaxAnswer = 64 << 20

// Fast is a message that has vtprotobuf's generated encoding methods.
type Fast interface {
	SizeVT() int
	MarshalToSizedBufferVTStrict(buf []byte) (int, error)
	UnmarshalVT(data []byte) error
}

// Codec is a gRPC codec for protobuf that uses the generated encoding methods where they exist.
type Codec struct {
	reads   func(Fast) bool
	library encoding.CodecV2
}

// NewCodec returns a codec for grpc.ForceServerCodecV2 and grpc.ForceCodecV2. The generated decoder does not check that
// strings are valid UTF-8. For untrusted input, pass a callback that returns true only for messages whose strings are
// validated later. Messages that the callback rejects use the standard decoder. If the callback is nil, the generated
// decoder is used for every message that has one.
func NewCodec(reads func(Fast) bool) *Codec {
	return &Codec{reads: reads, library: encoding.GetCodecV2(name)}
}

// Name returns "proto".
func (c *Codec) Name() string { return name }

// Marshal encodes a message. Large messages use a buffer from gRPC's pool.
func (c *Codec) Marshal(v any) (mem.BufferSlice, error) {
	m, ok := v.(Fast)
	if !ok {
		return c.library.Marshal(v)
	}
	size := m.SizeVT()
	if mem.IsBelowBufferPoolingThreshold(size) {
		buf := make([]byte, size)
		if _, err := m.MarshalToSizedBufferVTStrict(buf); err != nil {
			return nil, err
		}
		return mem.BufferSlice{mem.SliceBuffer(buf)}, nil
	}
	pool := mem.DefaultBufferPool()
	buf := pool.Get(size)
	if _, err := m.MarshalToSizedBufferVTStrict((*buf)[:size]); err != nil {
		pool.Put(buf)
		return nil, err
	}
	return mem.BufferSlice{mem.NewBuffer(buf, pool)}, nil
}

// Unmarshal decodes data into a message, which must be empty. The message keeps no reference to the input buffer.
func (c *Codec) Unmarshal(data mem.BufferSlice, v any) error {
	m, ok := v.(Fast)
	if !ok || c.reads != nil && !c.reads(m) {
		return c.library.Unmarshal(data, v)
	}
	buf := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buf.Free()
	return m.UnmarshalVT(buf.ReadOnlyData())
}

// Size returns the encoded size of a message in bytes.
func Size(m proto.Message) int {
	if f, ok := m.(Fast); ok {
		return f.SizeVT()
	}
	return proto.Size(m)
}
