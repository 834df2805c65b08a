package gate

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/kubetest"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/rpctest"
)

// world is the test environment: a Seatkeeper cluster with two seats of the feature cad, and a fake Kubernetes API server.
type world struct {
	*rpctest.Cluster
	*kubetest.Client
	t        *testing.T
	settings settings // the configuration of every gate controller that the test starts from now on
	monitor  *monitor // serves the health checks and metrics of the most recently started gate controller
	// reject holds a function that returns the HTTP status with which the Kubernetes API server rejects a request, or 0 to accept
	// the request. It applies only to the requests of the gate controller.
	reject atomic.Pointer[func(*http.Request) int]
}

// rejects makes the API server reject the gate's requests whose method and path match a regular expression.
func (w *world) rejects(pattern string, status int) {
	matches := regexp.MustCompile(pattern).MatchString
	w.reject.Store(new(func(r *http.Request) int {
		if matches(r.Method + " " + r.URL.Path) {
			return status
		}
		return 0
	}))
}

// withWorld runs a test in a synctest bubble, with a new Seatkeeper cluster and a fake Kubernetes API server.
func withWorld(t *testing.T, test func(*testing.T, *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{Cluster: rpctest.Start(t), t: t}
		w.startKubernetes()
		w.License("cad", 2)
		test(t, w)
	})
}

func (w *world) startKubernetes() {
	t, fake := w.t, kubetest.NewFake()
	port, server := pipeListener{make(chan net.Conn), t.Context()}, &http.Server{Handler: http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if reject := w.reject.Load(); reject != nil && r.UserAgent() == "seatkeeper-gate" {
			if status := (*reject)(r); status != 0 {
				_, _ = io.Copy(io.Discard, r.Body)
				rw.WriteHeader(status)
				return
			}
		}
		fake.ServeHTTP(rw, r)
	})}
	go func() { _ = server.Serve(port) }()
	t.Cleanup(func() { _ = server.Close() })
	transport := &http.Transport{DialContext: port.dial}
	w.Client = &kubetest.Client{T: t, URL: "http://kubernetes.invalid", HTTP: &http.Client{Transport: transport}}
}

// pipeListener is an in-memory net.Listener. bufconn is unsuitable, because a deadline that net/http has cleared may still fire.
type pipeListener struct {
	conns chan net.Conn
	test  context.Context
}

func (pipeListener) Addr() net.Addr { return &net.UnixAddr{} }
func (pipeListener) Close() error   { return nil }

func (p pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-p.conns:
		return conn, nil
	case <-p.test.Done():
		return nil, net.ErrClosed
	}
}

func (p pipeListener) dial(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case p.conns <- far:
		return near, nil
	case <-p.test.Done():
		return nil, net.ErrClosed
	}
}

// crashingConn forwards the calls of a gate controller to Seatkeeper and to Kubernetes. After a set number of calls, it kills the
// controller before the last response arrives.
type crashingConn struct {
	grpc.ClientConnInterface
	transport http.RoundTripper
	calls     atomic.Int64
	kill      func()
}

func (m *crashingConn) count() {
	if m.calls.Add(-1) == 0 {
		m.kill()
	}
}

func (m *crashingConn) Invoke(ctx context.Context, method string, args, reply any, _ ...grpc.CallOption) error {
	defer m.count()
	return m.ClientConnInterface.Invoke(ctx, method, args, reply)
}

func (m *crashingConn) RoundTrip(r *http.Request) (*http.Response, error) {
	defer m.count()
	return m.transport.RoundTrip(r)
}

// statusConn responds to status requests with the ledger's pools, because the test cluster has no real nodes.
type statusConn struct {
	grpc.ClientConnInterface
	w *world
}

func (c statusConn) Invoke(ctx context.Context, method string, args, reply any, options ...grpc.CallOption) error {
	status, isStatus := reply.(*pb.StatusResponse)
	if !isStatus {
		return c.ClientConnInterface.Invoke(ctx, method, args, reply, options...)
	}
	c.w.Read(func(ld *lease.Ledger) { status.Pools = encode.Pools(ld.Pools(args.(*pb.StatusRequest).Tenant)) })
	return nil
}

