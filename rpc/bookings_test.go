package rpc

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func holdMesh(job, more string) string {
	return fmt.Sprintf(`{"id":%q,"items":[{"feature":"mesh"}],"for_ms":"3600000"%s}`, job, more)
}

func TestRequestToBookSeatsWaitsUntilAnotherJobFreesThem(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.post(t, "/v1/bookings/hold", holdMesh("killed", ""))
	if got := a.post(t, "/v1/checkout", `{"feature":"mesh","booking":"killed"}`); got.status != 200 {
		t.Fatal(got.text)
	}
	wantRefusal(t, a.post(t, "/v1/bookings/hold", holdMesh("hasty", `,"wait_ms":1`)), http.StatusConflict, lease.NoSeats)
	wantRefusal(t, a.post(t, "/v1/bookings/hold", holdMesh("next", `,"queue_ms":60000`)), http.StatusAccepted, lease.InQueue)
	if queue := a.get(t, "/v1/queue"); queue.str(t, "places", 0, "books") != "next" {
		t.Error(queue.text)
	}
	for _, c := range []struct {
		waits, cancel string
		want          int
	}{{"cancelled", "cancelled", http.StatusNotFound}, {"next", "killed?take_back=true", http.StatusOK}} {
		answered := make(chan int)
		go func() { answered <- a.post(t, "/v1/bookings/hold", holdMesh(c.waits, `,"wait_ms":60000`)).status }()
		eventually(t, "the booking waits without a concurrency slot", func() bool { return hasWaiters(a) && a.admission.InFlight() == 0 })
		a.call(t, http.MethodDelete, "/v1/bookings/"+c.cancel, "")
		if got := <-answered; got != c.want {
			t.Errorf("%s: status %d, want %d", c.waits, got, c.want)
		}
	}
}

func TestCheckoutWithinAJobIsAttributedToTheUserAndProjectOfTheJob(t *testing.T) {
	n := newFakeNode(t)
	a := startAPI(t, n, nil)
	n.createToken(t, access.Token{Role: access.Admin})
	call := func(token access.Token, method, path, body string) httpResponse {
		return a.call(t, method, path, body, "Authorization", "Bearer "+n.createToken(t, token))
	}
	scheduler := access.Token{Role: access.Scheduler}
	const booking = `{"id":"job","feature":"cad","count":3,"for_ms":"60000","label":"pod cad/a","job":{"user":"ann","host":"node-1","project":"wing"}}`
	if got := call(scheduler, http.MethodPost, "/v1/bookings", booking); got.str(t, "booking", "label") != "pod cad/a" {
		t.Fatal(got.text)
	}
	for i, c := range []struct{ scope, request, user, project string }{
		{"", `"user":"root"`, "ann", "wing"},
		{"", `"user":"root","project":"tail"`, "ann", "tail"},
		{"bob", `"user":"bob"`, "bob", "wing"},
	} {
		host := fmt.Sprint("pod-", i)
		call(access.Token{Role: access.Client, User: c.scope}, http.MethodPost, "/v1/checkout", fmt.Sprintf(`{"feature":"cad","booking":"job","host":%q,%s}`, host, c.request))
		got := call(access.Token{Role: access.Viewer}, http.MethodGet, "/v1/leases?host="+host, "")
		if got.str(t, "leases", 0, "user") != c.user || got.str(t, "leases", 0, "project") != c.project {
			t.Errorf("%s: want user %s and project %s, got %s", c.request, c.user, c.project, got.text)
		}
	}
	wantRefusal(t, call(scheduler, http.MethodPost, "/v1/checkout", `{"feature":"cad"}`), http.StatusForbidden, lease.Forbidden)
	wantRefusal(t, call(scheduler, http.MethodGet, "/v1/leases", ""), http.StatusForbidden, lease.Forbidden)
	wantRefusal(t, call(scheduler, http.MethodPost, "/v1/bookings/free", `{"item":{"feature":"cad"},"jobs":[{"ip":"node-1"}]}`), http.StatusBadRequest, lease.Invalid)
}

