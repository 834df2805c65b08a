package rpc

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

// fakeNode is a mock node that has a real ledger but no Raft cluster.
type fakeNode struct {
	id string

	mu              sync.Mutex
	ledger          *lease.Ledger
	index           uint64
	leading         bool
	epoch           fsm.Epoch
	known           bool
	peers           []cluster.Peer
	fail            error         // if set, Propose and Read return this error
	hold            chan struct{} // if set, checkouts block until this channel is closed
	holdAll         bool          // makes every command, not only checkouts, block on the hold channel
	held            int           // the number of commands that have blocked on the hold channel
	afterRefusal    func()        // called once, after the node next refuses a command
	events          []lease.Event
	more            chan struct{} // closed to signal that the events slice has grown
	history         *history.Store
	transferredTo   string // records the argument of the last TransferLeadership call
	removed         string // records the argument of the last RemovePeer call
	health          cluster.Autopilot
	proposed        []lease.Command
	asyncBatchSizes []int // the number of commands in each call of ProposeAsync

	holdAsync     chan struct{} // if set, commands from ProposeAsync block until this channel is closed
	asyncCalls    int           // the number of calls of ProposeAsync
	failAsync     error         // if set, each command from ProposeAsync fails with this error
	maxAsyncBatch int           // the most commands that one call of ProposeAsync accepts; 0 means no limit

	// delay may return a channel. The command is then applied once that channel is closed, even if its caller has given up.
	delay   func(lease.Command) <-chan struct{}
	delayed sync.WaitGroup

	staleReads int
	tokens     *access.Table
}

const (
	fakeDay = lease.Date(1_790_000_000_000) // 2026-09-21
	dayMs   = 24 * 60 * 60 * 1000
)

