package rpc

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

func (a *api) mustSend(t *testing.T, path, body string, header ...string) httpResponse {
	t.Helper()
	got := a.post(t, path, body, header...)
	if got.status != http.StatusOK {
		t.Fatalf("%s %s: %d %s", path, body, got.status, got.text)
	}
	return got
}

// startJob books the only seat of mesh for ann's job, and lets bob wait for it.
func startJob(t *testing.T, checksOut bool) *api {
	a := startAPI(t, newFakeNode(t), nil)
	a.mustSend(t, "/v1/bookings", `{"id":"job","feature":"mesh","for_ms":"600000"}`)
	if checksOut {
		a.mustSend(t, "/v1/checkout", `{"items":[{"feature":"mesh"},{"feature":"solver"}],"user":"ann","host":"farm","booking":"job"}`)
	}
	a.mustSend(t, "/v1/checkout", `{"feature":"cad","user":"ann","host":"farm"}`) // not part of the job
	queueUp(t, a, "bob", "ws")
	return a
}

func TestOnlyARequeueGivesTheSeatsOfABookingToTheQueue(t *testing.T) {
	const (
		requeued = "bob holds mesh."
		kept     = "bob waits on ws."
		note     = "Booking job gives up 1 seat"
	)
	for _, c := range []struct {
		path      string
		checksOut bool
		ended     int
		bob       string
	}{
		{"/v1/requeue", true, 2, requeued},
		{"/v1/requeue", false, 0, requeued},
		{"/v1/kill", true, 2, kept},
		{"/v1/kill", false, 0, kept},
	} {
		a := startJob(t, c.checksOut)
		before := holdersAndWaiters(a)
		dry := a.mustSend(t, c.path, `{"booking":"job","dry_run":true}`)
		wantText(t, "after a dry run", holdersAndWaiters(a), before)

		for _, got := range []httpResponse{dry, a.mustSend(t, c.path, `{"booking":"job"}`)} {
			ended, _ := got.body["killed"].([]any)
			if len(ended) != c.ended || strings.Contains(got.text, note) != (c.bob == requeued && !c.checksOut) {
				t.Errorf("%+v: %s", c, got.text)
			}
		}
		if left := holdersAndWaiters(a); !strings.Contains(left, c.bob) || strings.Count(left, "ann") != 1 || !strings.Contains(left, "ann holds cad") {
			t.Errorf("%+v: %s", c, left)
		}
		if again := a.mustSend(t, c.path, `{"booking":"job"}`); dig(again.body, "preview", "unchanged") != true {
			t.Errorf("%+v: the second request changes something: %s", c, again.text)
		}
	}
}

func TestBookingSelectsOnlyAJobOfTheTenant(t *testing.T) {
	a := startJob(t, true)
	other := testLicense()
	other.ID, other.Tenant, other.Entitlements = "lic-2", "other", other.Entitlements[1:2]
	other.Entitlements[0].Serial = "s9"
	if applied, err := a.node.Propose(t.Context(), lease.InstallLicense{License: other}); err != nil || applied.Reply.Refusal != nil {
		t.Fatal(err, applied.Reply.Refusal)
	}
	for _, path := range []string{"/v1/requeue", "/v1/kill"} {
		for _, body := range []string{`{"booking":"nosuch"}`, `{"booking":"nosuch","dry_run":true}`, `{"booking":"job","tenant":"other"}`} {
			wantText(t, path+body, a.post(t, path, body).str(t, "reason"), string(lease.BookingUnknown))
		}
	}

	a.mustSend(t, "/v1/bookings", `{"id":"job","tenant":"other","feature":"solver","count":3,"for_ms":"600000"}`)
	a.node.createToken(t, access.Token{Role: access.Admin})
	operator := []string{"Authorization", "Bearer " + a.node.createToken(t, access.Token{Role: access.Operator, Tenant: "other"})}
	before := holdersAndWaiters(a)
	a.mustSend(t, "/v1/requeue", `{"booking":"job"}`, operator...)
	wantText(t, "the default tenant", holdersAndWaiters(a), before)
	a.node.ReadStale(func(ld *lease.Ledger) {
		wantText(t, "requeued seats", fmt.Sprint(ld.BookingWithID("other", "job").Lines[0].Requeued, ld.BookingWithID("default", "job").Lines[0].Requeued), "3 0")
	})
}

func TestRequeueNeedsTheRoleThatKillNeeds(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.node.createToken(t, access.Token{Role: access.Admin})
	for role, want := range map[access.Role]int{access.Client: 403, access.Scheduler: 403, access.Viewer: 403, access.Operator: 200, access.Manager: 200} {
		token := "Bearer " + a.node.createToken(t, access.Token{Role: role, Tenant: "default"})
		if got := a.post(t, "/v1/requeue", `{"user":"ann"}`, "Authorization", token); got.status != want {
			t.Errorf("%v: %d %s", role, got.status, got.text)
		}
	}
}

func TestRequeueOfAUserCancelsNoWaitAndRaisesTheAlarmOfAKill(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	id, secret, _ := a.checkout(t, "mesh", "ann")
	queueUp(t, a, "bob", "ws")
	queueUp(t, a, "ann", "farm")
	alarmed := func() bool {
		return strings.Contains(a.get(t, "/v1/status").text, "reclaimed seats were granted again")
	}

	a.mustSend(t, "/v1/requeue", `{"user":"ann"}`)
	wantText(t, "after the requeue", holdersAndWaiters(a), "bob holds mesh. ann waits on farm.")
	if !alarmed() {
		t.Error("no alarm, although ann's program may still use the seat")
	}
	heartbeat := a.mustSend(t, "/v1/renew", fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, id, secret))
	wantText(t, "reason", heartbeat.str(t, "lost", 0, "reason"), "requeued")
}

func TestRequeueThatSelectsABorrowedSeatChangesNothing(t *testing.T) {
	a := startBorrowAPI(t)
	a.mustSend(t, "/v1/borrow", borrowForAnHour)
	a.checkout(t, "cad", "ann")
	before := holdersAndWaiters(a)
	wantText(t, "dry run", previewSite{api: a, t: t}.look("/v1/requeue", `"user":"ann","dry_run":true`).affected(), "protected 0 []")
	wantRefusal(t, a.post(t, "/v1/requeue", `{"user":"ann"}`), 400, lease.Invalid, "borrowed seat", "borrow revoke")
	wantText(t, "after the refusal", holdersAndWaiters(a), before)
}
