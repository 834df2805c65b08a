package listener

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const (
	// peekBytes limits how much is read to find the first request. It exceeds HTTP/2's initial flow-control window.
	peekBytes = 256 << 10
	// These HTTP/2 defaults apply until the server announces other values.
	initialFrameBytes = 16 << 10
	initialTableBytes = 4 << 10
	// settingGRPCCore is GRPC_ALLOW_TRUE_BINARY_METADATA, which the gRPC libraries for C++, Python and Ruby send.
	settingGRPCCore http2.SettingID = 0xfe03
	// firstCallTimeout is how long an HTTP/2 connection may stay open before its first request.
	firstCallTimeout = 15 * time.Minute
)

// carriesOnlyGRPC reports whether an HTTP/2 connection comes directly from a gRPC library. grpc-go's own transport is
// faster than net/http and needs less memory, but it can serve nothing except gRPC. A proxy may send both gRPC and JSON
// requests over one connection, so any sign of a general-purpose client selects net/http, which serves both.
//
// carriesOnlyGRPC saves the bytes that it reads, so that the real server can read them again.
func (c *trackedConn) carriesOnlyGRPC() (bool, error) {
	if c.offersHTTP1 {
		return false, nil
	}
	read := bytes.NewBuffer(c.unread)
	defer func() { c.unread = read.Bytes() }()
	from := io.TeeReader(io.LimitReader(c.Conn, peekBytes), read)
	if _, err := io.CopyN(io.Discard, from, int64(len(http2.ClientPreface)-read.Len())); err != nil {
		return false, err
	}
	frames := http2.NewFramer(c.Conn, from)
	frames.SetMaxReadFrameSize(initialFrameBytes)
	first, err := frames.ReadFrame()
	if err != nil {
		return false, err
	}
	settings, ok := first.(*http2.SettingsFrame)
	if !ok {
		return false, http2.ConnectionError(http2.ErrCodeProtocol)
	}
	// Proxies and HTTP libraries disable server push, because they would have to handle it. grpc-go does not. gRPC's C
	// core does, but identifies itself with a setting of its own.
	_, grpcCore := settings.Value(settingGRPCCore)
	if _, general := settings.Value(http2.SettingEnablePush); general && !grpcCore {
		return false, nil
	}
	return c.firstCallIsDirectGRPC(frames, read)
}

// firstCallIsDirectGRPC reports whether the first request is a gRPC call that has not passed through a proxy. gRPC
// clients wait for the server's SETTINGS frame before they send a request, so it sends an empty one. It drops the
// client's acknowledgment of that frame from read, because net/http would not expect it. grpc-go ignores a late one, so a
// direct call need not wait for it.
func (c *trackedConn) firstCallIsDirectGRPC(frames *http2.Framer, read *bytes.Buffer) (direct bool, err error) {
	frames.ReadMetaHeaders = hpack.NewDecoder(initialTableBytes, nil)
	frames.MaxHeaderListSize = peekBytes
	if err := frames.WriteSettings(); err != nil {
		return false, err
	}
	_ = c.SetReadDeadline(time.Now().Add(firstCallTimeout))
	for acknowledged, called := false, false; !called || !acknowledged && !direct; {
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
		case *http2.PingFrame: // a client may keep its connection alive long before its first request
			read.Truncate(before)
			if err := frames.WritePing(true, f.Data); err != nil {
				return false, err
			}
		case *http2.MetaHeadersFrame:
			if !called {
				called = true
				direct = slices.ContainsFunc(f.Fields, namesGRPC) && !slices.ContainsFunc(f.Fields, namesProxy)
			}
		}
	}
	return direct, nil
}

func namesGRPC(f hpack.HeaderField) bool { return f.Name == "content-type" && IsGRPC(f.Value) }

func namesProxy(f hpack.HeaderField) bool {
	return f.Name == "x-forwarded-for" || f.Name == "forwarded" || f.Name == "via"
}

// IsGRPC reports whether a content type is that of a gRPC call.
func IsGRPC(contentType string) bool {
	rest, ok := strings.CutPrefix(contentType, "application/grpc")
	return ok && (rest == "" || rest[0] == '+' || rest[0] == ';')
}
