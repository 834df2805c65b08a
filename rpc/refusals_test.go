package rpc

import (
	"crypto/tls"
	"fmt"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
)

func TestRefusalNamesThePolicyRuleThatCausedIt(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	applyTo(t, a.node, lease.ApplyPolicy{Policy: lease.Policy{Tenant: lease.DefaultTenant,
		Rules: []lease.Rule{{Kind: lease.RuleExclude, Feature: "cad", Who: lease.Subject{Type: lease.SubjectUser, Name: "eve"}}}}})
	const want = "user eve may not use cad"
	const items = `"user":"eve","items":[{"feature":"cad"},{"feature":"mesh"}]`
	for _, got := range []string{
		a.post(t, "/v1/checkout", "{"+items+"}").str(t, "rule"),
		a.post(t, "/v1/checkout", `{"partial":true,`+items+"}").str(t, "refused", 0, "rule"),
		a.post(t, "/v1/preview", "{"+items+"}").str(t, "items", 0, "rule"),
	} {
		if got != want {
			t.Errorf("the rule is %q, want %q", got, want)
		}
	}
}

func TestRefusalForLackOfSeatsNamesItsCauseInTheDetailField(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	want := func(got httpResponse, reason lease.Reason, detail any) {
		t.Helper()
		if got.body["reason"] != string(reason) || got.body["detail"] != detail {
			t.Errorf("got %s, want %s with the detail %v", got.text, reason, detail)
		}
	}
	a.checkout(t, "mesh", "ann")
	want(a.post(t, "/v1/checkout", `{"feature":"mesh","user":"bob"}`), lease.NoSeats, nil)

	waiting := fmt.Sprintf(`{"feature":"mesh","user":"bob","queue_ms":60000,"session_id":"%032x","session_secret":"secret%026d"}`, 7, 7)
	a.post(t, "/v1/checkout", waiting)
	handle := dig(a.get(t, "/v1/queue").body, "places", 0, "handle").(float64)
	applyTo(t, a.node, lease.CancelWaiter{Handle: lease.Handle(handle)})
	want(a.post(t, "/v1/checkout", waiting), lease.NoSeats, "wait_canceled")

	mirrorPool(t, a.node)
	a.node.set(func() { a.node.ledger.Advance(lease.Time(2*time.Minute), fakeDay) })
	want(a.post(t, "/v1/checkout", `{"feature":"fem","user":"bob"}`), lease.NoSeats, "stale_mirror")
}

func TestRefusalsCausedByBorrowingOrByARestoreStateTheirCause(t *testing.T) {
	a := startBorrowAPI(t)
	want := func(got httpResponse, reason lease.Reason, detail string) {
		t.Helper()
		if got.body["reason"] != string(reason) || got.body["detail"] != detail {
			t.Errorf("got %s, want %s with the detail %s", got.text, reason, detail)
		}
	}
	session := fmt.Sprintf(`"session_id":"%032x","session_secret":"secret%026d"`, 7, 7)
	lent := a.post(t, "/v1/borrow", `{"feature":"van","user":"ann","host":"ws1","term_ms":"3600000",`+session+"}")
	ref := fmt.Sprintf(`{"id":%q,"fencing_token":%q}`, lent.str(t, "lease", "id"), lent.str(t, "lease", "fencing_token"))
	want(a.post(t, "/v1/checkin", `{"refs":[`+ref+"],"+session+"}"), lease.Fenced, "borrowed")

	applyTo(t, a.node, lease.Fence{})
	want(a.post(t, "/v1/checkout", `{"feature":"van","user":"bob"}`), lease.Overloaded, "restore_fence")
	want(a.post(t, "/v1/bookings", `{"id":"job","feature":"van","for_ms":"60000"}`), lease.Overloaded, "restore_fence")
}

func TestRefusalsOfCredentialsStateTheirCause(t *testing.T) {
	want := func(got httpResponse, detail string) {
		t.Helper()
		if sent, _ := got.body["detail"].(string); sent != detail {
			t.Errorf("got %s, want the detail %q", got.text, detail)
		}
	}
	node := newFakeNode(t)
	a := startAPI(t, node, func(c *Config) { c.TokensRequired = true })
	checkout := func(body, token string) httpResponse {
		return a.call(t, "POST", "/v1/checkout", body, "Authorization", "Bearer "+token)
	}
	want(a.get(t, "/v1/status"), "no_tokens_yet")
	admin := node.createToken(t, access.Token{Role: access.Admin})
	ann := node.createToken(t, access.Token{Role: access.Client, Tenant: lease.DefaultTenant, User: "ann", Expires: fakeDay + 1000})
	want(a.get(t, "/v1/status"), "token_missing")
	want(checkout(`{"feature":"cad","user":"bob"}`, ann), "other_user")
	want(checkout(`{"feature":"cad","tenant":"other"}`, ann), "other_tenant")

	mirrorPool(t, node)
	node.set(func() { node.ledger.Advance(lease.Time(2*time.Minute), fakeDay+2000) })
	want(checkout(`{"feature":"fem","user":"bob"}`, admin), "stale_mirror")
	want(checkout(`{"feature":"cad"}`, ann), "token_expired")

	node.set(func() {
		node.leading = false
		node.known = false
	})
	want(checkout(`{"feature":"cad"}`, access.Text([8]byte{9}, [32]byte{9})), "")
	want(startAPI(t, newFakeNode(t), newPKI(t).serve(tls.NoClientCert)).get(t, "/v1/status"), "tls_required")
}

func TestRefusalBecauseOfFullDisksStatesItsCause(t *testing.T) {
	if got := apierror.ProblemOf(apierror.StatusOf(cluster.ErrDiskFull, "", nil)); got.Reason != "overloaded" || got.GetDetail() != "disk_full" {
		t.Errorf("got %v", got)
	}
}

// Google's load balancer reuses an idle connection for 600 seconds, and requires its backend to keep the connection open for
// longer than that.
func TestIdleConnectionTimeoutIsLongerThanThatOfALoadBalancer(t *testing.T) {
	if idleTimeout <= 600*time.Second {
		t.Errorf("idle connections are closed after %v", idleTimeout)
	}
}
