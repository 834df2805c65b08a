package rpc

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	sdk "github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// recordingConn records all bytes that are read from and written to a connection.
type recordingConn struct {
	net.Conn
	mu      sync.Mutex
	in, out bytes.Buffer
}

func (c *recordingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.in.Write(p[:n])
	return n, err
}

func (c *recordingConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	c.out.Write(p)
	c.mu.Unlock()
	return c.Conn.Write(p)
}

// countFrames counts the DATA frames and the pings in a stream of HTTP/2 frames. It ignores ping acknowledgments.
func countFrames(all []byte) (messages, pings int) {
	const head, data, ping, ack = 9, 0, 6, 1
	for len(all) >= head {
		switch kind, flags := all[3], all[4]; {
		case kind == data:
			messages++
		case kind == ping && flags&ack == 0:
			pings++
		}
		length := int(all[0])<<16 | int(all[1])<<8 | int(all[2])
		all = all[min(head+length, len(all)):]
	}
	return messages, pings
}

// With dynamic flow-control windows, gRPC would send a ping for each request and each response.
func TestFlowControlCausesNoHTTP2Pings(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	var tap *recordingConn
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
		tap = &recordingConn{Conn: c}
		return tap, err
	}
	plain, err := grpc.NewClient("passthrough:///"+a.addr, grpc.WithNoProxy(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(dial))
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	ours, err := sdk.New(sdk.Config{Addresses: []string{a.addr}, Dial: dial})
	if err != nil {
		t.Fatal(err)
	}
	defer ours.Close(t.Context())
	const heartbeats = 10
	for i, client := range []pb.SeatsClient{pb.NewSeatsClient(plain), ours.Seats()} {
		id := fmt.Sprintf("%032x", i+1)
		if _, err := client.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", User: "ann", Host: id, SessionId: id, SessionSecret: id, Incarnation: 1, Seq: 1}); err != nil {
			t.Fatal(err)
		}
		for range heartbeats {
			if _, err := client.Renew(t.Context(), &pb.RenewRequest{SessionId: id, SessionSecret: id, Incarnation: 1}); err != nil {
				t.Fatal(err)
			}
		}
		tap.mu.Lock()
		messages, pings := countFrames(tap.in.Bytes())
		_, pingsOut := countFrames(tap.out.Bytes()[len("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"):])
		tap.mu.Unlock()
		if messages <= heartbeats || pings > 0 || i == 1 && pingsOut > 0 {
			t.Errorf("client %d: the server sent %d responses and %d pings, and the client sent %d pings", i, messages, pings, pingsOut)
		}
	}
}

// Each call has a different grpc-timeout header, which a header table would keep for as long as the connection is open.
func TestServerKeepsNoHeaderTable(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	tap := &recordingConn{}
	c, err := sdk.New(sdk.Config{Addresses: []string{a.addr}, Dial: func(ctx context.Context, addr string) (_ net.Conn, err error) {
		tap.Conn, err = (&net.Dialer{}).DialContext(ctx, "tcp", addr)
		return tap, err
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(t.Context())
	if _, err := c.Seats().Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", User: "ann", Host: "h"}); err != nil {
		t.Fatal(err)
	}

	tap.mu.Lock()
	defer tap.mu.Unlock()
	size := uint32(4096) // the protocol's default
	frames := http2.NewFramer(nil, &tap.in)
	for frame, err := frames.ReadFrame(); err == nil; frame, err = frames.ReadFrame() {
		if settings, ok := frame.(*http2.SettingsFrame); ok {
			if announced, set := settings.Value(http2.SettingHeaderTableSize); set {
				size = announced
			}
		}
	}
	if size != 0 {
		t.Errorf("the header table has %d bytes", size)
	}
}

// memorySocket is an in-memory listener that returns net.ErrClosed after Close, as a real listener does.
type memorySocket struct{ *bufconn.Listener }

func (s memorySocket) Accept() (net.Conn, error) {
	c, err := s.Listener.Accept()
	if err != nil {
		return nil, net.ErrClosed
	}
	return c, nil
}

func TestAConnectionIsNotPingedBetweenHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, err := New(Config{Node: newFakeNode(t)})
		if err != nil {
			t.Fatal(err)
		}
		socket := bufconn.Listen(1 << 16)
		go server.Serve(memorySocket{socket})
		defer server.Shutdown(t.Context())
		tap := &recordingConn{}
		dial := func(ctx context.Context, _ string) (c net.Conn, err error) {
			tap.Conn, err = socket.DialContext(ctx)
			return tap, err
		}
		conn, err := grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(dial))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := pb.NewSeatsClient(conn).Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", User: "ann"}); err != nil {
			t.Fatal(err)
		}

		time.Sleep(idleTimeout - time.Second)
		tap.mu.Lock()
		defer tap.mu.Unlock()
		if messages, pings := countFrames(tap.in.Bytes()); messages == 0 || pings > 0 {
			t.Errorf("the server sent %d responses and %d pings", messages, pings)
		}
	})
}
