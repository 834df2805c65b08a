package manage

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/names"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/changes"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// MaxKill is the maximum number of leases that one Kill revokes. A request that selects more leases is probably a
	// mistake.
	MaxKill = 10_000
	// killChunk is the number of leases per Kill command. It is well below the size limit of a log entry.
	killChunk = 1000
)

func (h *clusterService) Kill(ctx context.Context, r *pb.KillRequest) (*pb.KillResponse, error) {
	return h.kill(ctx, r, false)
}

// Requeue is a method of its own, because a leader that ignored an unknown field would revoke the leases permanently.
func (h *clusterService) Requeue(ctx context.Context, r *pb.KillRequest) (*pb.KillResponse, error) {
	return h.kill(ctx, r, true)
}

// The kill method selects leases with a linearizable read, then revokes them by ID and fencing token. Handles can be reused, but
// IDs cannot, so a lease that is granted between the two steps is never revoked by mistake. A user's queue entries
// are canceled first, because they would get the freed seats.
func (h *clusterService) kill(ctx context.Context, r *pb.KillRequest, requeue bool) (*pb.KillResponse, error) {
	sel, err := selectionOf(r)
	if err != nil {
		return nil, err
	}
	sel.requeue = requeue
	t, err := h.targetsOf(ctx, &sel, r.GetDryRun())
	if err != nil {
		return nil, err
	}
	waits := t.waits
	answer := &pb.KillResponse{CanceledWaits: uint32(len(waits))}
	if t.protected != nil && !r.GetDryRun() { // a refused request must change nothing
		return nil, t.protected
	}
	if len(t.waits) > 0 && !r.GetDryRun() {
		if answer.CanceledWaits, err = h.s.cancelWaits(ctx, sel.filter.Tenant, t.waits); err != nil {
			return nil, err
		}
		if t, err = h.targetsOf(ctx, &sel, false); err != nil { // some entries may have been served in the meantime
			return nil, err
		}
	}
	answer.BookingNote = t.bookingNote
	answer.NamesakeNote = namesakeNote("leases and waiting requests", sel.namesakes)
	answer.Preview = compareKilled(t.leases, waits)
	if t.unusedSeats > 0 {
		answer.BookingNote = new(fmt.Sprintf("Booking %s gives up %s that its job has not checked out.", sel.booking, lease.Plural(t.unusedSeats, "seat")))
		differsAnyway(answer.Preview, *answer.BookingNote)
	}
	answer.RaftIndex, answer.Term = t.read.AppliedIndex, t.read.AppliedTerm

	if r.GetDryRun() {
		answer.Killed = encode.LeaseEntries(t.leases)
		answer.Preview.Impacts = t.impacts(ctx, requeue)
		for i, d := range t.lingers {
			if d > 0 {
				answer.Killed[i].LingerMs = new(encode.Millis(d))
			}
		}
		return answer, nil
	}
	chunks := slices.Collect(slices.Chunk(t.leases, killChunk))
	if len(chunks) == 0 && t.unusedSeats > 0 {
		chunks = append(chunks, nil)
	}
	for _, chunk := range chunks {
		cmd := lease.Kill{By: auth.CallerOf(ctx).Name}
		if requeue {
			cmd.Requeue, cmd.Tenant, cmd.Booking = true, sel.filter.Tenant, sel.booking
		}
		for _, l := range chunk {
			cmd.Refs = append(cmd.Refs, l.Ref)
		}
		applied, err := h.s.cfg.Replicate(ctx, cmd)
		if err != nil {
			return nil, err
		}
		answer.RaftIndex, answer.Term = applied.Index, applied.Term
		ended := make(map[lease.Ref]bool, len(applied.Reply.Released))
		for _, e := range applied.Reply.Released {
			ended[e.Ref] = true
		}
		for _, l := range applied.Reply.Leases {
			answer.Killed = append(answer.Killed, encode.StillInUse(l))
		}
		for _, l := range chunk {
			if ended[l.Ref] { // the others had already expired or been released
				answer.Killed = append(answer.Killed, encode.LeaseEntry(l))
			}
		}
	}
	return answer, nil
}