func newFakeNode(t testing.TB) *fakeNode {
	t.Helper()
	n := &fakeNode{id: "n1-00000001", ledger: lease.NewLedger(), leading: true, known: true, more: make(chan struct{})}
	n.epoch = fsm.Epoch{Index: 2, Term: 1, Node: n.id}
	n.peers = []cluster.Peer{{ID: n.id, Name: "n1", Voter: true, Leader: true, Health: "alive"}}
	_, err := n.Propose(context.Background(), lease.InstallLicense{License: testLicense()})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func testLicense() lease.License {
	grant := func(feature, serial string, count int) lease.Entitlement {
		return lease.Entitlement{Feature: feature, Version: "2026.0", Count: count, Serial: serial,
			Profile: lease.DefaultProfile, Share: lease.ShareRule{}}
	}
	expired := grant("old", "s4", 1)
	expired.Expiry = fakeDay - dayMs
	return lease.License{ID: "lic-1", Vendor: "acme", Tenant: lease.DefaultTenant, Text: []byte("signed"),
		Entitlements: []lease.Entitlement{grant("cad", "s1", 10), grant("solver", "s2", 5), grant("mesh", "s3", 1), expired}}
}

func (n *fakeNode) Propose(ctx context.Context, cmd lease.Command) (cluster.Applied, error) {
	var released <-chan struct{}
	n.set(func() {
		if n.delay != nil {
			released = n.delay(cmd)
		}
	})
	if released == nil {
		return n.commit(ctx, cmd)
	}
	outcome := make(chan cluster.Proposed, 1)
	n.delayed.Go(func() {
		<-released
		applied, err := n.commit(ctx, cmd)
		outcome <- cluster.Proposed{Applied: applied, Err: err}
	})
	select {
	case p := <-outcome:
		return p.Applied, p.Err
	case <-ctx.Done():
		return cluster.Applied{}, cluster.ErrUnknown
	}
}

func (n *fakeNode) commit(ctx context.Context, cmd lease.Command) (cluster.Applied, error) {
	n.mu.Lock()
	if _, ok := cmd.(lease.Checkout); (ok || n.holdAll) && n.hold != nil {
		hold := n.hold
		n.held++
		n.mu.Unlock()
		select {
		case <-hold:
		case <-ctx.Done():
			return cluster.Applied{}, cluster.ErrUnknown
		}
		n.mu.Lock()
	}
	var after func()
	defer func() {
		n.mu.Unlock()
		if after != nil {
			after()
		}
	}()
	if n.fail != nil {
		return cluster.Applied{}, n.fail
	}
	if !n.leading {
		return cluster.Applied{}, &cluster.NotLeaderError{Leader: n.epoch}
	}
	n.index++
	n.proposed = append(n.proposed, cmd)
	n.ledger.Advance(lease.Time(n.index), fakeDay)
	reply, ok := n.applyAccess(cmd)
	if !ok {
		reply = n.ledger.Apply(n.index, cmd)
	}
	if reply.Refusal != nil {
		after, n.afterRefusal = n.afterRefusal, nil
	}
	if events := n.ledger.TakeEvents(); len(events) > 0 {
		n.events = append(n.events, events...)
		close(n.more)
		n.more = make(chan struct{})
	}
	return cluster.Applied{Index: n.index, Term: 1, Now: n.ledger.Now(), Reply: &reply}, nil
}

func (n *fakeNode) ProposeAsync(cmds []lease.Command, answered func(int, []cluster.Proposed)) (func(error), error) {
	n.mu.Lock()
	if n.maxAsyncBatch > 0 && len(cmds) > n.maxAsyncBatch {
		n.mu.Unlock()
		return nil, cluster.ErrOverloaded
	}
	hold, failEach := n.holdAsync, n.failAsync
	n.asyncCalls++
	n.asyncBatchSizes = append(n.asyncBatchSizes, len(cmds))
	n.mu.Unlock()
	if hold == nil {
		hold = make(chan struct{})
		close(hold)
	}
	var once sync.Once
	tell := func(why error) {
		once.Do(func() {
			out := make([]cluster.Proposed, len(cmds))
			for i, cmd := range cmds {
				if out[i].Err = why; why == nil {
					out[i].Applied, out[i].Err = n.Propose(context.Background(), cmd)
				}
			}
			answered(0, out)
		})
	}
	go func() {
		<-hold
		tell(failEach)
	}()
	return func(cause error) { tell(fmt.Errorf("%w (%w)", cluster.ErrUnknown, cause)) }, nil
}

// applyAccess applies access token commands as the real state machine does.
func (n *fakeNode) applyAccess(cmd lease.Command) (reply lease.Reply, ok bool) {
	switch c := cmd.(type) {
	case fsm.CreateToken:
		n.tokens, reply.Refusal = n.tokens.Create(c.Token, c.First, n.ledger.Calendar())
		if c.First && reply.Refusal == nil {
			n.ledger.ExemptSessions(n.index)
		}
	case fsm.RevokeToken:
		n.tokens, reply.Refusal = n.tokens.Revoke(c.ID, n.ledger.Calendar())
	default:
		return reply, false
	}
	return reply, true
}

func (n *fakeNode) Access() (*access.Table, lease.Date) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.tokens, n.ledger.Calendar()
}

func (n *fakeNode) Read(_ context.Context, fn func(*lease.Ledger)) (fsm.Status, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.fail != nil {
		return fsm.Status{}, n.fail
	}
	if !n.leading {
		return fsm.Status{}, &cluster.NotLeaderError{Leader: n.epoch}
	}
	fn(n.ledger)
	return n.status(), nil
}

func (n *fakeNode) ReadStale(fn func(*lease.Ledger)) fsm.Status {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.staleReads++
	fn(n.ledger)
	return n.status()
}

func (n *fakeNode) status() fsm.Status {
	return fsm.Status{ClusterID: "c-1", Epoch: n.epoch, AppliedIndex: n.index, AppliedTerm: 1,
		StateHash: [32]byte{0xab, byte(n.index)}, Now: n.ledger.Now(), Calendar: n.ledger.Calendar()}
}

func (n *fakeNode) Leader() (fsm.Epoch, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.epoch, n.known
}

func (n *fakeNode) LostData() *cluster.LostDataError { return nil }

func (n *fakeNode) EntryTime() time.Duration { return time.Millisecond }

func (n *fakeNode) Date() time.Time { return time.Now() }

func (n *fakeNode) Leading() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.leading
}

func (n *fakeNode) Alone() bool { return len(n.Peers()) == 1 }

