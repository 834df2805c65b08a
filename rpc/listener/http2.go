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
	// peekBytes is more than a client may send before a server has widened its window.
	peekBytes = 256 << 10
	// These hold in HTTP/2 until a server announces others.
	initialFrameBytes = 16 << 10
	initialTableBytes = 4 << 10
)

// firstCallIsGRPC reads an HTTP/2 connection up to its first request, and leaves what it read to
// be read again. gRPC clients send no request before the server's settings, so empty ones go ahead;
// their acknowledgement is dropped, since the server that takes over has not asked for it.
func (c *capConn) firstCallIsGRPC() (grpc bool, err error) {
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
