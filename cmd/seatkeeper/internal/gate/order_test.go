package gate

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/kubetest"
	"github.com/seatkeeper/seatkeeper/lease"
)

func (w *world) bookings() (list []lease.Booking) {
	w.Read(func(ld *lease.Ledger) { list = ld.ListBookings("", 100) })
	return list
}

func annotated(key, value string) string {
	return fmt.Sprintf(`{"metadata": {"annotations": {%q: %q}}}`, key, value)
}

func TestSeatsOfAPodAreAttributedToTheUserAndProjectInItsManifest(t *testing.T) {
	const env = `{"spec": {"serviceAccountName": "robot", "containers": [{"env": [{"name": "USER", "value": "bob"}, {"name": "LM_PROJECT", "value": "wing"}]}]}}`
	for _, c := range []struct {
		userFrom, projectFrom string
		patches               []string
		want                  lease.Principal
	}{
		{},
		{patches: []string{env}, want: lease.Principal{User: "bob", Project: "wing"}},
		{patches: []string{strings.Replace(env, "bob", "$(OWNER)", 1)}, want: lease.Principal{Project: "wing"}},
		{patches: []string{env, annotated(userKey, "ann"), annotated(projectKey, "farm")}, want: lease.Principal{User: "ann", Project: "farm"}},
		{"service-account", "namespace", []string{env, annotated(userKey, "ann")}, lease.Principal{User: "default/robot", Project: "default"}},
	} {
		withWorld(t, func(t *testing.T, w *world) {
			w.settings.userFrom, w.settings.projectFrom = c.userFrom, c.projectFrom
			w.Create("solver-7", "cad", c.patches...)
			w.start(neverKilled)
			w.want("solver-7", 1, 0)
			if got, want := w.bookings()[0].Job, (lease.Job{Identity: c.want, Label: "pod default/solver-7"}); got != want {
				t.Errorf("got %+v, want %+v", got, want)
			}
		})
	}
}

func TestThePolicyAppliesToTheUserAndProjectOfAPod(t *testing.T) {
	for name, c := range map[string]struct {
		rule lease.Rule
		want string
	}{
		"reserved for a project": {lease.Rule{Kind: lease.RuleReserve, Feature: "cad", Who: lease.Subject{Type: lease.SubjectProject, Name: "farm"}, Seats: 2}, "b c"},
		"capped for each user":   {lease.Rule{Kind: lease.RuleMax, Feature: "cad", Per: lease.SubjectUser, Seats: 1}, "a c"},
	} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				if r := w.Apply(lease.ApplyPolicy{Policy: lease.Policy{Rules: []lease.Rule{c.rule}}}); r.Refusal != nil {
					t.Fatal(r.Refusal)
				}
				w.Create("a", "cad", annotated(userKey, "ann"))
				w.Create("b", "cad", annotated(userKey, "ann"), annotated(projectKey, "farm"))
				w.Create("c", "cad", annotated(userKey, "bob"), annotated(projectKey, "farm"))
				w.start(neverKilled)
				if got := strings.Join(w.ungated(), " "); got != c.want {
					t.Errorf("admitted pods [%s], want [%s]", got, c.want)
				}
			})
		})
	}
}

func TestPodWithAnInvalidUserIsRefusedAndPodWithALongNameIsAdmitted(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		long := strings.Repeat("x", 253)
		w.Create("a", "cad", annotated(userKey, "two\nlines"))
		w.Create(long, "cad")
		w.start(neverKilled)
		w.want(long, 1, 0)
		w.wantText(w.Events("a"), "SeatsRefused", "user")
	})
}

func TestPodsOfAUserAtTheSeatLimitDoNotDelayPodsOfOtherUsers(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		capped := lease.Rule{Kind: lease.RuleMax, Feature: "cad", Who: lease.Subject{Type: lease.SubjectUser, Name: "ann"}, Seats: 1}
		if r := w.Apply(lease.ApplyPolicy{Policy: lease.Policy{Rules: []lease.Rule{capped}}}); r.Refusal != nil {
			t.Fatal(r.Refusal)
		}
		for i := range 9 {
			w.Create(fmt.Sprint("a", i), "cad", annotated(userKey, "ann"))
		}
		w.Create("b", "cad", annotated(userKey, "bob"))
		w.start(neverKilled)
		w.want("a0 b", 2, 3)
		w.wantText(w.Events("a1"), "WaitingForSeats", "seat limit")
		w.wantText(w.Events("a8"), "WaitingForSeats", "behind")
		time.Sleep(2 * requestInterval)
		if events := w.Events("a1"); strings.Count(events, "\n") != 1 {
			t.Errorf("repeated Events:\n%s", events)
		}
		w.Finish("b", "Succeeded")
		w.Patch("a2", annotated(userKey, "eve"))
		w.want("a0 a2", 2, 3)
	})
}

func TestHigherPriorityWorkloadsAreAdmittedFirst(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		for i := range 6 {
			w.Create(fmt.Sprint("low", i), "cad=2")
		}
		w.start(neverKilled)
		w.start(neverKilled)
		w.want("low0", 1, 3)
		w.Call(http.MethodPost, priorityKind.path(""), `{"metadata": {"name": "medium"}, "value": 5}`)
		w.CreateJob("medium", 2, "cad", kubetest.Suspended("cad"), `{"spec": {"template": {"spec": {"priorityClassName": "medium"}}}}`)
		w.Create("urgent", "cad=2", `{"spec": {"priority": 9}}`, annotated(userKey, "ann"))
		w.ungated()
		w.want("low0", 1, 4)
		w.Finish("low0", "Succeeded")
		w.want("urgent", 1, 3)
		w.Finish("urgent", "Succeeded")
		if w.want("", 1, 3); w.Job("medium").Spec.Suspend {
			t.Error("the Job is still suspended")
		}
		w.DeleteJob("medium")
		w.want("low1", 1, 3)
	})
}

// If two gate controllers reorder the wait queue concurrently, an older pod can end up behind a newer one.
func TestOlderPodThatFellBehindNewerPodsInTheQueueRegainsItsPosition(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		for _, name := range []string{"a", "b", "c", "d"} {
			w.Create(name, "cad=2")
		}
		w.start(neverKilled)
		w.want("a", 1, 3)
		w.Apply(lease.CancelBooking{ID: podPrefix + "prod.lease:default:" + w.List()[1].Metadata.UID})
		w.want("a", 1, 2)
		time.Sleep(requestInterval) // pod b joins the queue again, behind pods c and d
		w.Finish("a", "Succeeded")
		w.want("b", 1, 2)
		w.Finish("b", "Succeeded")
		w.want("c", 1, 1)
	})
}

func TestWorkloadThatFailedToStartStaysBehindNewerWorkloadsInTheQueue(t *testing.T) {
	for name, create := range map[string]func(*world){
		"evicted": func(w *world) {
			w.settings.startTimeout = 25 * time.Second
			w.CreateJob("a", 2, "cad")
			w.CreatePodsOf("a", "0", "1", "2") // pod 2 stands for the replacement of an evicted pod
		},
		"rejected": func(w *world) {
			w.rejects("PATCH .*/pods/a", http.StatusForbidden)
			w.Create("a", "cad=2")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				create(w)
				w.Create("b", "cad=2")
				w.Create("c", "cad=2")
				w.start(neverKilled)
				time.Sleep(requestInterval + 5*time.Second)
				w.want("b", 1, 2)
				w.reject.Store(nil)
				w.Finish("b", "Succeeded")
				w.want("c", 1, 1)
			})
		})
	}
}