// targets are what a selection covers at one point in the log.
type targets struct {
	read        fsm.Status
	leases      []lease.Lease
	lingers     []time.Duration // set only in a dry run
	waits       []lease.QueueEntry
	bookingNote *string
	unusedSeats int            // the seats that the selected booking gives up besides those of the leases
	protected   *lease.Refusal // why one of the leases is protected; set only in a dry run, or if the change needs several commands
}

func compareKilled(leases []lease.Lease, waits []lease.QueueEntry) *pb.ChangePreview {
	var ended []string
	for i := range leases {
		ended = append(ended, changes.LeaseStatement(&leases[i]))
	}
	for i := range waits {
		ended = append(ended, changes.WaitStatement(&waits[i]))
	}
	return compare(ended, nil)
}

func (t targets) impacts(ctx context.Context, requeue bool) []*pb.Impact {
	if t.protected != nil {
		return []*pb.Impact{{Outcome: "protected", Text: t.protected.Message}}
	}
	loss := losesSeat
	if requeue {
		loss = requeued
	}
	affected := newImpacts(ctx)
	for _, l := range t.leases {
		if l.State == lease.Active || l.State == lease.Expiring {
			affected.add(loss, &lease.Event{Lease: l.Ref, Tenant: l.Tenant, Feature: l.Feature, Count: l.Count, Session: l.Session, Principal: l.Principal})
		}
	}
	for _, w := range t.waits {
		it := w.Items[0]
		affected.add(waitEnds, &lease.Event{Tenant: w.Tenant, Feature: it.Feature, Count: it.Count, Session: w.Session, Principal: w.Principal, Booking: w.Books})
	}
	return affected.list()
}

// targetsOf returns an error if Kill cannot revoke everything that the selection covers.
func (h *clusterService) targetsOf(ctx context.Context, sel *selection, dryRun bool) (t targets, err error) {
	var whole bool
	var queueHandle, unknownBooking error
	t.read, err = h.s.cfg.Node.Read(ctx, func(ld *lease.Ledger) {
		sel.identifyUser(ld)
		t.unusedSeats, unknownBooking = sel.identifyJob(ld)
		t.leases, whole = sel.find(ld)
		t.waits = sel.queueEntries(ld)
		t.bookingNote = sel.bookingNote(ld)
		queueHandle = RejectQueueHandles(ld, sel.filter.Tenant, sel.handles...)
		t.lingers, t.protected = nil, nil
		for i := 0; (dryRun || len(t.waits) > 0 || len(t.leases) > killChunk) && t.protected == nil && i < len(t.leases); i++ {
			t.protected = ld.KillRefused(t.leases[i].ID, sel.requeue)
		}
		for i := 0; dryRun && i < len(t.leases); i++ {
			t.lingers = append(t.lingers, ld.LingerAfterKill(t.leases[i].ID))
		}
	})
	if err = cmp.Or(err, queueHandle, unknownBooking); err != nil {
		return t, err
	}
	if !whole {
		return t, apierror.Invalid(fmt.Sprintf("more than %d leases match; narrow the selection", MaxKill))
	}
	// The ledger would refuse only the chunk with this lease, after it has applied the earlier chunks.
	if i := slices.IndexFunc(t.leases, func(l lease.Lease) bool { return l.External != nil }); i >= 0 {
		l := t.leases[i]
		return t, apierror.Invalid(fmt.Sprintf("nothing was revoked: handle %d is a checkout on the third-party server %s; remove it there with that server's own lmremove or rlmremove",
			l.Handle, cmp.Or(l.External.Server, "of mirror "+l.External.Mirror)))
	}
	return t, nil
}

// RejectQueueHandles returns an error if one of the handles belongs to a queue entry, which holds no seat.
func RejectQueueHandles(ld *lease.Ledger, tenant string, handles ...lease.Handle) error {
	for _, h := range handles {
		if p, ok := ld.QueueEntryByHandle(tenant, h); ok {
			return apierror.Invalid(fmt.Sprintf("nothing was revoked: handle %d is a queue entry for %s and holds no seat; run `seatkeeper queue cancel %[1]d` to remove it from the queue",
				h, p.Items[0].Feature))
		}
	}
	return nil
}

