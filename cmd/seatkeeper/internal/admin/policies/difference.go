package policies

import (
	"strings"

	"github.com/aymanbagabas/go-udiff"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/policyinput"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/policyfile"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// drawDifference prints a unified diff of two policies. Both are written in the same layout and without comments, so
// that only changed groups and rules appear.
func drawDifference(t *cli.Table, previous *pb.Policy, applied lease.Policy) error {
	old, err := policyinput.OfMessage(previous)
	if err != nil {
		return err
	}
	applied.Tenant = old.Tenant
	before, err := policyfile.Write(old)
	if err != nil {
		return err
	}
	after, err := policyfile.Write(applied)
	if err != nil {
		return err
	}
	for line := range strings.Lines(udiff.Unified("previous policy", "new policy", string(before), string(after))) {
		t.Text("%s", cli.Printable(strings.TrimSuffix(line, "\n")))
	}
	return nil
}
