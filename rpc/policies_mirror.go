package rpc

import (
	"context"
	"errors"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	"github.com/seatkeeper/seatkeeper/rpc/mirrors"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// errSamePolicy aborts a policy change that would have no effect, so that no Raft log entry is written.
var errSamePolicy = errors.New("the policy is unchanged")

func (h *policyService) PolicyReserve(ctx context.Context, r *pb.PolicyReserveRequest) (*pb.PolicyReserveResponse, error) {
	tenant, err := decode.Tenant(r)
	if err != nil {
		return nil, err
	}
	if err := mirrors.CheckName(r.GetMirror()); err != nil {
		return nil, apierror.Invalid("mirror: " + err.Error())
	}
	_, stored, err := h.change(ctx, tenant, func(old lease.Policy) (lease.ApplyPolicy, error) {
		next, changed := mirrors.Reserve(old, r.GetMirror(), r.GetSeats())
		if !changed {
			return lease.ApplyPolicy{}, errSamePolicy
		}
		return lease.ApplyPolicy{Policy: next, Expected: old.Version, By: h.s.author(ctx)}, nil
	})
	if err != nil && !errors.Is(err, errSamePolicy) {
		return nil, err
	}
	return &pb.PolicyReserveResponse{Seats: mirrors.Reserved(stored, r.GetMirror())}, nil
}

// change reads the stored policy, lets the callback edit it, and applies the result. It retries if the policy was
// changed concurrently. The result includes the policy as it is stored after the change.
func (h *policyService) change(ctx context.Context, tenant string, edit func(lease.Policy) (lease.ApplyPolicy, error)) (applied cluster.Applied, stored lease.Policy, err error) {
	for {
		var view *lease.Frozen
		if _, err = h.s.cfg.Node.Read(ctx, func(b *lease.Book) { stored, view = b.Policy(tenant), fsm.Freeze(b) }); err != nil {
			return applied, stored, err
		}
		var cmd lease.ApplyPolicy
		if cmd, err = edit(stored); err != nil {
			return applied, stored, err
		}
		if refusal := view.CheckPolicySize(&cmd.Policy); refusal != nil {
			return applied, stored, refusal
		}
		if applied, err = h.s.replicate(ctx, cmd); err == nil {
			cmd.Policy.Version = applied.Reply.PolicyVersion
			return applied, cmd.Policy, nil
		}
		if r, ok := errors.AsType[*lease.Refusal](err); !ok || r.Reason != lease.StaleRequest {
			return applied, stored, err
		}
	}
}
