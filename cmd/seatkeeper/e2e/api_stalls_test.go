//go:build linux

package e2e

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

var longFloods = flag.Bool("long-floods", false, "flood each route by itself, with more connections and for longer, as make test-floods does")

// connectionKiB is the memory that docs/reference/limits.md allows for each connection.
const connectionKiB = 50

// floodedNode is a node whose memory and other users are checked during floods.
type floodedNode struct {
	*testCluster
	node *dev.Node
	// before is the node's memory in MiB before the first flood, and connections is the most that a flood has opened.
	before, connections int
}

func startFloodedNode(t *testing.T, options ...clusterOption) *floodedNode {
	s := startCluster(t, append(options, withNodes(1), withFeatures(sampleFeature("cad", 100, longTTLProfile)))...)
	n := &floodedNode{testCluster: s, node: s.leader(t)}
	n.before = s.memoryMiB(t, n.node)
	return n
}

func (s *testCluster) gauge(t *testing.T, n *dev.Node, name string) float64 {
	t.Helper()
	value, err := strconv.ParseFloat(textBetween(s.get(t, n, "/metrics"), "\n"+name+" ", "\n"), 64)
	if err != nil {
		t.Fatal(err)
	}
	return value
}

// withstand runs floods, each of which stays open during the following ones. Meanwhile and afterward, everybody else must be
// served, and the memory must stay within the bound that docs/reference/security.md states.
func (n *floodedNode) withstand(t *testing.T, floods ...stallFlood) {
	t.Helper()
	open := 0
	for _, f := range floods {
		defer n.flood(t, f, open)()
		open += f.connections
	}
}

// flood runs one flood of withstand, beside the connections that are open already. It returns a function that ends the flood.
func (n *floodedNode) flood(t *testing.T, f stallFlood, open int) (stop func()) {
	t.Helper()
	what := fmt.Sprintf("%d × %d %s over %s (token: %t, routes: %d from %s)", f.connections, f.calls, f.manner, f.protocol, f.token != "", len(f.routes), f.routes[0].path)
	var err error
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		stop, err = f.run(n.testCluster, n.node)
	}()
	for last := false; !last; {
		last = dev.IsClosed(sent)
		if err := n.serveOthers(t); err != nil {
			t.Errorf("during %s: %v", what, err)
		}
	}
	t.Cleanup(stop)
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	n.connections = max(n.connections, open+f.connections)
	bound := floodMemory + n.connections*connectionKiB>>10
	var grown int
	eventually(t, "the node has processed the calls", func() error {
		calls := n.gauge(t, n.node, "seatkeeper_rpc_in_flight")
		grown = n.memoryMiB(t, n.node) - n.before
		if calls > 1 && grown < bound && !f.routes[0].staysOpen { // a dashboard's stream may be polling
			return fmt.Errorf("%v are in flight", calls)
		}
		return nil
	})
	t.Logf("%s: grown by %d MiB", what, grown)
	if grown >= bound {
		t.Fatalf("after %s, the node has grown by %d MiB, want less than %d", what, grown, bound)
	}
	return stop
}

// serveOthers makes a checkout of the default tenant. Without a token and on new connections, it also checks the node's
// health, asks how to sign in, and loads the dashboard.
func (n *floodedNode) serveOthers(t *testing.T) error {
	n.mustCheckoutAs(t, "cad", "quiet")()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	conn, err := grpc.NewClient(n.node.API, grpc.WithTransportCredentials(credentials.NewTLS(n.tlsConfig())))
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{}); err != nil {
		return fmt.Errorf("gRPC health check: %w", err)
	}
	if _, err := pb.NewSignInClient(conn).SignInOptions(ctx, &pb.SignInOptionsRequest{}); err != nil {
		return fmt.Errorf("sign-in: %w", err)
	}
	balancer := &http.Client{Timeout: waitTimeout, Transport: &http.Transport{TLSClientConfig: n.tlsConfig()}}
	defer balancer.CloseIdleConnections()
	browser := &http.Client{Timeout: waitTimeout, Transport: &http.Transport{TLSClientConfig: n.tlsConfig(), ForceAttemptHTTP2: true}}
	defer browser.CloseIdleConnections()
	if err := errors.Join(fetchAll(balancer, n.url(n.node)+"/readyz"), fetchAll(browser, n.url(n.node)+"/ui/")); err != nil {
		return err
	}
	var files errgroup.Group
	for _, path := range dashboardFiles(t) {
		files.Go(func() error { return fetchAll(browser, n.url(n.node)+path) })
	}
	return files.Wait()
}

