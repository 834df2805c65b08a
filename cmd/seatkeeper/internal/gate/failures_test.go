package gate

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func (w *world) wantText(text string, parts ...string) {
	w.t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			w.t.Errorf("%q is missing from:\n%s", part, text)
		}
	}
}

func (w *world) get(path string, status int) string {
	w.t.Helper()
	response := httptest.NewRecorder()
	w.monitor.handler().ServeHTTP(response, httptest.NewRequest(http.MethodGet, path, nil))
	if response.Code != status {
		w.t.Errorf("%s returned %d, want %d: %s", path, response.Code, status, response.Body)
	}
	return response.Body.String()
}

func TestSeatsAreReleasedIfKubernetesRejectsThePatchThatAdmitsAPod(t *testing.T) {
	for _, status := range []int{http.StatusForbidden, http.StatusUnprocessableEntity, http.StatusInternalServerError} {
		withWorld(t, func(t *testing.T, w *world) {
			w.rejects("PATCH .*/a$", status)
			w.Create("a", "cad=2")
			w.Create("b", "cad=2")
			w.start(neverKilled)
			w.want("b", 1, 0)
			w.wantText(w.Events("a"), "AdmissionFailed")
			w.reject.Store(nil)
			w.Finish("b", "Succeeded")
			time.Sleep(requestInterval)
			w.want("a", 1, 0)
		})
	}
}

func TestPodsKeepTheirSeatsDuringAShortAPIServerOutage(t *testing.T) {
	for _, status := range []int{http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout} {
		for _, c := range []struct {
			outage time.Duration
			want   string
			queued int
		}{{10 * time.Second, "a-0 a-1", 1}, {45 * time.Second, "b", 0}} {
			withWorld(t, func(t *testing.T, w *world) {
				w.rejects("PATCH .*/a-", status)
				w.CreateJob("a", 2, "cad")
				w.CreatePodsOf("a", "0", "1")
				w.Create("b", "cad=2")
				w.start(neverKilled)
				time.Sleep(c.outage)
				w.reject.Store(nil)
				time.Sleep(10 * time.Second)
				w.want(c.want, 1, c.queued)
			})
		}
	}
}

func TestPodKeepsItsSeatsIfKubernetesAppliesAPatchThatTimedOut(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.rejects("PATCH .*/a$", http.StatusGatewayTimeout)
		w.Create("a", "cad=2")
		w.Create("b", "cad=2")
		w.start(neverKilled)
		time.Sleep(2 * time.Second)
		w.Patch("a", annotated(bookingKey, podPrefix+"prod.lease:default:"+w.List()[0].Metadata.UID))
		w.Patch("a", `{"spec": {"schedulingGates": null}}`)
		w.want("a", 1, 1)
	})
}

func TestForbiddenNamespaceDoesNotStopPodAdmissionInOtherNamespaces(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		var attempts atomic.Int32
		w.reject.Store(new(func(r *http.Request) int {
			if strings.Contains(r.URL.Path, "/team2/") {
				attempts.Add(1)
				return http.StatusForbidden
			}
			return 0
		}))
		w.settings.namespaces = []string{"default", "team2"}
		w.Create("a", "cad")
		w.In("team2").Create("b", "cad")
		w.start(neverKilled)
		time.Sleep(time.Minute)
		w.want("a", 1, 0)
		if n := attempts.Load(); n != 7 { // with backoff, the gate tries after 0, 1, 3, 7, 15, 31 and 47 seconds
			t.Errorf("%d attempts in a minute", n)
		}
		w.wantText(w.get("/readyz", http.StatusOK), "default: ok", "team2: the Kubernetes API returned 403")
		w.wantText(w.get("/metrics", http.StatusOK), `gate_up{scope="default"} 1`, `gate_up{scope="team2"} 0`, `gate_bookings{scope="default"} 1`)
		w.reject.Store(nil)
		time.Sleep(maxBackoff)
		w.want("a", 2, 0)
		w.wantText(w.get("/metrics", http.StatusOK), `gate_up{scope="team2"} 1`)
	})
}

