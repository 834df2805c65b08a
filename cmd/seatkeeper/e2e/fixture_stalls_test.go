//go:build linux

package e2e

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"golang.org/x/sync/errgroup"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/docs"
)

// A floodRoute is a complete request to one route.
type floodRoute struct {
	method, path string
	body         []byte
	uncompressed bool // the call lacks the flood's encoding
	staysOpen    bool // the caller does not end its side of the stream
}

// dashboardFiles returns the paths of the files that the server embeds for the dashboard.
func dashboardFiles(t *testing.T) (paths []string) {
	files, err := os.ReadDir("../../../rpc/console/assets")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		paths = append(paths, "/ui/"+f.Name())
	}
	return paths
}

// httpRoutes returns the routes of a node's OpenAPI document, the files of the manual and those of the dashboard.
func (s *testCluster) httpRoutes(t *testing.T, n *dev.Node) (routes []floodRoute) {
	var document struct{ Paths map[string]map[string]any }
	if err := json.Unmarshal([]byte(s.get(t, n, "/v1/openapi.json")), &document); err != nil {
		t.Fatal(err)
	}
	parameter := regexp.MustCompile(`\{\w+\}`)
	for _, path := range slices.Sorted(maps.Keys(document.Paths)) {
		for method := range document.Paths[path] {
			route := floodRoute{method: strings.ToUpper(method), path: parameter.ReplaceAllString(path, "x")}
			if route.method != http.MethodGet {
				route.body = []byte("{}")
			}
			routes = append(routes, route)
		}
	}
	pages := append(dashboardFiles(t), "/ui/events", "/ui/docs/search?q=license+seat", "/ui/docs/missing")
	err := fs.WalkDir(docs.Files, ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			pages = append(pages, "/ui/docs/"+name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range pages {
		routes = append(routes, floodRoute{method: http.MethodGet, path: path})
	}
	return routes
}

// grpcRoutes returns the methods of Seatkeeper's services, and those for health checks and reflection.
func grpcRoutes(t *testing.T) (routes []floodRoute) {
	// The response has the descriptors of the largest service.
	reflect, err := proto.Marshal(&reflectionpb.ServerReflectionRequest{
		MessageRequest: &reflectionpb.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: "seatkeeper.v1.Cluster"}})
	if err != nil {
		t.Fatal(err)
	}
	for name, message := range map[protoreflect.FullName][]byte{"seatkeeper.v1": nil, "grpc.health.v1": nil, "grpc.reflection.v1": reflect} {
		protoregistry.GlobalFiles.RangeFilesByPackage(name, func(f protoreflect.FileDescriptor) bool {
			for i := range f.Services().Len() {
				service := f.Services().Get(i)
				for k := range service.Methods().Len() {
					path := fmt.Sprintf("/%s/%s", service.FullName(), service.Methods().Get(k).Name())
					routes = append(routes, floodRoute{method: http.MethodPost, path: path, body: append(grpcPrefix(len(message)), message...)})
				}
			}
			return true
		})
	}
	return routes
}

func grpcPrefix(length int) []byte { return binary.BigEndian.AppendUint32([]byte{0}, uint32(length)) }

type floodProtocol string

const (
	overHTTP1 floodProtocol = "HTTP1"
	overHTTP2 floodProtocol = "HTTP2"
	overGRPC  floodProtocol = "gRPC"
	// overSharedGRPC is gRPC on a connection that could also carry JSON, which net/http serves.
	overSharedGRPC floodProtocol = "shared gRPC"
)

var floodProtocols = []floodProtocol{overHTTP1, overHTTP2, overGRPC, overSharedGRPC}

func (p floodProtocol) isGRPC() bool { return p == overGRPC || p == overSharedGRPC }

// A floodManner is the way in which a flood's calls stall.
type floodManner string

const (
	unfinished floodManner = "unfinished requests"
	// unread gives the responses no flow-control window. In HTTP/1.1, it is the same as unreadSocket.
	unread       floodManner = "unread responses"
	unreadSocket floodManner = "unread socket"
)

var floodManners = []floodManner{unfinished, unread, unreadSocket}

// unfinishedBytes is nearly the most that a caller without a token may send, and fits in one frame.
const unfinishedBytes = 15_000

// A stallFlood opens connections to a node of a test's cluster, and makes calls on each that stall.
type stallFlood struct {
	protocol           floodProtocol
	manner             floodManner
	token              string
	encoding           string       // the header grpc-encoding, which a node quotes if it does not know it
	trailer            string       // the header Trailer
	note               string       // a header that only takes memory
	extraBytes         int          // enlarges an unfinished request over HTTP/1.1
	routes             []floodRoute // used in turn
	connections, calls int          // calls is per connection
}

// run returns when the node has received the calls or has closed their connections. The calls stay open until stop.
func (f stallFlood) run(s *testCluster, n *dev.Node) (stop func(), err error) {
	settings := s.tlsConfig()
	settings.NextProtos = map[floodProtocol][]string{overHTTP1: {"http/1.1"}, overGRPC: {"h2"}}[f.protocol]
	if settings.NextProtos == nil {
		settings.NextProtos = []string{"h2", "http/1.1"}
	}
	settings.ServerName = ipOf(n)
	var mu sync.Mutex
	var sockets []net.Conn
	var g errgroup.Group
	g.SetLimit(16)
	for i := range f.connections {
		g.Go(func() error {
			socket, err := dialWithDeadline(n.API)
			if err != nil {
				return err
			}
			mu.Lock()
			sockets = append(sockets, socket)
			mu.Unlock()
			conn := tls.Client(socket, settings)
			if err := conn.Handshake(); err != nil {
				return err
			}
			if f.protocol == overHTTP1 {
				f.sendHTTP1(conn, i*f.calls)
			} else {
				f.sendHTTP2(conn, i*f.calls)
			}
			return nil
		})
	}
	err = g.Wait()
	return func() {
		for _, socket := range sockets {
			socket.Close()
		}
	}, err
}

// blockedAfter is how long a flood tries to write to a node that has stopped reading.
const blockedAfter = 2 * time.Second

func (f stallFlood) sendHTTP1(conn net.Conn, first int) {
	_ = conn.SetWriteDeadline(time.Now().Add(blockedAfter))
	w := bufio.NewWriter(conn)
	defer w.Flush()
	for i := range f.calls {
		r := f.routes[(first+i)%len(f.routes)]
		fmt.Fprintf(w, "%s %s HTTP/1.1\r\nHost: x\r\n", r.method, r.path)
		if f.token != "" {
			fmt.Fprintf(w, "Authorization: Bearer %s\r\n", f.token)
		}
		if f.manner == unfinished {
			fmt.Fprintf(w, "Content-Length: %d\r\n\r\n%*s", unfinishedBytes+f.extraBytes+1, unfinishedBytes+f.extraBytes, "")
			return
		}
		fmt.Fprintf(w, "Content-Length: %d\r\n\r\n%s", len(r.body), r.body)
	}
}

// sendHTTP2 ignores errors, because the node may close the connection at any time.
func (f stallFlood) sendHTTP2(conn net.Conn, first int) {
	w := bufio.NewWriter(conn)
	frames := http2.NewFramer(w, conn)
	_, _ = w.WriteString(http2Preface)
	received := make(chan struct{})
	if f.manner == unreadSocket {
		const window = 1 << 30
		_ = frames.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: window})
		_ = frames.WriteWindowUpdate(0, window)
		_ = conn.SetWriteDeadline(time.Now().Add(blockedAfter))
		close(received)
	} else {
		_ = frames.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize})
		go f.awaitReceipt(frames, received)
	}
	for i := range f.calls {
		r := f.routes[(first+i)%len(f.routes)]
		body := r.body
		if f.manner == unfinished {
			body = append(grpcPrefix(unfinishedBytes+1), make([]byte, unfinishedBytes)...)
		}
		id := uint32(2*i + 1)
		err := frames.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: f.headers(r), EndHeaders: true, EndStream: body == nil})
		for err == nil && len(body) > 0 {
			frame := body[:min(len(body), 16<<10)]
			body = body[len(frame):]
			err = frames.WriteData(id, len(body) == 0 && f.manner != unfinished && !r.staysOpen, frame)
		}
		if err != nil {
			break
		}
	}
	_ = frames.WritePing(false, [8]byte{})
	_ = w.Flush()
	<-received
}

