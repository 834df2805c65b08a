package rpc

import (
	"context"
	"io"
	"net"
	"net/http"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"google.golang.org/grpc/test/bufconn"

	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
)

func TestConnectionIsClosedOnlyAfterItHasBeenIdleForTheTimeout(t *testing.T) {
	for name, http2 := range map[string]bool{"HTTP1": false, "HTTP2": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				protocols := new(http.Protocols)
				protocols.SetHTTP1(!http2)
				protocols.SetUnencryptedHTTP2(http2)
				port := bufconn.Listen(1 << 10)
				slow := func(http.ResponseWriter, *http.Request) { time.Sleep(2 * idleTimeout) }
				server := &http.Server{Handler: http.HandlerFunc(slow), ConnState: closeWhenIdle(idleTimeout), Protocols: protocols}
				go server.Serve(port)
				defer server.Close()
				dials := 0
				dial := func(context.Context, string, string) (net.Conn, error) {
					dials++
					return port.Dial()
				}
				client := &http.Client{Transport: &http.Transport{Protocols: protocols, DialContext: dial}}
				for i, pause := range []time.Duration{0, idleTimeout - time.Second, idleTimeout + time.Second} {
					time.Sleep(pause)
					response, err := client.Get("http://node/")
					if err != nil {
						t.Fatal(err)
					}
					_, _ = io.Copy(io.Discard, response.Body)
					response.Body.Close()
					if want := max(i, 1); dials != want {
						t.Errorf("after a pause of %v, the client has connected %d times, want %d", pause, dials, want)
					}
				}
			})
		})
	}
}

func TestConnectionThatClosesDuringARequestIsFreed(t *testing.T) {
	node := newFakeNode(t)
	node.createToken(t, access.Token{Role: access.Admin})
	a := startAPI(t, node, nil)
	newH2Client(t, a).beginUploads(uncheckedWaits+1, []byte("{"))
	var conn weak.Pointer[listener.Peer]
	eventually(t, "a stalled call", func() bool {
		a.stalls.mu.Lock()
		defer a.stalls.mu.Unlock()
		for call := range a.stalls.calls {
			conn = weak.Make(call.caller.conn)
		}
		return len(a.stalls.calls) > 0
	})
	conn.Value().Abort()
	eventually(t, "the connection is garbage", func() bool {
		runtime.GC()
		return conn.Value() == nil
	})
}
