package manage

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Mirror processes of earlier releases call PolicyReserve. While a cluster still has nodes of such a release, their
// reservations must be stored as hidden rules in the policy, because those nodes have no external pools.

var (
	// errNoHiddenRules means that the cluster's log version has external pools.
	errNoHiddenRules = errors.New("the cluster has no hidden rules")
	// errSamePolicy aborts a policy change that would have no effect, so that no Raft log entry is written.
	errSamePolicy = errors.New("the policy is unchanged")
)

func (h *policyService) PolicyReserve(ctx context.Context, r *pb.PolicyReserveRequest) (*pb.PolicyReserveResponse, error) {
	tenant, err := mirrorOf(r, r.GetMirror())
	if err != nil {
		return nil, err
	}
	_, stored, err := h.editHiddenRules(ctx, tenant, func(old lease.Policy) (lease.ApplyPolicy, error) {
		next, changed := withReserved(old, r.GetMirror(), r.GetSeats())
		if !changed {
			return lease.ApplyPolicy{}, errSamePolicy
		}
		return lease.ApplyPolicy{Policy: next, Expected: old.Version, By: h.s.author(ctx)}, nil
	})
	switch {
	case errors.Is(err, errNoHiddenRules):
		return h.reserveExternal(ctx, tenant, r)
	case err != nil && !errors.Is(err, errSamePolicy):
		return nil, err
	}
	return &pb.PolicyReserveResponse{Seats: hiddenReservations(stored, r.GetMirror())}, nil
}

// reserveExternal stores the reservations as external pools. It proposes only the ones that change.
func (h *policyService) reserveExternal(ctx context.Context, tenant string, r *pb.PolicyReserveRequest) (*pb.PolicyReserveResponse, error) {
	var seats map[string]int32
	var refusal *lease.Refusal
	if _, err := h.s.cfg.Node.Read(ctx, func(ld *lease.Ledger) { seats, refusal = ld.LegacyReservations(tenant, r.GetMirror()) }); err != nil {
		return nil, err
	}
	if refusal != nil {
		return nil, refusal
	}
	cmd := lease.ReserveForMirror{Tenant: tenant, Name: r.GetMirror(), By: auth.CallerOf(ctx).Name}
	for _, feature := range slices.Sorted(maps.Keys(r.GetSeats())) {
		if n := r.GetSeats()[feature]; n != seats[feature] {
			cmd.Seats = append(cmd.Seats, lease.ReservedSeats{Feature: feature, Count: int(n)})
			seats[feature] = n
		}
	}
	if refusal := cmd.Check(); refusal != nil {
		return nil, refusal
	}
	if len(cmd.Seats) > 0 {
		if _, err := h.s.cfg.Replicate(ctx, cmd); err != nil {
			return nil, err
		}
	}
	maps.DeleteFunc(seats, func(_ string, n int32) bool { return n == 0 })
	return &pb.PolicyReserveResponse{Seats: seats}, nil
}

// editHiddenRules reads the stored policy, lets the callback edit it, and applies the result. It retries if the policy
// was changed concurrently. The result includes the policy as it is stored after the change.
func (h *policyService) editHiddenRules(ctx context.Context, tenant string, edit func(lease.Policy) (lease.ApplyPolicy, error)) (applied cluster.Applied, stored lease.Policy, err error) {
	for {
		var status fsm.Status
		if status, err = h.s.cfg.Node.Read(ctx, func(ld *lease.Ledger) { stored = ld.Policy(tenant) }); err != nil {
			return applied, stored, err
		}
		if status.LogVersion >= lease.ExternalPoolsVersion {
			return applied, stored, errNoHiddenRules
		}
		var cmd lease.ApplyPolicy
		if cmd, err = edit(stored); err != nil {
			return applied, stored, err
		}
		if applied, err = h.s.cfg.Replicate(ctx, cmd); err == nil {
			cmd.Policy.Version = applied.Reply.PolicyVersion
			return applied, cmd.Policy, nil
		}
		if r, ok := errors.AsType[*lease.Refusal](err); !ok || r.Reason != lease.StaleRequest {
			return applied, stored, err
		}
	}
}

// keepHiddenRules rewrites an administrator's command so that it preserves the hidden rules.
func keepHiddenRules(stored lease.Policy, cmd lease.ApplyPolicy) (lease.ApplyPolicy, error) {
	site, reservations, _ := lease.SplitHiddenRules(stored)
	if cmd.Expected != lease.AnyVersion && cmd.Expected != site.Version {
		return cmd, &lease.Refusal{Reason: lease.StaleRequest, Final: true, Message: fmt.Sprintf(
			"nothing was applied: the policy of tenant %s now has version %d, not %d; review it with `seatkeeper policy show` and apply again",
			site.Tenant, site.Version, cmd.Expected)}
	}
	cmd.Expected = stored.Version
	cmd.Policy.Version = site.Version
	switch {
	case reflect.DeepEqual(cmd.Policy, site):
		cmd.Policy = stored
	case len(reservations) > 0:
		cmd.Policy.Version = stored.Version + 1
		cmd.Policy = lease.JoinHiddenRules(cmd.Policy, reservations)
	}
	return cmd, nil
}

// hiddenReservations returns the number of seats that a mirror has reserved for each feature.
func hiddenReservations(stored lease.Policy, mirror string) map[string]int32 {
	seats := map[string]int32{}
	_, reservations, _ := lease.SplitHiddenRules(stored)
	for _, r := range reservations {
		if r.Who.Name == lease.MirrorProjectPrefix+mirror {
			seats[r.Feature] = int32(r.Seats)
		}
	}
	return seats
}

// withReserved returns a copy of the policy in which a mirror's reservations are set to the given seat counts. A count
// of 0 removes a reservation.
func withReserved(stored lease.Policy, mirror string, seats map[string]int32) (next lease.Policy, changed bool) {
	before := hiddenReservations(stored, mirror)
	after := maps.Clone(before)
	maps.Copy(after, seats)
	maps.DeleteFunc(after, func(_ string, n int32) bool { return n == 0 })
	who := lease.Subject{Type: lease.SubjectProject, Name: lease.MirrorProjectPrefix + mirror}
	site, reservations, _ := lease.SplitHiddenRules(stored)
	reservations = slices.DeleteFunc(reservations, func(r lease.Rule) bool { return r.Who == who })
	for _, feature := range slices.Sorted(maps.Keys(after)) {
		reservations = append(reservations, lease.Rule{Kind: lease.RuleReserve, Feature: feature, Who: who, Seats: int(after[feature])})
	}
	return lease.JoinHiddenRules(site, reservations), !maps.Equal(before, after)
}
