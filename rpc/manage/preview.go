package manage

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"math"
	"slices"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/changes"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// This file builds the preview that all administrative changes share. A change and its check run the same code up to the
// commit. A new check needs a method of its own, because a leader that ignored an unknown field dry_run would make the change.

// Limits of a preview.
const (
	// MaxDifferences limits the lines that say what differs.
	MaxDifferences = 200
	// MaxNamed limits the leases, waiting requests or bookings that are named for one outcome.
	MaxNamed = 100
)

// state is the replicated state at one point in the log.
type state struct {
	*lease.View
	status fsm.Status
}

func (s *Services) freeze(ctx context.Context) (st state, err error) {
	st.status, err = s.cfg.Node.Read(ctx, func(ld *lease.Ledger) { st.View = fsm.Freeze(ld) })
	return st, err
}

// maxWriters is the weight of a lock in Services.settingLocks.
const maxWriters = math.MaxInt32

// lockSettings must be held from the preview of a change to a tenant's licenses, prices or products until its commit. A change that expects a
// version excludes all others. Only the leader accepts changes, so that version is then still current at the commit.
func (s *Services) lockSettings(ctx context.Context, tenant string, expectsVersion bool) (unlock func(), err error) {
	lock, weight := s.settingLocks[byte(crc32.ChecksumIEEE([]byte(tenant)))], int64(1)
	if expectsVersion {
		weight = maxWriters
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.AdmitWait) // a client that waits longer concludes that the node is down
	defer cancel()
	if lock.Acquire(ctx, weight) != nil {
		return nil, apierror.Overloaded("this node is busy with other changes; try again")
	}
	return func() { lock.Release(weight) }, nil
}

// compare returns the preview of a change, given the statements that are true before and after it. A statement that
// occurs twice counts twice.
func compare(before, after []string) *pb.ChangePreview {
	var lines []string
	total := 0
	list := func(sign string, statements, others []string) {
		left := make(map[string]int, len(others))
		for _, text := range others {
			left[text]++
		}
		for _, text := range statements {
			if left[text]--; left[text] < 0 {
				if total++; total <= MaxDifferences {
					lines = append(lines, sign+text)
				}
			}
		}
	}
	list("- ", before, after)
	list("+ ", after, before)

	if total > MaxDifferences {
		lines = append(lines, "and "+lease.Plural(total-MaxDifferences, "more difference"))
	}
	return &pb.ChangePreview{Unchanged: total == 0, Differences: lines}
}

// differsAnyway records a difference that the statements of a preview do not show.
func differsAnyway(p *pb.ChangePreview, text string) {
	if p.Unchanged {
		p.Unchanged = false
		p.Differences = []string{text}
	}
}

// versionOf identifies stored values, which must contain no pointers.
func versionOf(stored any) string {
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%v", stored)))
}

// commit replicates a change, unless it changes nothing. It refuses the change if its subject, which the noun names, no
// longer has the expected version.
func (s *Services) commit(ctx context.Context, st state, p *pb.ChangePreview, noun, expected string, cmd lease.Command) (cluster.Applied, error) {
	if p.Unchanged { // this includes the retry of a request whose response was lost
		return cluster.Applied{Index: st.status.AppliedIndex, Term: st.status.AppliedTerm}, nil
	}
	if expected != "" && expected != p.Version {
		return cluster.Applied{}, &lease.Refusal{Reason: lease.StaleRequest, Final: true,
			Message: "nothing changed, because someone else has changed " + noun + " since your preview; preview your change again"}
	}
	return s.cfg.Replicate(changes.WithDifference(ctx, p.Differences), cmd)
}

// outcome describes one kind of pb.Impact. Its sentences follow the number of programs or bookings.
type outcome struct {
	rank            int
	name, one, many string
}

