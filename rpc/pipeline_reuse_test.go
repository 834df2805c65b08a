package rpc

import (
	"reflect"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// A stream reuses the memory of earlier calls for its requests and responses. The test sends a series of calls twice: all on
// one stream, and each on a new stream. Both runs must produce the same commands and responses. The calls alternate between
// many and few fields. The commands are compared only at the end, so that a later call has the chance to overwrite them.
func TestPipelineMemoryReuseLeaksNothingBetweenCalls(t *testing.T) {
	session := func(digit string) (id, secret string) { return strings.Repeat(digit, 32), strings.Repeat(digit, 32) }
	a, aSecret := session("a")
	b, bSecret := session("b")
	two, idle := int32(2), uint64(5000)
	calls := func() []*pb.PipelineCall {
		return []*pb.PipelineCall{
			checkoutCall(1, &pb.CheckoutRequest{Items: []*pb.Item{{Feature: "cad", Version: "2025.0", Count: 2}, {Feature: "mesh", Count: 1}, {Feature: "solver", Count: 3}},
				User: "ann", Host: "ws1", Display: ":0", VendorDefined: "v", Project: "p", InstanceId: "i1", SessionId: a, SessionSecret: aSecret, Seq: 1, Partial: true}),
			checkoutCall(2, &pb.CheckoutRequest{Feature: "cad", SessionId: b, SessionSecret: bSecret, Seq: 1}),
			renewCall(3, b, bSecret),
			{Number: 4, Of: &pb.PipelineCall_Renew{Renew: &pb.RenewRequest{SessionId: a, SessionSecret: aSecret, IdleMs: &idle,
				Held: []*pb.LeaseRef{{Id: 77, FencingToken: 78}, {Id: 79}}}}},
			renewCall(5, b, bSecret),
			// This checkout is refused, because no seat is free.
			checkoutCall(6, &pb.CheckoutRequest{Feature: "mesh", User: "bob", SessionId: b, SessionSecret: bSecret, Seq: 2}),
			batchCall(7, renewBatchRequest(t, [2]string{a, aSecret}, [2]string{b, bSecret}, [2]string{strings.Repeat("c", 32), aSecret})),
			batchCall(8, renewBatchRequest(t, [2]string{b, bSecret})),
			checkoutCall(9, &pb.CheckoutRequest{Feature: "solver", Count: &two, Project: "q", SessionId: b, SessionSecret: bSecret, Seq: 3}),
			checkinCall(10, &pb.CheckinRequest{SessionId: a, SessionSecret: aSecret, Seq: 2, Refs: []*pb.LeaseRef{{Id: 1, FencingToken: 1}, {Id: 2, FencingToken: 2}}}),
			checkinCall(11, &pb.CheckinRequest{SessionId: a, SessionSecret: aSecret, Seq: 3, Close: true}),
			checkinCall(12, &pb.CheckinRequest{SessionId: b, SessionSecret: bSecret, Seq: 4}),
			checkoutCall(13, &pb.CheckoutRequest{Feature: strings.Repeat("n", 200)}),
			checkinCall(14, &pb.CheckinRequest{SessionId: b, SessionSecret: bSecret, Seq: 5, Close: true}),
		}
	}
	run := func(alone bool) (proposed []lease.Command, answers []*pb.PipelineAnswer) {
		s := startAPI(t, newFakeNode(t), nil)
		first := len(s.node.proposed)
		p := s.openPipeline(t)
		for _, c := range calls() {
			if alone {
				p = s.openPipeline(t)
			}
			p.send(c)
			answers = append(answers, p.nextResponse())
		}
		s.node.mu.Lock()
		defer s.node.mu.Unlock()
		return s.node.proposed[first:], answers
	}
	want, wantAnswers := run(true)
	got, gotAnswers := run(false)
	if len(want) < 12 {
		t.Errorf("%d of %d calls were proposed", len(want), len(calls()))
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("one stream proposed\n%+v\nand a stream for each call\n%+v", got, want)
	}
	for i := range wantAnswers {
		if !proto.Equal(gotAnswers[i], wantAnswers[i]) {
			t.Errorf("a shared stream returned\n%v\nand a separate stream returned\n%v", gotAnswers[i], wantAnswers[i])
		}
	}
}

// A new session's secret is sent only to the caller that opened the session. The secret must not appear in a later response
// that reuses the memory of the first response.
func TestPipelineDoesNotLeakASessionSecretIntoLaterResponses(t *testing.T) {
	p := startAPI(t, newFakeNode(t), nil).openPipeline(t)
	id, secret := strings.Repeat("a", 32), strings.Repeat("b", 32)
	p.send(checkoutCall(1, &pb.CheckoutRequest{Feature: "cad", User: "ann", SessionId: id, SessionSecret: secret, Seq: 1}))
	if a := p.nextResponse(); a.GetCheckout() == nil {
		t.Fatalf("no seat: %v", a)
	}
	for n := range uint64(20) {
		p.send(checkoutCall(10+n, &pb.CheckoutRequest{Feature: "nothing", User: "bob"}), checkoutCall(50+n, &pb.CheckoutRequest{Feature: "solver", User: "eve"}))
		for _, a := range p.responses(2) {
			if told := a.GetCheckout().GetSession().GetSecret(); n == 0 && a.Number == 50 && told == "" {
				t.Fatalf("a new session got no secret: %v", a)
			}
		}
		p.send(renewCall(100+n, id, secret))
		if a := p.nextResponse(); a.GetRenewed() == nil || a.GetRenewed().GetSession().GetSecret() != "" {
			t.Fatalf("a renewal returned %v", a)
		}
	}
}