func TestPodAdmissionResumesAfterKubernetesTemporarilyRejectsCredentials(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.rejects("", http.StatusUnauthorized)
		w.Create("a", "cad")
		w.start(neverKilled)
		w.want("", 0, 0)
		w.get("/readyz", http.StatusServiceUnavailable)
		w.get("/healthz", http.StatusOK)
		w.reject.Store(nil)
		time.Sleep(maxBackoff)
		w.want("a", 1, 0)
	})
}

func TestStartTimeoutEvictsOnlyPodsThatHaveNotStarted(t *testing.T) {
	const running = `{"name": "first", "state": {"running": {}}}`
	for name, c := range map[string]struct {
		timeout        time.Duration
		patch, rejects string
		want           string
	}{
		"off by default":         {want: "a"},
		"unschedulable":          {timeout: time.Minute, want: "b"},
		"no permission to evict": {timeout: time.Minute, rejects: "eviction", want: "a"},
		"running":                {timeout: time.Minute, patch: `{"status": {"phase": "Running"}}`, want: ""},
		"image cannot be pulled": {timeout: time.Minute, want: "b",
			patch: `{"spec": {"nodeName": "n1"}, "status": {"containerStatuses": [{"name": "job", "state": {"waiting": {"reason": "ImagePullBackOff"}}}]}}`},
		"long init container": {timeout: time.Minute, patch: `{"status": {"initContainerStatuses": [` + running + `]}}`, want: "a"},
		"only a sidecar": {timeout: time.Minute, want: "b",
			patch: `{"spec": {"initContainers": [{"name": "first", "restartPolicy": "Always"}]}, "status": {"initContainerStatuses": [` + running + `]}}`},
	} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				if w.settings.startTimeout = c.timeout; c.rejects != "" {
					w.rejects(c.rejects, http.StatusForbidden)
				}
				w.Create("a", "cad=2")
				w.Create("b", "cad=2")
				w.start(neverKilled)
				time.Sleep(50 * time.Second)
				w.want("a", 1, 1)
				if c.patch != "" {
					w.Patch("a", c.patch)
				}
				time.Sleep(20 * time.Second)
				if c.want != "b" {
					w.want(c.want, 1, 1)
					return
				}
				w.want("b", 1, 0) // the time that pod b waited for seats does not count toward the time that it has to start
				w.wantText(w.Events("a"), "StartTimeout")
			})
		})
	}
}

func TestPodStuckInTerminatingReleasesOnlyItsUnusedSeats(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.settings.startTimeout = time.Minute
		w.Create("a", "cad=2")
		w.Create("b", "cad")
		w.Create("c", "cad")
		w.start(neverKilled)
		w.want("a", 1, 2)
		w.Apply(lease.Checkout{Session: lease.SessionRef{ID: lease.SessionID{1}}, Items: []lease.Item{{Feature: "cad", Count: 1}},
			Booking: w.List()[0].Metadata.Annotations[bookingKey]})
		w.Patch("a", `{"metadata": {"deletionTimestamp": "`+time.Now().UTC().Format(time.RFC3339)+`"}, "spec": {"nodeName": "n1"}, "status": {"phase": "Running"}}`)
		w.want("", 1, 2)
		time.Sleep(time.Minute)
		w.want("b", 1, 1)
	})
}

func TestPodCanBeConfiguredToGetSeatsBeforeOtherSchedulingGatesAreRemoved(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.settings.startTimeout, w.settings.beforeGates = time.Minute, []string{"example.com/gpu"}
		w.Create("a", "cad", `{"spec": {"schedulingGates": [{"name": "seatkeeper.dev/seats"}, {"name": "example.com/gpu"}]}}`)
		w.Create("b", "cad", `{"spec": {"schedulingGates": [{"name": "seatkeeper.dev/seats"}, {"name": "example.com/quota"}]}}`)
		w.start(neverKilled)
		w.want("", 1, 0)
		if gates := w.List()[0].Spec.SchedulingGates; len(gates) != 1 || gates[0].(map[string]any)["name"] != "example.com/gpu" {
			t.Errorf("the remaining gates are %v", gates)
		}
		w.wantText(w.Events("b"), "WaitingForOtherGates", "example.com/quota")
		time.Sleep(2 * time.Minute)
		w.want("", 0, 0)
	})
}