// A job of the user ann books seats for ann only. A checkout of those seats by the user bob must be refused.
func TestSeatsBookedForOneUserCannotBeCheckedOutByAnotherUser(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.post(t, "/v1/bookings", `{"id":"job","feature":"cad","for_ms":"60000","user":"ann","job":{"user":"ann"}}`)
	wantRefusal(t, a.post(t, "/v1/checkout", `{"feature":"cad","booking":"job","user":"bob"}`), http.StatusForbidden, lease.Forbidden)
}

func TestSignedCheckoutResponseNamesTheRequestingUserInsteadOfTheJobOwner(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.post(t, "/v1/bookings", `{"id":"job","feature":"cad","for_ms":"60000","job":{"user":"ann"}}`)
	nonce := proof.NewNonce()
	got, err := pb.NewSeatsClient(a.dial(t)).Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", Booking: "job", User: "app", Nonce: nonce})
	if err != nil {
		t.Fatal(err)
	}
	_, key, _ := license.GenerateKey("acme")
	verifier, err := proof.NewVerifier([]string{key}, false)
	if err != nil {
		t.Fatal(err)
	}
	statement, err := verifier.Open(proof.Proof{Statement: got.GetProof().GetStatement()}, nonce)
	if err != nil {
		t.Fatal(err)
	}
	if statement.User != "app" {
		t.Errorf("the proof names %q, want app", statement.User)
	}
}

func TestJobUsesThePermissionsOfItsOwnerOnlyForFeaturesThatItBooked(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	onlyAnn := lease.Rule{Kind: lease.RuleInclude, Feature: "mesh", Who: lease.Subject{Type: lease.SubjectUser, Name: "ann"}}
	applyTo(t, a.node, lease.ApplyPolicy{Policy: lease.Policy{Tenant: lease.DefaultTenant, Rules: []lease.Rule{onlyAnn}}})
	a.post(t, "/v1/bookings", `{"id":"job","feature":"cad","for_ms":"60000","job":{"user":"ann"}}`)
	got := a.post(t, "/v1/checkout", `{"items":[{"feature":"cad"},{"feature":"mesh"}],"booking":"job","user":"bob"}`)
	wantRefusal(t, got, http.StatusForbidden, lease.NotIncluded)
}

func TestSeatThatAJobUsesOnAThirdPartyLicenseServerIsNotCountedTwice(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	claim := applyTo(t, a.node, lease.ClaimMirror{Tenant: lease.DefaultTenant, Name: "old", Process: "a", StaleAfter: time.Minute}).Claim
	report := func(revision uint64, begun ...lease.ExternalCheckout) {
		pool := lease.ExternalChange{ExternalKey: lease.ExternalKey{Vendor: "acme", Feature: "fem"}, ExternalFacts: lease.ExternalFacts{Total: 2}, Begun: begun}
		applyTo(t, a.node, lease.UpdateMirror{Tenant: lease.DefaultTenant, Name: "old", Claim: claim, Revision: revision, Complete: true, Pools: []lease.ExternalChange{pool}})
	}
	granted := func(path, body string) {
		t.Helper()
		if got := a.post(t, path, body); got.status != http.StatusOK {
			t.Fatal(got.text)
		}
	}
	report(0)
	granted("/v1/bookings", `{"id":"job","feature":"fem","for_ms":"60000","job":{"user":"ann"}}`)
	granted("/v1/checkout", `{"feature":"fem","booking":"job","user":"app","host":"pod"}`)
	report(1, lease.ExternalCheckout{ID: 1, User: "app", Host: "pod", Count: 1})
	granted("/v1/bookings", `{"id":"next","feature":"fem","for_ms":"60000"}`)
}

func TestWaitingBookingLearnsThatItsLicenseWasRemoved(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.checkout(t, "mesh", "ann")
	answered := make(chan httpResponse)
	go func() { answered <- a.post(t, "/v1/bookings/hold", holdMesh("job", `,"wait_ms":60000`)) }()
	eventually(t, "the booking waits", func() bool { return hasWaiters(a) })
	applyTo(t, a.node, lease.RemoveLicense{Tenant: lease.DefaultTenant, ID: "lic-1", Vendor: "acme"})
	wantRefusal(t, <-answered, http.StatusNotFound, lease.NoFeature, "mesh")
}