// neverKilled, passed as the number of calls after which a gate controller is killed, lets the controller run until the test
// ends.
const neverKilled = 0

// start runs a gate controller, and kills it after it has made the given number of API calls. It returns a context that is
// canceled when the controller is killed, and the counter of remaining calls.
func (w *world) start(calls int) (life context.Context, left *atomic.Int64) {
	life, kill := context.WithCancel(w.t.Context())
	m := &crashingConn{ClientConnInterface: w.Cluster.Client(), transport: w.HTTP.Transport, kill: kill}
	m.calls.Store(int64(calls))
	w.run(life, m, m)
	return life, &m.calls
}

// The run method runs the controller for the Kubernetes scheduling gate, with the given connections, until ctx is canceled.
func (w *world) run(ctx context.Context, kube http.RoundTripper, cluster grpc.ClientConnInterface) {
	settings := w.settings
	settings.name, settings.tenant = cmp.Or(settings.name, "prod"), cmp.Or(settings.tenant, lease.DefaultTenant)
	c := newController(settings, &kubernetes{http: &http.Client{Transport: kube}, server: w.URL}, statusConn{cluster, w},
		func(context.Context) error { return nil }, // the cluster has no authentication
		slog.New(slog.NewTextHandler(w.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})))
	w.monitor = c.monitor
	var running sync.WaitGroup
	if settings.electionLease.Name == "" { // without the election, a test can have two active controllers
		running.Go(func() { c.worker()(ctx, "lease") })
	} else {
		running.Go(func() { c.run(ctx) })
	}
	w.t.Cleanup(running.Wait)
}

// ungated waits one second and returns the live pods that have no scheduling gate. It checks that Seatkeeper has set seats aside
// for each of these pods.
func (w *world) ungated() (names []string) {
	w.t.Helper()
	time.Sleep(time.Second)
	synctest.Wait()
	booked := map[string]bool{}
	w.Read(func(ld *lease.Ledger) {
		for _, x := range ld.ListBookings("", 100) {
			booked[x.ID] = x.Remaining > bookingDuration-extendInterval-time.Minute
		}
	})
	for _, p := range w.List() {
		if p.MayRun() {
			if names = append(names, p.Metadata.Name); !booked[p.Metadata.Annotations[bookingKey]] {
				w.t.Fatalf("%s may run, but its booking is missing or was not extended", p.Metadata.Name)
			}
		}
	}
	return names
}

// want checks the names of the pods that may run, the number of bookings (seats set aside for a pod or Job), and the number of
// queue entries.
func (w *world) want(ungated string, bookings, places int) {
	w.t.Helper()
	got, booked, queued := strings.Join(w.ungated(), " "), 0, 0
	w.Read(func(ld *lease.Ledger) {
		booked, queued = len(ld.ListBookings("", math.MaxInt)), len(ld.Queue("", "", math.MaxInt))
	})
	if got != ungated || booked != bookings || queued != places {
		w.t.Errorf("admitted pods [%s], %d bookings, %d queue entries; want [%s], %d, %d", got, booked, queued, ungated, bookings, places)
	}
}

func TestKubernetesControllerCrashNeverDuplicatesOrLeaksSeats(t *testing.T) {
	for calls, killed := 1, true; killed && !t.Failed(); calls++ {
		withWorld(t, func(t *testing.T, w *world) {
			for _, name := range []string{"a", "b", "c", "d", "e", "f"} {
				w.Create(name, "cad")
			}
			life, left := w.start(calls)
			w.ungated()
			w.Finish("a", "Succeeded")
			w.Delete("d")
			w.ungated()
			w.Delete("b")
			w.Create("b", "cad") // a new pod reuses the name of the deleted pod
			w.ungated()
			killed = life.Err() != nil
			// Cancel the scheduled crash of the first gate controller. If it has not crashed yet, two controllers now run side by
			// side.
			left.Store(neverKilled)
			w.start(neverKilled)
			w.want("c e", 2, 2)
			for _, name := range []string{"c", "e", "f", "b"} {
				w.Finish(name, "Failed")
			}
			if w.want("", 0, 0); t.Failed() || !killed {
				t.Logf("after call %d", calls)
			}
		})
	}
}