func fetchAll(c *http.Client, url string) error {
	response, err := c.Get(url)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if _, err := io.Copy(io.Discard, response.Body); err != nil || response.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s (%v)", url, response.Status, err)
	}
	return nil
}

// largestReport returns a request for nearly the most data points that a report may have.
func largestReport() []floodRoute {
	from := time.Now().UTC().AddDate(0, 0, -69).Format(time.RFC3339)
	return []floodRoute{{method: http.MethodGet, path: "/v1/usage/concurrency?feature=cad&step_ms=60000&from=" + from}}
}

func TestFloodOfOneKindOfStalledCallUsesBoundedMemory(t *testing.T) {
	skipIfShort(t)
	get := func(path string) []floodRoute { return []floodRoute{{method: http.MethodGet, path: path}} }
	upload := []floodRoute{{method: http.MethodPost, path: "/v1/checkout"}}
	call := []floodRoute{{method: http.MethodPost, path: pb.Seats_Checkout_FullMethodName}}
	reflection := slices.DeleteFunc(grpcRoutes(t), func(r floodRoute) bool { return !strings.Contains(r.path, "reflection") })
	for name, f := range map[string]stallFlood{
		"manual":                      {protocol: overHTTP2, manner: unread, routes: get("/ui/docs/reference/api-reference.md"), connections: 1, calls: 2000},
		"OpenAPI":                     {protocol: overHTTP2, manner: unread, routes: get("/v1/openapi.json"), connections: 1, calls: 2000},
		"reflection":                  {protocol: overGRPC, manner: unread, routes: reflection, connections: 8, calls: 2000},
		"reflection through net/http": {protocol: overSharedGRPC, manner: unread, routes: reflection, connections: 300, calls: 2},
		"JSON uploads":                {protocol: overHTTP2, manner: unfinished, routes: upload, connections: 300, calls: 32},
		"gRPC uploads":                {protocol: overGRPC, manner: unfinished, routes: call, connections: 500, calls: 32},
		"gRPC errors":                 {protocol: overGRPC, manner: unreadSocket, routes: call, encoding: strings.Repeat("~", 12_000), connections: 12, calls: 3000},
		"searches":                    {protocol: overHTTP2, manner: unread, routes: get("/ui/docs/search?q=license+seat"), connections: 3, calls: 2000},
		"reports":                     {protocol: overHTTP2, manner: unread, routes: largestReport(), connections: 1, calls: 60},
	} {
		t.Run(name, func(t *testing.T) {
			n := startFloodedNode(t)
			if name == "reports" || name == "searches" {
				f.token = n.newToken(t, "--role", "viewer", "--tenant", "default")
			}
			n.withstand(t, f)
		})
	}
}

// A hosting vendor gives a trial's activation key to anybody. The node has the limit on pipelines from the hosting page.
func TestFloodWithAClientTokenUsesBoundedMemory(t *testing.T) {
	skipIfShort(t)
	note := strings.Repeat("n", 14_000)
	status := []floodRoute{{method: http.MethodPost, path: pb.Cluster_Status_FullMethodName, body: grpcPrefix(0)}}
	// The first call authenticates the connection, and the errors of the others fill its socket.
	refused := slices.Repeat(status, 3000)
	refused[0].uncompressed = true
	emptyCalls := append(grpcPrefix(512), bytes.Repeat([]byte{0x0a, 0}, 256)...)
	pipeline := func(messages int, staysOpen bool) []floodRoute {
		return []floodRoute{{method: http.MethodPost, path: pb.Seats_Pipeline_FullMethodName, body: bytes.Repeat(emptyCalls, messages), staysOpen: staysOpen}}
	}
	for name, f := range map[string]stallFlood{
		"responses":                  {protocol: overGRPC, manner: unread, routes: status, note: note, connections: 10, calls: 2000},
		"compressed responses":       {protocol: overGRPC, manner: unread, routes: status, note: note, encoding: "gzip", connections: 10, calls: 2000},
		"responses through net/http": {protocol: overSharedGRPC, manner: unread, routes: status, note: note, connections: 4, calls: 2000},
		"errors":                     {protocol: overGRPC, manner: unreadSocket, routes: refused, encoding: strings.Repeat("~", 12_000), connections: 12, calls: len(refused)},
		"pipelines":                  {protocol: overGRPC, manner: unread, routes: pipeline(400, true), connections: 17, calls: 64},
		"pipelines through net/http": {protocol: overSharedGRPC, manner: unread, routes: pipeline(400, true), connections: 200, calls: 4},
		"pipelines that have ended":  {protocol: overGRPC, manner: unread, routes: pipeline(3, false), note: note, connections: 150, calls: 30},
	} {
		t.Run(name, func(t *testing.T) {
			n := startFloodedNode(t, withConfig(func(c *config.Config) { c.Limits.Pipelines = 64 }))
			f.token = n.newToken(t, "--role", "client", "--tenant", "trial")
			n.withstand(t, f)
		})
	}
}

