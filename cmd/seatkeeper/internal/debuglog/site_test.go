package debuglog

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/backupfile"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// site is a single test node with the real API, ledger and history store, and a clock that the test advances.
type site struct {
	*simulated.Site
	t       *testing.T
	store   atomic.Pointer[history.Store]
	dir     string
	conn    grpc.ClientConnInterface
	reports pb.HistoryClient
	// records counts the checkouts and denials that imports have sent to the node.
	records atomic.Int64
	// pending is the number of pieces of usage history that the node claims it still has to copy from other nodes.
	pending atomic.Int64
}

// node implements the methods of rpc.Node that the API server needs in these tests.
type node struct {
	rpc.Node
	s *site
}

func (n node) ReadStale(fn func(*lease.Ledger)) fsm.Status {
	status := n.s.ReadStale(fn)
	status.LogVersion = lease.LatestLogVersion
	return status
}

func (n node) Read(_ context.Context, fn func(*lease.Ledger)) (fsm.Status, error) {
	return n.ReadStale(fn), nil
}
func (n node) Propose(_ context.Context, cmd lease.Command) (cluster.Applied, error) {
	return cluster.Applied{Reply: new(n.s.Apply(cmd))}, nil
}
func (node) Access() (*access.Table, lease.Date) { return nil, 0 }
func (node) Leader() (fsm.Epoch, bool)           { return fsm.Epoch{Node: "n"}, true }
func (node) Leading() bool                       { return true }
func (node) LostData() *cluster.LostDataError    { return nil }
func (node) EntryTime() time.Duration            { return 0 }
func (node) Date() time.Time                     { return time.Now() }
func (node) Peers() []cluster.Peer               { return []cluster.Peer{{ID: "n"}} }
func (node) ID() string                          { return "n" }
func (node) Name() string                        { return "n" }
func (node) Mark() fsm.Mark                      { return fsm.Mark{} }
func (n node) History() *history.Store           { return n.s.store.Load() }
func (n node) HistoryPending(context.Context, string) (int, error) {
	return int(n.s.pending.Load()), nil
}
func (node) DequeuedSince(m fsm.Mark) ([]lease.Event, fsm.Mark, bool, <-chan struct{}) {
	return nil, m, true, nil
}

type listener struct{ *bufconn.Listener }

func (l listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, net.ErrClosed
	}
	return conn, nil
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func utc(text string) time.Time { return must(time.Parse(time.DateTime, text)) }

// newSite starts a cluster at the given time.
func newSite(t *testing.T, start time.Time, retention ...history.Retention) *site {
	s := &site{Site: simulated.NewSite("c1", start), t: t, dir: t.TempDir()}
	s.store.Store(s.newStore(cmp.Or(retention...)))
	s.Apply(lease.Tick{})
	metrics, port := prometheus.NewRegistry(), listener{bufconn.Listen(1 << 16)}
	server := must(rpc.New(rpc.Config{Node: node{s: s}, Registerer: metrics, Gatherer: metrics}))
	go func() { _ = server.Serve(port) }()
	sdk := must(client.New(client.Config{Addresses: []string{"site.invalid"}, CallTimeout: time.Minute,
		Dial:  func(ctx context.Context, _ string) (net.Conn, error) { return port.DialContext(ctx) },
		Clock: func() client.Instant { return client.Instant(time.Now().UnixNano()) }}))
	t.Cleanup(func() { _, _ = sdk.Close(t.Context()), server.Shutdown(t.Context()) })
	s.conn, s.reports = countingConn{sdk, s}, pb.NewHistoryClient(sdk)
	return s
}

type countingConn struct {
	grpc.ClientConnInterface
	s *site
}

func (c countingConn) Invoke(ctx context.Context, method string, req, reply any, opts ...grpc.CallOption) error {
	if r, ok := req.(*pb.DebugLogAppendRequest); ok {
		c.s.records.Add(int64(len(r.Checkouts) + len(r.Denials)))
	}
	return c.ClientConnInterface.Invoke(ctx, method, req, reply, opts...)
}

