//go:build linux

package e2e

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// This file has helpers that simulate abusive clients. Each one either finishes by itself or returns a function that stops it.

func dialWithDeadline(addr string) (net.Conn, error) {
	conn, err := net.DialTimeout("tcp", addr, waitTimeout)
	if err == nil {
		err = conn.SetDeadline(time.Now().Add(waitTimeout))
	}
	return conn, err
}

// malformedJSON are request bodies that are each invalid in a different way.
var malformedJSON = []string{
	`{"feature":`, `[]`, `nul`, `{"feature":{"a":1}}`, `{"count":"many","feature":"cad"}`, `{"unknown":1}`, "\xff\xfe\x00", `{"feature":"a\u0000b"}`,
	`{"items":[{"feature":1e400}]}`, strings.Repeat("[", 2000), `{"session_id":"../../x","session_secret":[],"seq":-1}`, `{"seq":18446744073709551616}`,
}

// floodJSON sends n malformed requests, pipelined over a series of connections. Every response must have a 4xx status.
func floodJSON(addr string, n int, sent *atomic.Int64) error {
	paths := []string{"/v1/checkout", "/v1/renew", "/v1/checkin", "/v1/kill", "/v1/policy", "/v1/nowhere"}
	for n > 0 {
		conn, err := dialWithDeadline(addr)
		if err != nil {
			return err
		}
		part := min(n, 500)
		n -= part
		go func() {
			w := bufio.NewWriter(conn)
			for i := range part {
				body := malformedJSON[i%len(malformedJSON)]
				fmt.Fprintf(w, "POST %s HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", paths[i%len(paths)], len(body), body)
			}
			_ = w.Flush()
		}()
		r := bufio.NewReader(conn)
		for i := range part {
			resp, err := http.ReadResponse(r, nil)
			if err != nil {
				return fmt.Errorf("response %d: %w", i, err)
			}
			_, _ = io.Copy(io.Discard, resp.Body)
			sent.Add(1)
			if resp.StatusCode < 400 || resp.StatusCode >= 500 {
				return fmt.Errorf("%q to %s returned %s", malformedJSON[i%len(malformedJSON)], paths[i%len(paths)], resp.Status)
			}
		}
		conn.Close()
	}
	return nil
}

// rawCodec is a gRPC codec that sends bytes without encoding them.
type rawCodec struct{}

func (rawCodec) Marshal(v any) ([]byte, error) { return *v.(*[]byte), nil }
func (rawCodec) Unmarshal([]byte, any) error   { return nil }
func (rawCodec) Name() string                  { return "proto" }

// floodGRPC calls gRPC methods with bytes that are not valid protobuf messages.
func floodGRPC(addr string, n int, sent *atomic.Int64) error {
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.ForceCodec(rawCodec{})))
	if err != nil {
		return err
	}
	defer conn.Close()
	methods := []string{pb.Seats_Checkout_FullMethodName, pb.Seats_Renew_FullMethodName, pb.Cluster_Kill_FullMethodName, "/seatkeeper.v1.Seats/Nothing", "/x/y"}
	r := rand.New(rand.NewPCG(1, uint64(n)))
	var g errgroup.Group
	g.SetLimit(8)
	for i := range n {
		body := make([]byte, 3+r.IntN(200))
		for k := range body {
			body[k] = 0xff // a tag that no message has
		}
		g.Go(func() error {
			ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
			defer cancel()
			var none []byte
			err := conn.Invoke(ctx, methods[i%len(methods)], &body, &none)
			sent.Add(1)
			if c := status.Code(err); c != codes.Internal && c != codes.Unimplemented && c != codes.InvalidArgument {
				return fmt.Errorf("junk to %s: %w", methods[i%len(methods)], err)
			}
			return nil
		})
	}
	return g.Wait()
}

// floodRaw opens n connections and sends random bytes, on most of them after a valid protocol prefix.
func floodRaw(addr string, n int, sent *atomic.Int64) error {
	beginnings := []string{"", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "GET / HTTP/1.1\r\n", "\x16\x03\x01\x02\x00", "seatkeeper-raft 1 ", "\xf4\x15seatkeeper/seatkeeper"}
	r := rand.NewChaCha8([32]byte{byte(n)})
	for i := range n {
		conn, err := dialWithDeadline(addr)
		if err != nil {
			return err
		}
		bytes := make([]byte, 600)
		_, _ = r.Read(bytes)
		_, _ = io.WriteString(conn, beginnings[i%len(beginnings)])
		_, _ = conn.Write(bytes)
		sent.Add(1)
		conn.Close()
	}
	return nil
}

// floodPackets sends random UDP packets to a gossip port.
func floodPackets(addr string, n int, sent *atomic.Int64) error {
	conn, err := net.Dial("udp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	r := rand.NewChaCha8([32]byte{9})
	for i := range n {
		bytes := make([]byte, 1+i%2000)
		_, _ = r.Read(bytes)
		if i%2 == 0 {
			bytes = append([]byte("\xf4\x15seatkeeper/seatkeeper"), bytes...)
		}
		_, _ = conn.Write(bytes)
		sent.Add(1)
	}
	return nil
}

// http2Frame encodes one HTTP/2 frame.
func http2Frame(kind, flags byte, stream uint32, payload []byte) []byte {
	head := binary.BigEndian.AppendUint32(nil, uint32(len(payload))<<8|uint32(kind))
	head = append(head, flags)
	return append(binary.BigEndian.AppendUint32(head, stream), payload...)
}

const http2Preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

// checkoutHeaders is the HPACK header block that starts a gRPC checkout. It uses only the static table and literals.
var checkoutHeaders = func() []byte {
	path := pb.Seats_Checkout_FullMethodName
	block := append([]byte{0x83, 0x86, 0x04, byte(len(path))}, path...)
	block = append(block, 0x01, 1, 'x', 0x0f, 0x10, 16)
	block = append(block, "application/grpc"...)
	return append(block, "\x00\x02te\x08trailers"...)
}()

// floodFrames sends the HTTP/2 frames that next returns, until the server closes the connection or a deadline passes.
// It never reads from the connection.
func floodFrames(addr string, next func(i int) []byte) error {
	conn, err := dialWithDeadline(addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(2 * time.Second))
	w := bufio.NewWriterSize(conn, 16<<10)
	_, _ = w.WriteString(http2Preface)
	_, _ = w.Write(http2Frame(4, 0, 0, nil))
	for i := range 50_000 {
		if _, err := w.Write(next(i)); err != nil {
			return nil // as expected, the server closed the connection or stopped reading
		}
	}
	return nil
}

// startSlowSenders opens n connections that send the start of a request and then one byte at a time. The returned
// function closes them.
func startSlowSenders(t *testing.T, addr string, n int, begin string) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var g errgroup.Group
	for range n {
		conn, err := dialWithDeadline(addr)
		if err != nil {
			cancel()
			t.Fatal(err)
		}
		_, _ = io.WriteString(conn, begin)
		g.Go(func() error {
			defer conn.Close()
			for {
				select {
				case <-ctx.Done():
					return nil
				case <-time.After(500 * time.Millisecond):
					if _, err := conn.Write([]byte("x")); err != nil {
						return nil
					}
				}
			}
		})
	}
	return func() { cancel(); _ = g.Wait() }
}

// gigabyteBody is a request body of 1 GiB that counts how many bytes were read from it.
type gigabyteBody struct{ bytesRead atomic.Int64 }

func (g *gigabyteBody) Read(p []byte) (int, error) {
	if g.bytesRead.Add(int64(len(p))) > 1<<30 {
		return 0, io.EOF
	}
	return len(p), nil
}