// selection describes the leases that a Kill request targets. A lease must match all criteria that are set. A handle
// also selects all other leases that share the same seats, because shared seats become free only when all their leases
// are revoked. A lease ID selects only that lease.
type selection struct {
	ids     []lease.ID
	handles []lease.Handle
	filter  lease.Filter
	// user and namesakes are set by identifyUser.
	user      names.Name
	namesakes []string
	// booking selects the sessions, which identifyJob sets.
	booking  string
	sessions []lease.SessionID
	requeue  bool
}

// identifyJob finds the sessions of the selected booking. It returns how many unused seats the booking would give up.
func (s *selection) identifyJob(ld *lease.Ledger) (unused int, err error) {
	if s.booking == "" {
		return 0, nil
	}
	var refusal *lease.Refusal
	if s.sessions, refusal = ld.SessionsOfJob(s.filter.Tenant, s.booking); refusal != nil {
		return 0, refusal
	}
	for _, it := range ld.BookingWithID(s.filter.Tenant, s.booking).Lines {
		if s.requeue {
			unused += it.Count - it.Used - it.Requeued
		}
	}
	return unused, nil
}

func selectionOf(r *pb.KillRequest) (selection, error) {
	var s selection
	if len(r.GetLeaseIds())+len(r.GetHandles()) > decode.MaxPage {
		return s, apierror.Invalid(fmt.Sprintf("too many lease IDs and handles; at most %d are allowed", decode.MaxPage))
	}
	for _, id := range r.GetLeaseIds() {
		if id == 0 {
			return s, apierror.Invalid("lease ID must not be 0")
		}
		s.ids = append(s.ids, lease.ID(id))
	}
	for _, n := range r.GetHandles() {
		if n == 0 {
			return s, apierror.Invalid("handle must not be 0")
		}
		s.handles = append(s.handles, lease.Handle(n))
	}
	f, err := filterOf(&pb.LeasesRequest{User: r.GetUser(), Host: r.GetHost(), Feature: r.GetFeature(),
		SessionId: r.GetSessionId()})
	if err != nil {
		return s, err
	}
	s.booking = r.GetBooking()
	selects := len(s.ids)+len(s.handles) > 0 || f.User+f.Host+f.Feature != "" || !f.Session.IsZero()
	switch {
	case !selects && s.booking == "":
		return s, apierror.Invalid("no leases selected; set lease_ids, handles, user, host, session_id, feature or booking")
	case selects && s.booking != "":
		return s, apierror.Invalid("a booking cannot be combined with another selector")
	}
	if err := decode.CheckName("booking", s.booking); err != nil {
		return s, err
	}
	if f.Tenant, err = decode.Tenant(r); err != nil {
		return s, err
	}
	s.filter = f
	return s, nil
}

// find returns the selected leases. The boolean result is false if more than MaxKill leases match.
func (s selection) find(ld *lease.Ledger) (found []lease.Lease, whole bool) {
	seen := make(map[lease.ID]bool)
	whole = true
	scan := func(f lease.Filter) {
		for cursor := uint64(0); whole; {
			page, next := ld.Leases(f, cursor, decode.MaxPage)
			for _, l := range page {
				named := len(s.handles) == 0 || slices.Contains(s.handles, l.Handle)
				if named && !seen[l.ID] {
					seen[l.ID] = true
					found = append(found, l)
				}
			}
			whole = len(found) <= MaxKill
			if next == 0 {
				return
			}
			cursor = next
		}
	}
	switch f := s.filter; {
	case len(s.ids) > 0:
		for _, f.ID = range s.ids {
			scan(f)
		}
	case len(s.handles) > 0:
		for _, f.Handle = range s.handles {
			scan(f)
		}
	case s.booking != "":
		for _, f.Session = range s.sessions {
			scan(f)
		}
	default:
		scan(f)
	}
	if len(s.handles) > 0 {
		for _, l := range found {
			for _, x := range ld.Together(l.ID) {
				if !seen[x.ID] {
					seen[x.ID] = true
					found = append(found, x)
				}
			}
		}
		whole = len(found) <= MaxKill
	}
	return found, whole
}
