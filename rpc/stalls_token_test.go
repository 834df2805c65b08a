package rpc

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease/access"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// trial is a node, and the client token of a tenant that abuses it.
type trial struct {
	*api
	token, id string

	mu  sync.Mutex
	log strings.Builder
}

func startTrial(t *testing.T, change func(*Config)) *trial {
	node := newFakeNode(t)
	node.createToken(t, access.Token{Role: access.Admin})
	tr := &trial{token: node.createToken(t, access.Token{Role: access.Client, Tenant: "trial"})}
	tr.id, _, _ = access.Parse(tr.token)
	tr.api = startAPI(t, node, func(c *Config) {
		c.Logger = hclog.New(&hclog.LoggerOptions{Output: &tr.log, Mutex: &tr.mu})
		change(c)
	})
	return tr
}

// call sends calls with the trial's token, and ignores everything that the node sends.
func (tr *trial) call(conn net.Conn, first, calls int) error {
	var block, request bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	for _, field := range [][2]string{{":method", "POST"}, {":scheme", "http"}, {":path", pb.Access_WhoAmI_FullMethodName}, {":authority", "x"},
		{"content-type", "application/grpc"}, {"authorization", "Bearer " + tr.token}} {
		_ = encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1], Sensitive: true})
	}
	frames := http2.NewFramer(&request, nil)
	for i := first; i < first+calls; i++ {
		_ = frames.WriteHeaders(http2.HeadersFrameParam{StreamID: uint32(2*i + 1), BlockFragment: block.Bytes(), EndHeaders: true})
		_ = frames.WriteData(uint32(2*i+1), true, make([]byte, messagePrefix))
	}
	_ = conn.SetWriteDeadline(time.Now().Add(testTimeout))
	_, err := request.WriteTo(conn)
	return err
}

// leaveUnread makes calls, one after the other, on a connection that lets the node send no response.
func (tr *trial) leaveUnread(t *testing.T, calls int) net.Conn {
	conn := dialHTTP2(t, tr.api, http2.Setting{ID: http2.SettingInitialWindowSize})
	frames := http2.NewFramer(nil, conn)
	for i := range calls {
		_ = conn.SetReadDeadline(time.Now().Add(testTimeout))
		err := tr.call(conn, i, 1)
		for begun := false; err == nil && !begun; {
			var frame http2.Frame
			frame, err = frames.ReadFrame()
			_, begun = frame.(*http2.HeadersFrame)
		}
		if err != nil {
			break // the node has closed the connection
		}
	}
	return conn
}

func isOpenAfter(conn net.Conn, wait time.Duration) bool {
	_ = conn.SetReadDeadline(time.Now().Add(wait))
	_, err := io.Copy(io.Discard, conn)
	return errors.Is(err, os.ErrDeadlineExceeded)
}

// wantNamedOnce checks that the node has counted the trial's connection as ended, and that one line of its log names the caller.
func (tr *trial) wantNamedOnce(t *testing.T) {
	t.Helper()
	var log string
	eventually(t, "the log names the caller", func() bool {
		tr.mu.Lock()
		defer tr.mu.Unlock()
		log = tr.log.String()
		return strings.Contains(log, "address=127.0.0.1 tenant=trial token="+tr.id)
	})
	if strings.Count(log, "stalled caller") != 1 || strings.Contains(log, tr.token) {
		t.Errorf("want one line, without the token's secret:\n%s", log)
	}

	families, err := tr.cfg.Gatherer.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range families {
		if family.GetName() == "seatkeeper_rpc_stalled_callers_total" && family.GetMetric()[0].GetCounter().GetValue() > 0 {
			return
		}
	}
	t.Error("the counter has not risen")
}

func TestUnreadGRPCResponsesWithATokenStayUntilItIsRevoked(t *testing.T) {
	tr := startTrial(t, func(*Config) {})
	tr.messageTimeout = 200 * time.Millisecond
	conn := tr.leaveUnread(t, 3*uncheckedWaits)
	if !isOpenAfter(conn, 3*tr.messageTimeout) {
		t.Fatal("the node closed an authenticated connection because its responses were old")
	}
	if tr.ReservedMemory() == 0 {
		t.Error("the responses count toward no limit")
	}

	if applied, err := tr.node.Propose(t.Context(), fsm.RevokeToken{ID: tr.id}); err != nil || applied.Reply.Refusal != nil {
		t.Fatal(err, applied.Reply.Refusal)
	}
	if isOpenAfter(conn, testTimeout) {
		t.Fatal("the connection has outlived its token")
	}
	awaitNoReservedMemory(t, tr.api)
	eventually(t, "the small responses no longer count", func() bool {
		runtime.GC()
		return tr.unwatched.Load() == 0
	})
}

func TestNodeNamesTheTokenOfACallerWhoseStalledCallsItHasEnded(t *testing.T) {
	tr := startTrial(t, func(*Config) {})
	tr.waitMemory.add("trial", tr.waitMemory.share())
	for range 4 { // two of these connections exceed stalledMemory
		tr.leaveUnread(t, 1200)
	}
	tr.wantNamedOnce(t)
}

func TestCallerThatIgnoresTheRequestToLeaveDoesNotKeepTheLastConnections(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: the node waits ten seconds for a client to leave")
	}
	t.Parallel()
	const limit = 16
	tr := startTrial(t, func(c *Config) { c.Connections = limit })
	for range limit {
		conn := dialHTTP2(t, tr.api)
		_ = conn.SetDeadline(time.Time{})
		go func() { _, _ = io.Copy(io.Discard, conn) }()
		go func() {
			for i := 0; tr.call(conn, i, 1) == nil; i++ {
				time.Sleep(200 * time.Millisecond)
			}
		}()
	}
	eventually(t, "the caller has all connections", func() bool { return openConns(tr.api) == limit })

	probe := noRedirect(t)
	probe.Timeout = time.Minute
	response, err := probe.Get("http://" + tr.addr + "/readyz")
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	tr.wantNamedOnce(t)
}
