package gate

import (
	"context"
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
)

// A replica is one process of the Kubernetes gate controller. It takes part in a leader election, and a test can break its
// connections.
type replica struct {
	cluster grpc.ClientConnInterface
	kube    http.RoundTripper
	monitor *monitor
	stop    func()
	// faults holds the failure that the test injects into this replica's API calls, or nil.
	faults atomic.Pointer[fault]
}

// A fault is an injected failure of the API calls whose name matches a pattern. The name of a call is its gRPC method, or its
// HTTP method and path.
type fault struct {
	pattern *regexp.Regexp
	status  int // the HTTP status that the call returns, or 0 if the connection fails
}

func (r *replica) fails(pattern string, status int) {
	r.faults.Store(&fault{regexp.MustCompile(pattern), status})
}

func (r *replica) faultOf(call string) *fault {
	if f := r.faults.Load(); f != nil && f.pattern.MatchString(call) {
		return f
	}
	return nil
}

var errNoConnection = errors.New("no connection")

// Invoke delays each call that releases a pod's seats. The delay exposes a race in which another replica admits that pod.
func (r *replica) Invoke(ctx context.Context, method string, request, response any, _ ...grpc.CallOption) error {
	if r.faultOf(method) != nil {
		return errNoConnection
	}
	if strings.HasSuffix(method, "/BookingCancel") {
		time.Sleep(2 * pollInterval)
	}
	return r.cluster.Invoke(ctx, method, request, response)
}

func (r *replica) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errors.ErrUnsupported
}

// RoundTrip delays each write to the Kubernetes Lease for leader election, so that replicas that campaign at the same time read
// the same version of the Lease.
func (r *replica) RoundTrip(request *http.Request) (*http.Response, error) {
	if request.Method != http.MethodGet && strings.Contains(request.URL.Path, "/leases") {
		time.Sleep(10 * time.Millisecond)
	}
	switch f := r.faultOf(request.Method + " " + request.URL.Path); {
	case f == nil:
		return r.kube.RoundTrip(request)
	case f.status == 0:
		return nil, errNoConnection
	default:
		return &http.Response{StatusCode: f.status, Body: http.NoBody}, nil
	}
}

// startReplica starts a gate replica, and waits long enough for it to become the leader if no other replica is.
func (w *world) startReplica(prepare ...func(*replica)) *replica {
	ctx, stop := context.WithCancel(w.t.Context())
	r := &replica{cluster: w.Cluster.Client(), kube: w.HTTP.Transport, stop: stop}
	for _, step := range prepare {
		step(r)
	}
	w.settings.electionLease = metadata{Namespace: "licensing", Name: "gate"}
	w.run(ctx, r, r)
	r.monitor = w.monitor
	time.Sleep(pollInterval / 2)
	return r
}

// neverAdmits checks once a second, for the given number of seconds, that the pod has not been admitted.
func (w *world) neverAdmits(pod string, seconds int) {
	w.t.Helper()
	for range seconds {
		if slices.Contains(w.ungated(), pod) {
			w.t.Fatalf("%s was admitted", pod)
		}
	}
}

func TestPodIsNotAdmittedWhileAnotherReplicaIsReleasingItsSeats(t *testing.T) {
	t.Run("after an eviction", func(t *testing.T) {
		withWorld(t, func(t *testing.T, w *world) {
			w.settings.startTimeout = 25 * time.Second
			w.CreateJob("a", 2, "cad")
			w.CreatePodsOf("a", "0", "1", "2") // pod 2 stands for the replacement of an evicted pod
			w.Create("b", "cad=2")
			w.Create("c", "cad=2")
			w.startReplica()
			w.startReplica()
			w.neverAdmits("a-2", 35)
			w.want("b", 1, 2)
			w.Finish("b", "Succeeded")
			w.neverAdmits("a-2", 5)
			w.want("c", 1, 1)
		})
	})
	t.Run("after a refused patch", func(t *testing.T) {
		withWorld(t, func(t *testing.T, w *world) {
			w.Create("a", "cad=2")
			w.Create("b", "cad=2")
			w.startReplica(func(r *replica) { r.fails("PATCH .*/pods/a", http.StatusInternalServerError) })
			w.startReplica()
			w.neverAdmits("a", 10)
			w.want("b", 1, 0)
		})
	})
	t.Run("after a minute without pods", func(t *testing.T) {
		withWorld(t, func(t *testing.T, w *world) {
			w.CreateJob("a", 2, "cad")
			w.CreatePodsOf("a", "0")
			w.Create("b", "cad=2")
			w.startReplica()
			w.Finish("a-0", "Failed")
			time.Sleep(idleLimit / 2)
			w.startReplica()
			// Sleep until the first gate replica is in the middle of releasing the seats of a Job that has no running pods.
			time.Sleep(idleLimit/2 + pollInterval/2)
			w.CreatePodsOf("a", "1")
			w.neverAdmits("a-1", 10)
			w.want("b", 1, 1)
		})
	})
}

// wantLeader checks that leader is the only active replica. If leader is nil, no replica may be active.
func (w *world) wantLeader(leader *replica, all ...*replica) {
	w.t.Helper()
	for i, r := range all {
		if active := w.isActive(r); active != (r == leader) {
			w.t.Errorf("replica %d is active: %v", i, active)
		}
	}
}

func (w *world) isActive(r *replica) bool {
	return strings.Contains(w.getFrom(r, "/metrics", http.StatusOK), "\nseatkeeper_gate_active 1\n")
}

