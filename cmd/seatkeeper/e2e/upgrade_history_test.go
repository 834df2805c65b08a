//go:build linux

package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// releasedListings returns a node's usage records and denials, in the fields that all releases have.
func (h *historyTest) releasedListings(t *testing.T, n *dev.Node) (lines []string, err error) {
	c := h.dial(t, h.adminToken, n)
	defer c.Close()
	usage, err := c.Cluster.Usage(t.Context(), &pb.UsageRequest{})
	if err != nil {
		return nil, err
	}
	denials, err := c.History.Denials(t.Context(), &pb.DenialsRequest{})
	if err != nil {
		return nil, err
	}
	if usage.Truncated || denials.Truncated {
		return nil, fmt.Errorf("the listings are incomplete: %v, %v", usage.Coverage, denials.Coverage)
	}
	for _, x := range usage.Records {
		lines = append(lines, fmt.Sprintln(x.LeaseId, x.Feature, x.Version, x.Count, x.User, x.Host, x.SessionId, x.Start, x.End, x.Reason,
			x.Tenant, x.DurationMs, x.Project, x.Display, x.Vendor))
	}
	for _, x := range denials.Denials {
		lines = append(lines, fmt.Sprintln(x.Time, x.Feature, x.Version, x.Count, x.User, x.Host, x.Display, x.Project, x.SessionId, x.Reason,
			x.Final, x.Served, x.Tenant, x.Vendor, x.Flexnet))
	}
	return lines, nil
}

func oldHistoryFiles(n *dev.Node) []string {
	usage, _ := filepath.Glob(filepath.Join(n.Dir, "history", "*.rec"))
	denials, _ := filepath.Glob(filepath.Join(n.Dir, "history", "denials", "*.rec"))
	return append(usage, denials...)
}

// Each node takes a Raft snapshot after the usage is recorded. An upgraded node therefore cannot rebuild the usage records from
// the Raft log, and must read them from the old release's history files.
func TestUsageHistoryOfEarlierReleasesIsMigrated(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for _, commit := range []string{firstRelease, version4Release} {
		t.Run(commit[:7], func(t *testing.T) {
			t.Parallel()
			h := &historyTest{testCluster: startRelease(t, commit, withFrequentSnapshots())}
			terms := "version: 1\nshare: none\nprofile: " + formatProfile(historyProfile) + "\nexpiry: never\n"
			h.applyLicense(t, "site", "feature: cad\ncount: 4\nserial: 1\n"+terms+"\nfeature: solver\ncount: 1\nserial: 2\n"+terms)
			kept := h.hold(t, "keeper", "solver", 1)
			_, denied := h.useAllSeats(t)
			// A user who was denied now gets a seat, so reports must not count the denial as unmet demand.
			h.release(t, h.hold(t, denied[0], "cad", 1))
			recorded := h.status(t).RaftIndex
			for range config.MinSnapshotEntries {
				h.writeEntry(t)
			}
			awaitSnapshots(t, recorded, h.Nodes, func() { h.writeEntry(t) })
			before, err := h.releasedListings(t, h.leader(t))
			if err != nil || len(before) != 4+2 {
				t.Fatalf("the release lists %q, %v; want 4 records and 2 denials", before, err)
			}
			listsAsBefore := func(n *dev.Node) {
				t.Helper()
				eventually(t, "the old listings on "+n.Name, func() error {
					after, err := h.releasedListings(t, n)
					if got, want := strings.Join(after, ""), strings.Join(before, ""); err == nil && got != want {
						err = fmt.Errorf("got\n%swant\n%s", got, want)
					}
					return err
				})
			}

			_, version, _ := run(t, nil, "version")
			for i, n := range h.nodesLeaderLast(t) {
				h.upgradeNode(t, n, programUnderTest(t), strings.Fields(version)[1], currentLogVersion)
				listsAsBefore(n)
				if i == 0 && len(oldHistoryFiles(n)) == 0 {
					t.Errorf("%s deleted its old files while it could still be downgraded", n.Name)
				}
			}
			for _, n := range h.Nodes {
				eventually(t, "the deletion of the old files", func() error {
					if left := oldHistoryFiles(n); len(left) > 0 {
						return fmt.Errorf("%v", left)
					}
					return nil
				})
				listsAsBefore(n)
			}
			if v := h.status(t).LogVersion; v != currentLogVersion {
				t.Errorf("the old files were deleted at log version %d", v)
			}
			h.assertStillHeld(t, kept)
			h.defineGroups(t)
			h.recordPeriod(t, 1)
			h.checkComplete(t)
		})
	}
}
