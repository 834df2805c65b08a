package manage

import (
	"context"
	"sync"

	"github.com/seatkeeper/seatkeeper/rpc/admission"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
)

// takeTurn waits until the caller may parse, print or evaluate a policy or a license file. A node does that for one call
// at a time, because it can take a second and a hundred times the memory of the text. The caller must call end, and may
// do so more than once. It must not wait for a commit before that.
func (s *Services) takeTurn(ctx context.Context) (end func(), err error) {
	return s.turnOf(ctx, &s.parsing, "other policies and license files")
}

func (s *Services) turnOf(ctx context.Context, turns *admission.Turns, work string) (end func(), err error) {
	tenant := auth.CallerOf(ctx).Tenant()
	ctx, cancel := context.WithTimeout(ctx, s.cfg.AdmitWait) // a client that waits longer concludes that the node is down
	defer cancel()
	if !turns.Take(ctx, tenant) {
		return nil, apierror.Overloaded("this node is busy with " + work + "; try again")
	}
	return sync.OnceFunc(func() { turns.Release(tenant) }), nil
}

// inTurn runs a function between takeTurn and its end.
func (s *Services) inTurn(ctx context.Context, work func() error) error {
	end, err := s.takeTurn(ctx)
	if err != nil {
		return err
	}
	defer end()
	return work()
}