func (w *world) getFrom(r *replica, path string, status int) string {
	w.t.Helper()
	w.monitor = r.monitor
	return w.get(path, status)
}

// keepsLeader checks twice a second that only the given replica is active.
func (w *world) keepsLeader(duration time.Duration, leader *replica, all ...*replica) {
	w.t.Helper()
	for end := time.Now().Add(duration); time.Now().Before(end) && !w.t.Failed(); time.Sleep(pollInterval / 2) {
		w.wantLeader(leader, all...)
	}
}

// watchLeaders checks twice a second that at most one replica is active.
func (w *world) watchLeaders(duration time.Duration, all ...*replica) {
	w.t.Helper()
	for end := time.Now().Add(duration); time.Now().Before(end); time.Sleep(pollInterval / 2) {
		active := 0
		for _, r := range all {
			if w.isActive(r) {
				active++
			}
		}
		if active > 1 {
			w.t.Fatalf("%d replicas are active", active)
		}
	}
}

func TestAStandbyTakesOverFromAFailingLeader(t *testing.T) {
	for name, pattern := range map[string]string{
		"no network": "", "no API server": "/api", "no Seatkeeper": `seatkeeper\.v1`, "cannot renew": "PATCH .*/leases/",
	} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				for _, name := range []string{"a", "b", "c"} {
					w.Create(name, "cad=2")
				}
				first, second := w.startReplica(), w.startReplica()
				w.keepsLeader(2*takeoverDelay, first, first, second)
				first.fails(pattern, 0)
				w.watchLeaders(takeoverDelay+2*electionInterval, first, second)
				w.wantLeader(second, first, second)
				w.Finish("a", "Succeeded")
				w.neverAdmits("c", 3)
				w.want("b", 1, 1)
				first.faults.Store(nil)
				w.keepsLeader(2*takeoverDelay, second, first, second)
				w.wantText(w.getFrom(first, "/readyz", http.StatusOK), "*: standby")
			})
		})
	}
}

func TestLeaderThatShutsDownHandsOverBeforeItsElectionLeaseExpires(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		first := w.startReplica()
		w.startReplica()
		first.stop()
		w.Create("a", "cad")
		time.Sleep(2 * electionInterval)
		w.want("a", 1, 0)
	})
}

func TestLeaderDoesNotOverwriteAnElectionLeaseThatItHasLost(t *testing.T) {
	const taken = `{"spec": {"holderIdentity": "another"}}`
	path := leaseKind.path("licensing") + "/gate"
	t.Run("while it runs", func(t *testing.T) {
		withWorld(t, func(t *testing.T, w *world) {
			r := w.startReplica()
			w.Call(http.MethodPatch, path, taken)
			time.Sleep(electionInterval)
			w.keepsLeader(takeoverDelay-electionInterval, nil, r)
		})
	})
	t.Run("when it shuts down", func(t *testing.T) {
		withWorld(t, func(t *testing.T, w *world) {
			r := w.startReplica()
			w.Call(http.MethodPatch, path, taken)
			r.stop()
			time.Sleep(electionInterval)
			w.wantText(string(w.Call(http.MethodGet, path, "")), `"holderIdentity":"another"`)
		})
	})
}

func TestReplicasThatStartTogetherElectOneLeader(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.rejects("leases", http.StatusForbidden)
		all := []*replica{w.startReplica()}
		for range 2 {
			time.Sleep(electionInterval - pollInterval/2) // this delay makes all replicas campaign at the same instant
			all = append(all, w.startReplica())
		}
		w.Create("a", "cad")
		w.want("", 0, 0)
		w.wantLeader(nil, all...)
		w.wantText(w.getFrom(all[0], "/readyz", http.StatusServiceUnavailable), "cannot use the Lease licensing/gate", "403")
		w.wantText(w.getFrom(all[0], "/metrics", http.StatusOK), `gate_up{scope="*"} 0`)
		w.reject.Store(nil)
		w.watchLeaders(takeoverDelay, all...)
		w.want("a", 1, 0)
	})
}

func TestDeletingTheElectionLeaseDoesNotCreateASecondLeader(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		first, second := w.startReplica(), w.startReplica()
		// Sleep until just before the standby replica next reads the election Lease, so that it reads before the leader does.
		time.Sleep(electionInterval - 3*pollInterval/4)
		w.Call(http.MethodDelete, leaseKind.path("licensing")+"/gate", "")
		w.keepsLeader(2*takeoverDelay, first, first, second)
	})
}

func TestStandbyReplicaDoesNotExportTheHealthMetric(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.rejects("pods", http.StatusForbidden)
		leader, standby := w.startReplica(), w.startReplica()
		w.wantText(w.getFrom(leader, "/metrics", http.StatusOK), `gate_up{scope="*"} 0`)
		if metrics := w.getFrom(standby, "/metrics", http.StatusOK); strings.Contains(metrics, "seatkeeper_gate_up{") {
			t.Errorf("the standby reports the health of a namespace:\n%s", metrics)
		}
	})
}

func TestSeatkeeperOutageDoesNotResetTheTimeoutForAPodToStart(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.settings.startTimeout = time.Minute
		w.Create("a", "cad=2")
		w.Create("b", "cad=2")
		r := w.startReplica()
		time.Sleep(10 * time.Second)
		r.fails(`seatkeeper\.v1`, 0)
		time.Sleep(30 * time.Second)
		w.wantLeader(nil, r)
		r.faults.Store(nil)
		time.Sleep(30 * time.Second)
		w.want("b", 1, 0)
	})
}