// awaitReceipt discards frames until the connection fails. It closes received then, or once the node has begun or reset all
// responses. Unfinished requests get none, so for them the response to the final ping counts.
func (f stallFlood) awaitReceipt(frames *http2.Framer, received chan struct{}) {
	signal := sync.OnceFunc(func() { close(received) })
	defer signal()
	answered := map[uint32]bool{}
	for {
		frame, err := frames.ReadFrame()
		if err != nil {
			return
		}
		switch frame := frame.(type) {
		case *http2.HeadersFrame, *http2.RSTStreamFrame:
			answered[frame.Header().StreamID] = true
		case *http2.PingFrame:
			if frame.IsAck() && f.manner == unfinished {
				signal()
			}
		}
		if len(answered) == f.calls {
			signal()
		}
	}
}

func (f stallFlood) headers(r floodRoute) []byte {
	fields := [][2]string{{":method", r.method}, {":scheme", "https"}, {":path", r.path}, {":authority", "x"}}
	if f.protocol.isGRPC() {
		fields = append(fields, [2]string{"content-type", "application/grpc"}, [2]string{"te", "trailers"})
	}
	if f.token != "" {
		fields = append(fields, [2]string{"authorization", "Bearer " + f.token})
	}
	if f.trailer != "" {
		fields = append(fields, [2]string{"trailer", f.trailer})
	}
	if f.note != "" {
		fields = append(fields, [2]string{"x-note", f.note})
	}
	if f.encoding != "" && !r.uncompressed {
		fields = append(fields, [2]string{"grpc-encoding", f.encoding})
	}
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	for _, field := range fields {
		_ = encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1], Sensitive: true}) // not added to the table
	}
	return block.Bytes()
}
