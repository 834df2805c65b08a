package listener

import (
	"bytes"
	"io"
	"slices"
	"strings"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const (
	// peekBytes limits how much is read to find the first request. It exceeds HTTP/2's initial flow-control window.
	peekBytes = 256 << 10
	// These HTTP/2 defaults apply until the server announces other values.
	initialFrameBytes = 16 << 10
	initialTableBytes = 4 << 10
)

// firstCallIsGRPC reports whether the first request on an HTTP/2 connection is a gRPC call. It saves the bytes that it
// reads, so that the real server can read them again. gRPC clients wait for the server's SETTINGS frame before they
// send a request, so it sends an empty one. It drops the client's acknowledgment of that frame, which the real server
// would not expect.
func (c *trackedConn) firstCallIsGRPC() (grpc bool, err error) {
	read := bytes.NewBuffer(c.unread)
	from := io.TeeReader(io.LimitReader(c.Conn, peekBytes), read)
	if _, err := io.CopyN(io.Discard, from, int64(len(http2.ClientPreface)-read.Len())); err != nil {
		return false, err
	}
	frames := http2.NewFramer(c.Conn, from)
	frames.SetMaxReadFrameSize(initialFrameBytes)
	frames.ReadMetaHeaders, frames.MaxHeaderListSize = hpack.NewDecoder(initialTableBytes, nil), peekBytes
	if err := frames.WriteSettings(); err != nil {
		return false, err
	}
	for acknowledged, called := false, false; !acknowledged || !called; {
		before := read.Len()
		frame, err := frames.ReadFrame()
		if err != nil {
			return false, err
		}
		switch f := frame.(type) {
		case *http2.SettingsFrame:
			if f.IsAck() {
				acknowledged = true
				read.Truncate(before)
			}
		case *http2.MetaHeadersFrame:
			called, grpc = true, grpc || slices.ContainsFunc(f.Fields, namesGRPC)
		}
	}
	c.unread = read.Bytes()
	return grpc, nil
}

func namesGRPC(f hpack.HeaderField) bool {
	return f.Name == "content-type" && strings.HasPrefix(f.Value, "application/grpc")
}
