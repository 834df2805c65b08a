package doctor_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/doctor"
)

// addressee returns the node that must serve a call that n received. If n relays calls, that is the node named in the call's
// metadata. Otherwise, it is n.
func (n *doctorNode) addressee(ctx context.Context) *doctorNode {
	for _, other := range n.w.nodes {
		if n.relays && slices.Contains(metadata.ValueFromIncomingContext(ctx, "x-seatkeeper-node"), other.response.Id) {
			return other
		}
	}
	return n
}

func TestDoctorExaminesUnreachableNodesThroughARelayNode(t *testing.T) {
	t.Parallel()
	for _, c := range []plantedFault{
		{name: "healthy", plant: func(*doctorWorld) {}, level: doctor.LevelOK, check: "quorum", what: "all voters (3) are reachable"},
		{name: "wrong clock", plant: func(w *doctorWorld) { w.nodes[2].clockOffset = time.Hour }, level: doctor.LevelFail, check: "clock", what: "node-3", code: 1},
		{name: "only one address is blocked", plant: func(w *doctorWorld) { w.nodes[1].closed = false }, level: doctor.LevelWarn, check: "api", what: "the address of node-3"},
		{name: "listed address", plant: func(w *doctorWorld) { w.env["SEATKEEPER_ADDR"] += "," + w.nodes[2].address },
			level: doctor.LevelFail, check: "api", what: "connection refused", code: 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			code, r := newDoctorWorld(t).examine(func(w *doctorWorld) {
				w.env["SEATKEEPER_ADDR"] = w.nodes[0].address
				w.nodes[0].relays, w.nodes[1].closed, w.nodes[2].closed = true, true, true
				c.plant(w)
			})
			if code != c.code || !clitest.HasFinding(r, c.level, c.check, c.what, "") || c.level == doctor.LevelOK && r.Warnings > 0 {
				t.Errorf("exit code %d\n%s", code, r)
			}
		})
	}
}