func TestPodCanCheckOutItsSeatsAndKeepsThemUntilItIsDeleted(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.Create("a", " cad:1.0 = 2 ")
		w.Create("b", "cad=2")
		w.start(neverKilled)
		time.Sleep(extendInterval + 2*time.Minute)
		w.want("a", 1, 1)
		if r := w.Apply(lease.Checkout{Session: lease.SessionRef{ID: lease.SessionID{1}}, Items: []lease.Item{{Feature: "cad", Count: 2}},
			Booking: w.List()[0].Metadata.Annotations[bookingKey]}); r.Refusal != nil {
			t.Fatal(r.Refusal)
		}
		w.Patch("a", `{"metadata":{"deletionTimestamp":"2030-01-01T00:00:00Z"},"spec":{"nodeName":"n1"}}`)
		w.want("a", 1, 1)
		w.Delete("a")
		w.want("b", 1, 0)
	})
}

func TestPodsWaitingForSeatsOfOneFeatureDoNotBlockPodsThatNeedAnother(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		const other = "k8s:prod-2:default:1"
		w.Apply(lease.MakeBooking{ID: other, Items: []lease.Item{{Feature: "cad", Count: 2}}, For: time.Hour})
		w.License("mesh", 1)
		for i := range entriesPerKind + 5 {
			w.Create(fmt.Sprintf("p%03d", i), "cad")
		}
		w.Create("z", "mesh")
		w.start(neverKilled)
		w.want("z", 2, entriesPerKind)
		w.Apply(lease.CancelBooking{ID: other})
		w.want("p000 p001 z", 3, entriesPerKind)
	})
}

func TestRefusedPodIsAnnotatedAndDoesNotBlockOtherPods(t *testing.T) {
	for seats, why := range map[string]string{"": "list of FEATURE", "cad=0": "list of FEATURE", "cad=two": "list of FEATURE",
		"cad=3": "too_many_requested", "cad,cad": "twice", "cad:VARIANT=pro": "edition", "cad:VENDOR=zeta=2": "vendor zeta",
		"cad:VERSION=9999": "9999", "cad:VARIANT=": "has no value", "cda": "no_feature"} {
		withWorld(t, func(t *testing.T, w *world) {
			w.Create("a", seats)
			w.Create("b", "cad")
			w.start(neverKilled)
			w.want("b", 1, 0)
			if got := w.List()[0].Metadata.Annotations[refusedKey]; !strings.Contains(got, why) {
				t.Errorf("%q: %q, want %q", seats, got, why)
			}
			w.Patch("a", `{"metadata":{"annotations":{"seatkeeper.dev/seats":"cad=2"}}}`)
			w.want("b", 1, 1)
			if got := w.List()[0].Metadata.Annotations[refusedKey]; got != "" {
				t.Errorf("still refused: %s", got)
			}
			w.Patch("a", `{"metadata":{"annotations":{"seatkeeper.dev/seats":"cad=1"}}}`)
			w.want("a b", 2, 0)
		})
	}
}

func TestPodGetsSeatsOnlyAfterOtherSchedulingGatesAreRemoved(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.Create("a", "cad")
		w.Patch("a", `{"spec":{"schedulingGates":[{"name":"seatkeeper.dev/seats"},{"name":"example.com/quota"}]}}`)
		w.Create("b", "cad")
		w.Patch("b", `{"spec":{"schedulingGates":null}}`)
		w.start(neverKilled)
		w.want("b", 1, 0)
		w.Patch("a", `{"spec":{"schedulingGates":[{"name":"seatkeeper.dev/seats"}]}}`)
		w.want("a b", 2, 0)
	})
}