func (n *fakeNode) Peers() []cluster.Peer {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.peers)
}

func (n *fakeNode) ID() string   { return n.id }
func (n *fakeNode) Name() string { return n.id[:2] }

func (n *fakeNode) RemovePeer(_ context.Context, id string) error {
	n.set(func() { n.removed = id })
	return n.fail
}

func (n *fakeNode) Autopilot() (cluster.Autopilot, error) {
	if !n.Leading() {
		return cluster.Autopilot{}, &cluster.NotLeaderError{}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.health, nil
}

func (n *fakeNode) AddPeer(_ context.Context, ref, address string) (string, error) {
	if !n.Leading() {
		return "", &cluster.NotLeaderError{}
	}
	if n.fail != nil {
		return "", n.fail
	}
	return ref + "@" + address, nil
}

func (n *fakeNode) RetirePeer(_ context.Context, r cluster.Retirement) (string, error) {
	return r.Node, n.fail
}

func (n *fakeNode) WantedVoters() int { return 3 }

func (n *fakeNode) CheckRoom(string) error { return nil }

func (n *fakeNode) Shares(string) []history.Share { return nil }

func (n *fakeNode) LockedOut(id string) bool { return id == "retired-00000009" }

func (n *fakeNode) ChangeGossipKeys(ids []string, _ []byte) ([]string, error) { return ids, nil }

func (n *fakeNode) ReplacePeer(_ context.Context, old, next string, begun bool) (cluster.Replacement, error) {
	if !n.Leading() {
		return cluster.Replacement{}, &cluster.NotLeaderError{}
	}
	return cluster.Replacement{Old: old, New: next, Done: begun, Step: "a step"}, n.fail
}

func (n *fakeNode) TransferLeadership(_ context.Context, to string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.transferredTo = "to " + to
	return n.fail
}

func (n *fakeNode) Mark() fsm.Mark {
	n.mu.Lock()
	defer n.mu.Unlock()
	return fsm.Mark{Next: uint64(len(n.events))}
}

func (n *fakeNode) DequeuedSince(m fsm.Mark) ([]lease.Event, fsm.Mark, bool, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.events[m.Next:]), fsm.Mark{Next: uint64(len(n.events))}, true, n.more
}

func (n *fakeNode) CheckHistoryKept(context.Context, string) error      { return nil }
func (n *fakeNode) HistoryPending(context.Context, string) (int, error) { return 0, nil }

func (n *fakeNode) CheckVersion(what string, needs uint32) error {
	var at uint32
	n.ReadStale(func(ld *lease.Ledger) { at = ld.LogVersion })
	if at < needs {
		return &cluster.VersionError{What: what, Needs: needs, Cluster: at, Behind: []string{"node n2"}}
	}
	return nil
}

func (n *fakeNode) History() *history.Store {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.history
}

func (n *fakeNode) set(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
}

func (n *fakeNode) commands() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.proposed)
}

// api is an API server that listens on a real loopback port.
type api struct {
	*Server
	node *fakeNode
	addr string
}

func startAPI(t testing.TB, node *fakeNode, change func(*Config)) *api {
	t.Helper()
	cfg := Config{Node: node, Version: "test", Logger: hclog.New(&hclog.LoggerOptions{Level: hclog.Error})}
	if change != nil {
		change(&cfg)
	}
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- s.Serve(l) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = s.Shutdown(ctx)
		select {
		case err := <-done:
			if err != nil {
				t.Errorf("Serve returned %v after Shutdown, want nil", err)
			}
		case <-time.After(testTimeout):
			t.Error("Serve did not return after Shutdown")
		}
	})
	a := &api{Server: s, node: node, addr: l.Addr().String()}
	node.set(func() {
		for i, p := range node.peers {
			if p.ID == node.id {
				node.peers[i].APIAddress = a.addr
			}
		}
		if node.epoch.Node == node.id {
			node.epoch.APIAddress = a.addr
		}
	})
	return a
}

