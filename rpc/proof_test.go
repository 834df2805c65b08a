package rpc

import (
	"slices"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// A proof lets a client verify that its leases come from a license that the vendor signed. In this test the cluster has no
// signing key of its own yet, as is the case during an upgrade.
func TestCheckoutAndRenewalResponsesIncludeAProofOfTheLicense(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	seats, stream := pb.NewSeatsClient(a.dial(t)), a.openPipeline(t)
	_, key, _ := license.GenerateKey("acme")
	verifier, err := proof.NewVerifier([]string{key}, false)
	if err != nil {
		t.Fatal(err)
	}
	id := strings.Repeat("a", 32)
	// All checkouts use the same sequence number, so each one after the first is treated as a duplicate.
	checkout := func(nonce string) *pb.CheckoutRequest {
		return &pb.CheckoutRequest{Feature: "cad", SessionId: id, SessionSecret: "s", Seq: 1, Nonce: nonce}
	}
	renew := func(nonce string) *pb.RenewRequest {
		return &pb.RenewRequest{SessionId: id, SessionSecret: "s", Nonce: nonce}
	}
	type proved interface {
		GetLeases() []*pb.Lease
		GetProof() *pb.Proof
	}
	for i, way := range []func(nonce string) (proved, error){
		func(nonce string) (proved, error) { return seats.Checkout(t.Context(), checkout(nonce)) },
		func(nonce string) (proved, error) { return seats.Renew(t.Context(), renew(nonce)) },
		func(nonce string) (proved, error) {
			stream.send(checkoutCall(1, checkout(nonce)))
			return stream.nextResponse().GetCheckout(), nil
		},
		func(nonce string) (proved, error) {
			stream.send(&pb.PipelineCall{Of: &pb.PipelineCall_Renew{Renew: renew(nonce)}})
			return stream.nextResponse().GetRenewed(), nil
		},
	} {
		nonce := proof.NewNonce()
		got, err := way(nonce)
		if err != nil {
			t.Fatal(i, err)
		}
		text := got.GetProof().GetStatement()
		st, err := verifier.Open(proof.Proof{Statement: text}, nonce)
		if err != nil || st.Session != id || uint64(st.Leases[0].ID) != got.GetLeases()[0].Id {
			t.Fatalf("variant %d: %+v, %v", i, st, err)
		}
		public, _ := license.ParseKeyName(st.Key)
		jws, err := jose.ParseSignedCompact(text, []jose.SignatureAlgorithm{jose.EdDSA})
		if err == nil {
			_, err = jws.Verify(public)
		}
		if err != nil {
			t.Errorf("variant %d, verified by a JOSE library: %v", i, err)
		}
		if got, err := way(""); len(got.GetLeases()) != 1 || got.GetProof() != nil {
			t.Errorf("variant %d without a nonce: %v, %v", i, got, err)
		}
	}
	for _, bad := range []*pb.CheckoutRequest{
		{Nonce: "short"},
		{Nonce: strings.Repeat("n", proof.MaxNonce+1)},
		{Nonce: id, KnownLicenses: []string{"lic-1"}},
		{Nonce: id, KnownLicenses: slices.Repeat([]string{proof.Hash("")}, proof.MaxKnown+1)},
	} {
		bad.Feature = "cad"
		stream.send(checkoutCall(1, bad))
		wantProblem(t, stream.nextResponse(), lease.Invalid)
	}
}