var (
	losesSeat = outcome{0, "loses_seat", "running program loses its seat at its next heartbeat", "running programs lose their seats at their next heartbeat"}
	requeued  = outcome{0, "requeued", "running program loses its seat and waits to get it back, but it does not come back if it lacks reacquire or runs with --on-lost term",
		"running programs lose their seats and wait to get them back, but those without reacquire, or with --on-lost term, do not come back"}
	mayLose   = outcome{1, "may_lose_seat", "program loses its seat or its queue entry if it uses a revoked token", "programs lose their seats or queue entries if they use a revoked token"}
	waitEnds  = outcome{2, "wait_ends", "waiting program is refused", "waiting programs are refused"}
	uncovered = outcome{3, "booking_uncovered", "booking no longer has its seats", "bookings no longer have their seats"}
	jobDenied = outcome{4, "booking_denied", "booked job will be denied by the policy", "booked jobs will be denied by the policy"}
	above     = outcome{5, "above_count", "running program keeps its seat above the licensed count; no such seat is granted until the use is below that count",
		"running programs keep their seats above the licensed count; no such seat is granted until the use is below that count"}

	outcomes = map[lease.Outcome]outcome{lease.LosesSeat: losesSeat, lease.WaitEnds: waitEnds, lease.BookingUncovered: uncovered,
		lease.BookingDenied: jobDenied, lease.AboveCount: above}
)

// impacts collects those whom a change affects.
type impacts struct {
	mayList bool
	groups  []*impact
}

type impact struct {
	outcome
	message *pb.Impact
	owners  map[owner]bool
}

// owner identifies a program or a booking.
type owner struct {
	session lease.SessionID
	booking string
}

func newImpacts(ctx context.Context) *impacts {
	token := auth.CallerOf(ctx).Token
	return &impacts{mayList: token == nil || auth.Rules[pb.Cluster_Leases_FullMethodName].Authorize(token, false) == nil}
}

func (x *impacts) add(o outcome, e *lease.Event) {
	at := slices.IndexFunc(x.groups, func(g *impact) bool { return g.rank == o.rank })
	if at < 0 {
		at = len(x.groups)
		x.groups = append(x.groups, &impact{o, &pb.Impact{Outcome: o.name}, map[owner]bool{}})
	}
	g := x.groups[at]
	g.owners[owner{e.Session, e.Booking}] = true
	g.message.Count++
	if !x.mayList || len(g.message.Named) == MaxNamed {
		return
	}

	named := &pb.Affected{Tenant: e.Tenant, Feature: e.Feature, Seats: int32(e.Count), User: e.Principal.User, Host: e.Principal.Host, Booking: e.Booking}
	if e.Booking == "" {
		named.LeaseId = uint64(e.Lease.ID)
	}
	g.message.Named = append(g.message.Named, named)
}

func (x *impacts) list() (list []*pb.Impact) {
	slices.SortFunc(x.groups, func(a, b *impact) int { return cmp.Compare(a.rank, b.rank) })
	for _, g := range x.groups {
		g.message.Text = "1 " + g.one
		if n := len(g.owners); n > 1 {
			g.message.Text = fmt.Sprint(n, " ", g.many)
		}
		list = append(list, g.message)
	}
	return list
}

// try adds those whom a command would affect to its preview. That takes a copy of the tenant's state, so a node does it for
// one call at a time. The caller must have ended its turn of takeTurn, so that no change waits for a copy.
func (s *Services) try(ctx context.Context, st state, p *pb.ChangePreview, tenant string, cmd lease.Command) error {
	if p.Unchanged || !st.HasHolders(tenant) && !st.HasWaiters(tenant) {
		return nil
	}
	endTurn, err := s.turnOf(ctx, &s.trying, "other previews")
	if err != nil {
		return err
	}
	defer endTurn()

	ld, err := fsm.CopyLedger(st.SeatsOf(tenant))
	if err != nil {
		return fmt.Errorf("failed to copy the state for a preview: %w", err)
	}
	affected := newImpacts(ctx)
	if refusal := ld.TryChange(st.status.AppliedIndex+1, tenant, cmd, func(o lease.Outcome, e *lease.Event) { affected.add(outcomes[o], e) }); refusal != nil {
		return refusal
	}
	p.Impacts = affected.list()
	return nil
}