// net/http keeps a map of the names that a Trailer header announces. Go 1.26.8 does not count it toward the limit on
// headers, so this test needs the Go that builds a release.
func TestFloodOfUploadsThatAnnounceTrailersUsesBoundedMemory(t *testing.T) {
	if !*longFloods {
		t.Skip("needs the pinned Go: make test-floods runs it")
	}
	var names []string
	for i := range int64(3800) {
		names = append(names, strconv.FormatInt(i, 36))
	}
	upload := []floodRoute{{method: http.MethodPost, path: "/v1/checkout"}}
	startFloodedNode(t).withstand(t, stallFlood{protocol: overHTTP2, manner: unfinished, routes: upload, trailer: strings.Join(names, ","), connections: 9, calls: 100})
}

// The calls arrive faster than the node can answer them, so most of them wait inside the node and not for their caller.
func TestBurstOfCallsWithATokenUsesBoundedMemory(t *testing.T) {
	skipIfShort(t)
	t.Run("all routes", func(t *testing.T) {
		n := startFloodedNode(t)
		token := n.newToken(t, "--role", "manager", "--tenant", "loud")
		n.withstand(t, stallFlood{protocol: overHTTP2, manner: unreadSocket, token: token, routes: n.httpRoutes(t, n.node), connections: 15, calls: 2000})
	})
	t.Run("metrics", func(t *testing.T) {
		n := startFloodedNode(t)
		token := n.newToken(t, "--role", "admin")
		metrics := []floodRoute{{method: http.MethodGet, path: "/metrics"}}
		n.withstand(t, stallFlood{protocol: overHTTP2, manner: unreadSocket, token: token, routes: metrics, connections: 5, calls: 2000})
	})
}

// Two tenants and callers without a token fill all of the node's limits on memory, and then one tenant requests reports.
func TestFloodOfAllKindsAtOnceUsesBoundedMemory(t *testing.T) {
	skipIfShort(t)
	n := startFloodedNode(t)
	upload := []floodRoute{{method: http.MethodPost, path: "/v1/checkout"}}
	var floods []stallFlood
	for _, tenant := range []string{"loud", "louder"} {
		token := n.newToken(t, "--role", "manager", "--tenant", tenant)
		floods = append(floods,
			stallFlood{protocol: overHTTP1, manner: unfinished, token: token, routes: upload, extraBytes: 900_000, connections: 20, calls: 1},
			stallFlood{protocol: overHTTP2, manner: unfinished, token: token, routes: upload, connections: 20, calls: 32})
	}
	viewer := n.newToken(t, "--role", "viewer", "--tenant", "default")
	anonymous := stallFlood{protocol: overHTTP2, manner: unfinished, routes: upload, connections: 30, calls: 32}
	reports := stallFlood{protocol: overHTTP2, manner: unread, token: viewer, routes: largestReport(), connections: 1, calls: 20}
	// The later requests arrive when the first responses count with their real size, which is below the estimate.
	n.withstand(t, append(floods, anonymous, reports, reports, reports)...)
}

// floodsOf returns a flood over all routes for each protocol and manner.
func (s *testCluster) floodsOf(t *testing.T, n *dev.Node, token string) (floods []stallFlood) {
	routes := map[bool][]floodRoute{false: s.httpRoutes(t, n), true: grpcRoutes(t)}
	for _, protocol := range floodProtocols {
		for _, manner := range floodManners {
			f := stallFlood{protocol: protocol, manner: manner, token: token, routes: routes[protocol.isGRPC()], connections: 60, calls: 60}
			switch {
			case protocol == overHTTP1 && manner == unreadSocket:
				continue
			case protocol == overHTTP1 && manner == unfinished:
				f.connections, f.calls = len(f.routes), 1
			case manner == unreadSocket:
				f.connections, f.calls = 3, 2000
			}
			floods = append(floods, f)
		}
	}
	return floods
}

