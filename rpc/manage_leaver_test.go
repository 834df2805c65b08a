package rpc

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

func TestRevokingASignedInUserSaysWhatThatDoesNotEnd(t *testing.T) {
	a, _, _ := startAPIWithVendorKey(t, true)
	admin := []string{"Authorization", "Bearer " + a.node.createToken(t, access.Token{Role: access.Admin})}
	a.node.createToken(t, access.Token{Role: access.Client, Tenant: "default", User: "ann", Description: access.SignInDescription})
	if got := a.post(t, "/v1/tokens/revoke", `{"user":"ann"}`, admin...); !strings.Contains(got.str(t, "sign_in_note"), "identity provider") {
		t.Errorf("got %s", got.text)
	}
}

// queueUp adds a queue entry whose program never returns.
func queueUp(t *testing.T, a *api, user, host string) {
	t.Helper()
	body := fmt.Sprintf(`{"feature":"mesh","user":%q,"host":%q,"queue_ms":600000}`, user, host)
	wantRefusal(t, a.post(t, "/v1/checkout", body), http.StatusAccepted, lease.InQueue)
}

// holdersAndWaiters describes all leases and then all queue entries.
func holdersAndWaiters(a *api) (text string) {
	a.node.ReadStale(func(ld *lease.Ledger) {
		leases, _ := ld.Leases(lease.Filter{}, 0, 100)
		for _, l := range leases {
			text += fmt.Sprintf("%s holds %s. ", l.Principal.User, l.Feature)
		}
		for _, p := range ld.Queue("", "", 100) {
			text += fmt.Sprintf("%s waits on %s. ", p.Principal.User, p.Principal.Host)
		}
	})
	return strings.TrimSpace(text)
}

// commitOnlyTogether blocks the commands of type C until n of them wait at once.
func commitOnlyTogether[C lease.Command](t *testing.T, node *fakeNode, n int) {
	released := make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	t.Cleanup(release)
	node.set(func() {
		node.delay = func(cmd lease.Command) <-chan struct{} {
			if _, ok := cmd.(C); !ok {
				return nil
			}
			if n--; n == 0 {
				release()
			}
			return released
		}
	})
}

func TestKillingAUserGivesTheSeatToTheNextPerson(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.checkout(t, "mesh", "ann")
	for range 99 {
		queueUp(t, a, "ann", "farm")
	}
	wantRefusal(t, a.post(t, "/v1/bookings/hold", holdMesh("waits", `,"user":"ann","queue_ms":60000`)), http.StatusAccepted, lease.InQueue)
	queueUp(t, a, "bob", "ws")
	for id, user := range map[string]string{"job-7": "ann", "job-8": "bob"} {
		a.post(t, "/v1/bookings", fmt.Sprintf(`{"id":%q,"feature":"cad","for_ms":"60000","user":%q}`, id, user))
	}
	commitOnlyTogether[lease.CancelWaiter](t, a.node, 100)

	for _, dryRun := range []bool{true, false} {
		got := a.post(t, "/v1/kill", fmt.Sprintf(`{"user":"ann","dry_run":%t}`, dryRun))
		if got.body["canceled_waits"] != 100.0 || !strings.Contains(got.text, "job-7") || strings.Contains(got.text, "job-8") {
			t.Errorf("dry run %t: %s", dryRun, got.text)
		}
	}
	if got := holdersAndWaiters(a); got != "bob holds mesh." {
		t.Errorf("%.60s", got)
	}
}

func TestKillingAUserRevokesASeatThatIsOfferedInTheMeantime(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	id, secret, _ := a.checkout(t, "mesh", "eve")
	queueUp(t, a, "ann", "farm")
	queueUp(t, a, "bob", "ws")
	arrived, release := delayFirst[lease.CancelWaiter](&managedSite{t: t, leader: a})
	killed := make(chan httpResponse, 1)
	go func() { killed <- a.post(t, "/v1/kill", `{"user":"ann"}`) }()
	select {
	case <-arrived:
	case got := <-killed:
		t.Fatal("no queue entry was canceled:", got.text)
	}
	a.post(t, "/v1/checkin", fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, id, secret))
	release()

	if got := <-killed; got.status != http.StatusOK || holdersAndWaiters(a) != "bob holds mesh." {
		t.Error(got.text, holdersAndWaiters(a))
	}
}

func TestKillCancelsOnlyTheQueueEntriesThatItSelectsByUser(t *testing.T) {
	const untouched = "eve holds mesh. ann waits on ws1. ann waits on ws2."
	for body, want := range map[string]string{
		`{"user":"ann","host":"ws1"}`:                                    "eve holds mesh. ann waits on ws2.",
		`{"user":"ann","feature":"mesh"}`:                                "eve holds mesh.",
		`{"user":"ann","feature":"cad"}`:                                 untouched,
		`{"user":"ann","tenant":"other"}`:                                untouched,
		`{"user":"ann","session_id":"0123456789abcdef0123456789abcdef"}`: untouched,
		`{"user":"ann","lease_ids":[1]}`:                                 untouched,
		`{"user":"ann","dry_run":true}`:                                  untouched,
		`{"host":"ws1"}`:                                                 untouched,
	} {
		a := startAPI(t, newFakeNode(t), nil)
		a.post(t, "/v1/checkout", `{"feature":"mesh","user":"eve","host":"other"}`)
		queueUp(t, a, "ann", "ws1")
		queueUp(t, a, "ann", "ws2")
		if got := a.post(t, "/v1/kill", body); got.status != http.StatusOK || holdersAndWaiters(a) != want {
			t.Errorf("%s: status %d, %s", body, got.status, holdersAndWaiters(a))
		}
	}
}

func TestKillThatThePolicyRefusesCancelsNoQueueEntry(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	if got := a.call(t, "PUT", "/v1/policy", `{"policy":{"rules":[{"kind":"min_kill","feature":"mesh","time_ms":600000}]}}`); got.status != http.StatusOK {
		t.Fatal(got.text)
	}
	a.checkout(t, "mesh", "ann")
	queueUp(t, a, "ann", "farm")
	got := a.post(t, "/v1/kill", `{"user":"ann"}`)
	if left := holdersAndWaiters(a); !strings.Contains(got.text, string(lease.TooSoon)) || left != "ann holds mesh. ann waits on farm." {
		t.Error(got.text, left)
	}
}
