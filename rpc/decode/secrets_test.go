package decode

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/lease/access"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestOnlyCredentialsAreHidden(t *testing.T) {
	token := access.Text([access.IDBytes]byte{1}, [access.SecretBytes]byte{2})
	lookalike := "riskc_" + strings.Repeat("model_validation_", 6)
	got := &pb.CheckoutRequest{User: token[:minCredential], Host: "skc_" + strings.Repeat("aB-9", 30), Display: "skj_" + strings.Repeat("aB_9", 30),
		Project: lookalike, Feature: "skt_solver_for_large_assemblies", SessionSecret: token}
	want := &pb.CheckoutRequest{User: "skt_(hidden)", Host: "skc_(hidden)", Display: "skj_(hidden)",
		Project: lookalike, Feature: "skt_solver_for_large_assemblies", SessionSecret: token}
	if HideCredentials(got); !proto.Equal(got, want) {
		t.Errorf("got %v\nwant %v", got, want)
	}
	upper := &pb.CheckoutRequest{User: strings.ToUpper(token)}
	if HideCredentials(upper); upper.User != "SKT_(hidden)" {
		t.Errorf("a token in upper case became %q", upper.User)
	}
	random := "x-skc_" + strings.Repeat("aB-9", 30) + ".skj_" + strings.Repeat("aB-9", 30)
	borrowed := &pb.ReturnBorrowRequest{Token: random}
	if HideCredentials(borrowed); borrowed.Token != random {
		t.Errorf("a borrow token became %q", borrowed.Token)
	}
}

func TestHidingCredentialsAllocatesNothingForCheckoutsAndHeartbeats(t *testing.T) {
	secret := strings.Repeat("5e", 32)
	for _, req := range []proto.Message{
		&pb.CheckoutRequest{Items: []*pb.Item{{Feature: "cad"}}, User: "ann", Host: strings.Repeat("desk.", 20), SessionSecret: secret},
		&pb.RenewRequest{SessionSecret: secret, Held: []*pb.LeaseRef{{Id: 1}}},
		&pb.RenewBatchRequest{SessionIds: make([]byte, 1600), Incarnations: make([]uint64, 100)},
	} {
		if n := testing.AllocsPerRun(100, func() { HideCredentials(req) }); n > 0 {
			t.Errorf("%T: %v allocations", req, n)
		}
	}
}