func TestFloodOfStalledCallsOnEveryRouteUsesBoundedMemoryAndSparesOthers(t *testing.T) {
	skipIfShort(t)
	for name, withToken := range map[string]bool{"without a token": false, "with a tenant's token": true} {
		t.Run(name, func(t *testing.T) {
			n := startFloodedNode(t)
			token := ""
			if withToken {
				token = n.newToken(t, "--role", "manager", "--tenant", "loud")
			}
			for _, f := range n.floodsOf(t, n.node, token) {
				if *longFloods {
					f.connections *= 5
				}
				n.withstand(t, f)
				if !*longFloods || f.manner != unread || f.protocol == overHTTP1 {
					continue
				}
				for _, route := range f.routes {
					n.withstand(t, stallFlood{protocol: f.protocol, manner: unread, token: token, routes: []floodRoute{route}, connections: 1, calls: 2000})
				}
			}
			if withToken {
				if err := fetchAll(n.httpClient(token, nil), n.url(n.node)+"/v1/whoami"); err != nil {
					t.Errorf("the floods' token was not valid throughout: %v", err)
				}
			}
		})
	}
}

// connectionStorm opens new connections until ctx is done, and keeps the newest 640 open. Half of them complete the TLS
// handshake, and none makes a call.
func (s *testCluster) connectionStorm(ctx context.Context, n *dev.Node) {
	const workers, kept = 64, 10
	settings := s.tlsConfig()
	settings.ServerName = ipOf(n)
	var all sync.WaitGroup
	for worker := range workers {
		all.Go(func() {
			var open []net.Conn
			for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
				attempt, cancel := context.WithTimeout(ctx, blockedAfter)
				if socket, err := new(net.Dialer).DialContext(attempt, "tcp", n.API); err == nil {
					open = append(open, socket)
					if worker%2 == 0 {
						_ = tls.Client(socket, settings).HandshakeContext(attempt) // the node may refuse it
					}
				}
				cancel()
				if len(open) > kept {
					open[0].Close()
					open = open[1:]
				}
			}
			for _, socket := range open {
				socket.Close()
			}
		})
	}
	all.Wait()
}

func TestFloodWithoutATokenCausesNoChangeOfLeaderAndNoAlarm(t *testing.T) {
	skipIfShort(t)
	// The storm outlasts two of the probes that open a connection. The long one outlasts the delay of a notification too.
	const limit, aftermath = 200, 15 * time.Second
	storm := 25 * time.Second
	if *longFloods {
		storm = alarms.KindOf(cluster.FaultSlowAPI).Delay + 30*time.Second
	}
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		t.Errorf("a notification was sent: %s", body)
	}))
	t.Cleanup(hook.Close)
	s := startCluster(t, withCIProfile(), withConfig(func(c *config.Config) {
		c.Limits.Connections = limit
		c.Notify.URL, c.Notify.MinSeverity = hook.URL, alarms.Warning
	}))
	leader := s.leader(t)
	holder := s.startHolder(t, s.startingWith(leader)...)
	before := s.status(t)
	floods := s.floodsOf(t, leader, "")

	watch := func(phase string, run func()) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			run()
		}()
		defer func() { <-done }()
		for !dev.IsClosed(done) {
			st := s.status(t)
			if st.Leader != before.Leader || st.Term != before.Term {
				t.Fatalf("%s: the leader is %s in term %d, want %s in term %d", phase, st.Leader, st.Term, before.Leader, before.Term)
			}
			if i := slices.IndexFunc(st.ActiveAlarms, func(a *pb.Alarm) bool { return a.Kind == cluster.FaultSlowAPI }); i >= 0 {
				t.Fatalf("%s: %v", phase, st.ActiveAlarms[i])
			}
			elapse(t, 250*time.Millisecond)
		}
	}
	watch("stalled calls", func() {
		for _, f := range floods {
			stop, _ := f.run(s, leader) // at its limit, the node refuses some handshakes
			stop()
		}
	})
	refused := s.gauge(t, leader, "seatkeeper_rpc_connections_refused_total")
	watch("a storm of connections", func() {
		ctx, cancel := context.WithTimeout(t.Context(), storm)
		defer cancel()
		s.connectionStorm(ctx, leader)
	})
	watch("after the storm", func() { elapse(t, aftermath) })

	refused = s.gauge(t, leader, "seatkeeper_rpc_connections_refused_total") - refused
	t.Logf("the leader closed %v connections of the storm", refused)
	if refused < limit {
		t.Error("the storm did not keep the leader at its connection limit")
	}
	wantStillRunning(t, holder)
}