// newStore opens an empty history store, which represents another node.
func (s *site) newStore(retention history.Retention) *history.Store {
	store := s.Open(history.Config{Dir: s.t.TempDir(), Retention: retention})
	s.t.Cleanup(store.Close)
	return store
}

// fetch replicates the missing history from the serving node's store to another store, as real nodes do. It returns the
// number of records copied.
func (s *site) fetch(to *history.Store) (records int) {
	ctx, from := s.t.Context(), s.store.Load()
	s.maintain() // writes the daily summaries now, so that none is added during the copy
	for _, part := range must(to.Wanted(ctx, must(from.Inventory(ctx)))) {
		in := to.NewImport()
		s.check(from.Export(ctx, part, func(c *history.Chunk) error { records += len(c.Leases) + len(c.Denials); return in.Add(ctx, c) }))
	}
	if left := must(to.Wanted(ctx, must(from.Inventory(ctx)))); len(left) > 0 {
		s.t.Errorf("the node still lacks %v after replication", left)
	}
	return records
}

// backUp creates a backup of the usage history, and calls add with each chunk of the backup.
func (s *site) backUp(add func(*history.Chunk) error) {
	source, file := must(backupfile.OfHistory(s.t.Context(), s.store.Load(), 0)), &bytes.Buffer{}
	s.check(cmp.Or(source.Write(s.t.Context(), file), source.HistoryError()))
	s.check(must(backupfile.Open(file)).Finish(add))
}

func (s *site) maintain() { s.check(s.store.Load().Maintain(s.t.Context())) }

func (s *site) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) write(name, text string) string {
	path := filepath.Join(s.dir, name)
	s.check(os.WriteFile(path, []byte(text), 0o600))
	return path
}

func (s *site) tryImport(o Options, paths ...string) (*Summary, error) {
	o.Client, o.Zone = s.conn, cmp.Or(o.Zone, time.UTC)
	return Import(s.t.Context(), o, paths)
}

// importLogs writes each text to a file and imports the files. It fails the test on an error.
func (s *site) importLogs(o Options, logs ...string) *Summary {
	s.t.Helper()
	var paths []string
	for i, text := range logs {
		paths = append(paths, s.write(fmt.Sprint("log", i), text))
	}
	summary, err := s.tryImport(o, paths...)
	s.check(err)
	return summary
}

// sums returns the usage totals as "KEY checkouts seat-minutes peak unserved-requests/denied-attempts".
func (s *site) sums(req *pb.UsageSumsRequest) string {
	var rows []string
	for _, x := range must(s.reports.UsageSums(s.t.Context(), req)).Sums {
		rows = append(rows, fmt.Sprintf("%s %d %.0fm %d %d/%d", cmp.Or(x.Key, x.Feature), x.Checkouts, x.ChargedSeconds/60, x.Peak, x.Denials, x.DeniedAttempts))
	}
	return strings.Join(rows, ", ")
}

// wantSums checks the usage totals both before and after the past days have been summarized.
func (s *site) wantSums(by, want string) {
	s.t.Helper()
	s.want(want, s.sums(&pb.UsageSumsRequest{By: by}))
	s.maintain()
	s.want(want, s.sums(&pb.UsageSumsRequest{By: by}))
}

// leases lists the ended leases as "USER START-END REASON". It requests one lease per page.
func (s *site) leases() string {
	var rows []string
	for req := (&pb.UsageRequest{OldestFirst: true, PageSize: 1}); ; {
		page := must(pb.NewClusterClient(s.conn).Usage(s.t.Context(), req))
		for _, x := range page.Records {
			rows = append(rows, fmt.Sprintf("%s %s-%s %s", x.User, x.Start[8:16], x.End[8:16], x.Reason))
		}
		if req.PageToken = page.NextPageToken; req.PageToken == "" {
			return strings.Join(rows, ", ")
		}
	}
}

// want checks that the values in got, separated by spaces, equal want.
func (s *site) want(want string, got ...any) {
	s.t.Helper()
	if text := strings.TrimSpace(fmt.Sprintln(got...)); text != want {
		s.t.Errorf("\n got %s\nwant %s", text, want)
	}
}