func (a *api) dial(t testing.TB) *grpc.ClientConn {
	t.Helper()
	c, err := grpc.NewClient("passthrough:///"+a.addr, grpc.WithNoProxy(),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// httpResponse is an HTTP response whose body has been read completely.
type httpResponse struct {
	status int
	header http.Header
	body   map[string]any
	text   string
}

func (r httpResponse) str(t *testing.T, path ...any) string {
	t.Helper()
	v := dig(r.body, path...)
	s, ok := v.(string)
	if !ok {
		t.Fatalf("%v is %v (%T), want a string, in %s", path, v, v, r.text)
	}
	return s
}

// dig returns the value at a path of object keys and array indexes in decoded JSON, or nil if there is none.
func dig(v any, path ...any) any {
	for _, p := range path {
		switch p := p.(type) {
		case string:
			m, _ := v.(map[string]any)
			v = m[p]
		case int:
			l, _ := v.([]any)
			if p >= len(l) {
				return nil
			}
			v = l[p]
		}
	}
	return v
}

// noRedirect returns a client that does not follow redirects, like curl without -L. Each client has its own connections.
func noRedirect(t *testing.T) *http.Client {
	transport := &http.Transport{Proxy: nil}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: testTimeout, CheckRedirect: func(*http.Request, []*http.Request) error {
		return http.ErrUseLastResponse
	}}
}

func (a *api) call(t *testing.T, method, path, body string, header ...string) httpResponse {
	t.Helper()
	return callWith(t, noRedirect(t), method, "http://"+a.addr+path, body, header...)
}

func (a *api) post(t *testing.T, path, body string, header ...string) httpResponse {
	t.Helper()
	return a.call(t, http.MethodPost, path, body, header...)
}

func (a *api) get(t *testing.T, path string) httpResponse {
	t.Helper()
	return a.call(t, http.MethodGet, path, "")
}

func callWith(t *testing.T, c *http.Client, method, url, body string, header ...string) httpResponse {
	t.Helper()
	r, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded") // as curl --data does
	for i := 0; i+1 < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	resp, err := c.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	got := httpResponse{status: resp.StatusCode, header: resp.Header, text: string(text)}
	if bytes.HasPrefix(text, []byte("{")) {
		if err := json.Unmarshal(text, &got.body); err != nil {
			t.Fatalf("not JSON: %v: %s", err, text)
		}
	}
	return got
}

// checkout checks out a seat in a new session. The test fails if the checkout is refused.
func (a *api) checkout(t *testing.T, feature, user string) (id, secret string, got httpResponse) {
	t.Helper()
	got = a.post(t, "/v1/checkout", fmt.Sprintf(`{"feature":%q,"user":%q,"host":"ws1"}`, feature, user))
	if got.status != http.StatusOK {
		t.Fatalf("checkout of %s: %d %s", feature, got.status, got.text)
	}
	return got.str(t, "session", "id"), got.str(t, "session", "secret"), got
}

// wantRefusal checks that an HTTP error response has the given status and reason, and the standard JSON error fields.
func wantRefusal(t *testing.T, got httpResponse, status int, reason lease.Reason, words ...string) {
	t.Helper()
	if got.status != status || got.body["reason"] != string(reason) {
		t.Fatalf("got %d %s, want %d %s", got.status, got.text, status, reason)
	}
	for _, field := range []string{"code", "message", "reason", "final", "retry_after_ms"} {
		if _, ok := got.body[field]; !ok {
			t.Errorf("the error has no %q: %s", field, got.text)
		}
	}
	fields := len(got.body)
	for _, optional := range []string{"detail", "rule"} {
		if got.body[optional] != nil {
			fields--
		}
	}
	if fields != 5 && reason != lease.InQueue {
		t.Errorf("the error has fields other than the five standard ones: %s", got.text)
	}
	for _, w := range words {
		if !strings.Contains(got.str(t, "message"), w) {
			t.Errorf("message %q does not name %q", got.body["message"], w)
		}
	}
}

// testTimeout limits every wait in these tests. It is long because it only has to detect a hang, even on a busy machine.
const testTimeout = 2 * time.Minute

// eventually polls a condition until it is true. Use it when there is no event to wait for.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	deadline := time.Now().Add(testTimeout)
	for !ok() {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for: %s", what)
		}
		<-time.After(2 * time.Millisecond)
	}
}
