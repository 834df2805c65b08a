package manage

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// readableNode is a node that supports only Read.
type readableNode struct {
	Node
	site *simulated.Site
}

func (n readableNode) Read(_ context.Context, fn func(*lease.Ledger)) (fsm.Status, error) {
	return n.site.ReadStale(fn), nil
}

func TestPolicyCheckCopiesTheLedgerOnlyForABookedJobThatItDenies(t *testing.T) {
	site := simulated.NewSite("n", time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC))
	site.Install(lease.License{ID: "l", Vendor: "acme", Tenant: lease.DefaultTenant, Entitlements: []lease.Entitlement{{Feature: "cad", Version: "1", Serial: "a", Count: 4}}})
	booking := lease.MakeBooking{Tenant: lease.DefaultTenant, ID: "job", Only: lease.Principal{User: "ann"}, Items: []lease.Item{{Feature: "cad", Count: 2}}, For: time.Hour}
	for _, cmd := range []lease.Command{booking, site.Checkout("cad", 1, lease.Principal{User: "bob", Host: "ws"})} {
		if refusal := site.Apply(cmd).Refusal; refusal != nil {
			t.Fatal(refusal)
		}
	}

	// The test holds the only turn for a copy, so a check that needs one is refused.
	s := New(Config{Node: readableNode{site: site}})
	s.trying.Take(t.Context(), "")
	for text, wantCopy := range map[string]bool{
		"exclude: [{feature: cad, user: bob}]":                            false,
		"max: [{feature: cad, user: ann, seats: 2}]":                      false,
		"max: [{feature: cad, user: ann, seats: 1}]":                      true,
		"include: [{feature: cad, user: bob}]":                            true,
		"exclude: [{feature: cad, user: ann}, {feature: cad, user: bob}]": true,
	} {
		_, err := (&policyService{s: s}).PolicyCheck(t.Context(), &pb.PolicyCheckRequest{Text: &text})
		if copies := err != nil && strings.Contains(err.Error(), "busy with other previews"); copies != wantCopy || err != nil && !copies {
			t.Errorf("%s: want a copy: %v, got the error %v", text, wantCopy, err)
		}
	}
}
