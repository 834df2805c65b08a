package rpc

import (
	"time"

	"google.golang.org/grpc/codes"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/admission"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// callKind is the kind of a call on a pipeline.
type callKind uint8

const (
	callNone callKind = iota
	callRenew
	callRenewBatch
	callCheckout
	callCheckin
)

// callMethods maps each kind of call to the equivalent unary method, for metrics and authorization.
var callMethods = [...]string{
	callNone:       pb.Seats_Pipeline_FullMethodName,
	callRenew:      pb.Seats_Renew_FullMethodName,
	callRenewBatch: pb.Seats_RenewBatch_FullMethodName,
	callCheckout:   pb.Seats_Checkout_FullMethodName,
	callCheckin:    pb.Seats_Checkin_FullMethodName,
}

// pipelineCall is one call of a pipeline.
type pipelineCall struct {
	number uint64
	what   callKind
	cmd    lease.Command
	minted string // secret of the session, if the server created one for this call
	size   int    // number of sessions in the call
	began  time.Time
	asked  *proof.Request // nil if no proof was requested

	applied *cluster.Applied
	err     error

	// These fields track the resources that the call holds while it is in flight.
	pass    admission.Pass
	attempt *admission.Attempt // nil unless the call had to wait for admission
	counted bool               // included in the connection's in-flight count
	permit  bool               // counts toward maxStreamedRenewals
	// hidesColleagues is true for the checkout of a caller that may not learn the owner of a reservation.
	hidesColleagues bool
}

// read authorizes and decodes a call. If either step fails, it sets x.err.
func (x *pipelineCall) read(p *pipeline, c *pb.PipelineCall) {
	x.number = c.GetNumber()
	x.size = 1
	x.applied = &nothingApplied
	var req any
	switch of := c.GetOf().(type) {
	case *pb.PipelineCall_Renew:
		x.what = callRenew
		req = of.Renew
	case *pb.PipelineCall_Batch:
		x.what = callRenewBatch
		req = of.Batch
	case *pb.PipelineCall_Checkout:
		x.what = callCheckout
		req = of.Checkout
	case *pb.PipelineCall_Checkin:
		x.what = callCheckin
		req = of.Checkin
	default:
		x.err = apierror.Invalid("the call is empty; set one of renew, batch, checkout and checkin")
		return
	}
	who, err := p.s.auth.Authenticate(p.ctx, callMethods[x.what], req)
	if err == nil {
		_, err = decode.Tenant(req)
	}
	if err == nil {
		err = p.s.auth.CheckSessions(who, req)
	}
	if err != nil {
		x.err = err
		return
	}
	switch r := req.(type) {
	case *pb.RenewRequest:
		x.asked, x.err = proofRequestOf(r.GetNonce(), r.GetKnownLicenses())
		if x.err == nil {
			x.cmd, x.err = renewOf(r)
		}
	case *pb.RenewBatchRequest:
		var many lease.RenewMany
		many, x.err = decode.RenewMany(r)
		x.cmd = many
		x.size = max(1, len(many.Sessions))
	case *pb.CheckinRequest:
		x.cmd, x.err = p.s.checkinOf(r)
	case *pb.CheckoutRequest:
		x.readCheckout(p, r, who)
	}
}

func (x *pipelineCall) readCheckout(p *pipeline, r *pb.CheckoutRequest, who auth.Caller) {
	if r.GetWaitMs() > 0 || r.GetQueueMs() > 0 {
		x.err = apierror.Invalid("wait_ms and queue_ms are not supported on a pipeline; call Checkout instead")
		return
	}
	x.asked, x.err = proofRequestOf(r.GetNonce(), r.GetKnownLicenses())
	if x.err != nil {
		return
	}
	decode.HideCredentials(r)
	x.hidesColleagues = who.HidesColleagues()
	var cmd lease.Checkout
	cmd, x.minted, x.err = p.s.checkoutOf(&admittedCall{Context: p.ctx, caller: who}, r)
	if x.err != nil {
		return
	}
	x.cmd = cmd
	x.pass = p.s.admission.NewPass(p.s.bucketFor(cmd.Tenant, who), wire.Asking, admission.ClientOf(r, who.IP))
}

// answer builds the response to a call and updates the metrics.
func (x *pipelineCall) answer(s *Server, a *pb.PipelineAnswer) {
	a.Number = x.number
	err := x.err
	if err == nil && x.applied.Reply.Refusal != nil {
		err = s.explain(x.cmd, x.applied.Reply.Refusal)
	}
	if x.hidesColleagues {
		err = auth.WithoutReservation(err)
	}
	method := callMethods[x.what]
	s.metrics.Of(method).Seconds.Observe(time.Since(x.began).Seconds())
	if err != nil {
		problem, elsewhere, code := s.problem(err)
		s.metrics.Failed(method, code, problem)
		a.Of = &pb.PipelineAnswer_Problem{Problem: problem}
		a.NotLeader = elsewhere
		return
	}
	s.metrics.Of(method).Done.Inc()
	switch x.what {
	case callRenew:
		s.metrics.Renewed.Inc()
		a.Of = &pb.PipelineAnswer_Renewed{Renewed: renewPB(*x.applied)}
		a.GetRenewed().Proof = s.prove(x.asked, *x.applied)
	case callRenewBatch:
		s.metrics.Renewed.Add(float64(x.size))
		a.Of = &pb.PipelineAnswer_Batch{Batch: renewBatchPB(*x.applied)}
	case callCheckout:
		a.Of = &pb.PipelineAnswer_Checkout{Checkout: checkoutPB(*x.applied, x.minted)}
		a.GetCheckout().Proof = s.prove(x.asked, *x.applied)
		if x.hidesColleagues {
			auth.HideReservations(a.GetCheckout())
		}
	case callCheckin:
		a.Of = &pb.PipelineAnswer_Checkin{Checkin: checkinPB(*x.applied)}
	}
}

// problem converts an error to the same details and code as errorStatus. As an optimization, it skips building a gRPC
// status for a plain refusal.
func (s *Server) problem(err error) (*pb.Problem, *pb.NotLeader, codes.Code) {
	if r, ok := err.(*lease.Refusal); ok {
		p, code := apierror.ProblemPB(r)
		return p, nil, code
	}
	st := s.errorStatus(err)
	_, elsewhere := apierror.Details(st)
	return apierror.ProblemOf(st), elsewhere, st.Code()
}
