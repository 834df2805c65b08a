package rpc

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestADenialNamesTheRevokedLicense(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	pipeline := a.openPipeline(t)
	want := func(r *pb.CheckoutRequest, message string) {
		t.Helper()
		pipeline.send(checkoutCall(1, r))
		if got := pipeline.nextResponse().GetProblem(); got.GetMessage() != message || got.GetReason() != string(lease.NoFeature) {
			t.Errorf("got %v, want %q", got, message)
		}
	}
	want(&pb.CheckoutRequest{Feature: "draw"}, "no license has the feature draw")

	revocation := lease.License{ID: "lic-1", Vendor: "acme", Tenant: lease.DefaultTenant, Text: []byte("revocation"), Revoked: true, Issued: fakeDay}
	applied, err := node.Propose(t.Context(), lease.InstallLicense{License: revocation, Replace: true})
	if err != nil || applied.Reply.Refusal != nil {
		t.Fatal(err, applied.Reply.Refusal)
	}
	day := revocation.Issued.Time().UTC().Format("2006-01-02")
	revoked := "no license has the feature cad (acme revoked the license lic-1 on " + day + ", which may have included it)"
	want(&pb.CheckoutRequest{Feature: "cad"}, revoked)
	wantRefusal(t, a.post(t, "/v1/checkout", `{"feature":"cad"}`), 404, lease.NoFeature, revoked)
	want(&pb.CheckoutRequest{Feature: "cad", Tenant: "sales"}, "no license of tenant sales has the feature cad")
	otherVendor := []*pb.Item{{Feature: "cad", Count: 1, Accept: &pb.Accept{Vendors: []string{"zeta"}}}}
	want(&pb.CheckoutRequest{Items: otherVendor}, "no license has the feature cad")
}
