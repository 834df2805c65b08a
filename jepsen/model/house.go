package model

import (
	"fmt"
	"maps"
	"slices"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// Problem is a result that differs from the model's prediction.
type Problem struct {
	Index   uint64 // raft index of the entry
	Command int    // index of the command in the entry, or -1 for the entry itself
	Kind    string
	Text    string
}

func (p Problem) String() string {
	if p.Command < 0 {
		return fmt.Sprintf("entry %d: %s", p.Index, p.Text)
	}
	return fmt.Sprintf("entry %d, command %d (%s): %s", p.Index, p.Command, p.Kind, p.Text)
}

// Constants that the service documents.
const (
	second = int64(1e9)
	// standardLife and standardGrace are the default TTL and grace period. The server remembers an idle session for at
	// least the default TTL plus the default grace period.
	standardLife, standardGrace = 120 * second, 120 * second
	// The date used for license validity follows the leader's wall clock. maxWallLeadMS is how far that clock may jump
	// ahead of cluster time before the date stops following it.
	maxWallLeadMS = 5 * 60 * 1000
	// restoreTokenGap is how much a restore increases the fencing tokens.
	restoreTokenGap = 1 << 32
	// maxSeatsPerItem limits the seats of one item, and maxItems limits the items of one checkout.
	maxSeatsPerItem, maxItems = 1_000_000, 64
)

// House is the model's state of the whole service. A House is not safe for concurrent use.
type House struct {
	Now      int64 // cluster time, ns
	Calendar int64 // date used for license validity, Unix ms

	lastIndex, lastTerm   uint64
	lastHash              string
	epochIndex, epochTerm uint64

	licenses []*history.LicenseFile
	pools    []*pool
	sessions map[string]*session
	leases   map[uint64]*lease
	seenIDs  map[uint64]bool

	forgottenUntil int64               // the end of the fences after a recovery
	closedUntil    int64               // no checkouts are allowed before this time, because of a restore
	fences         map[featureOf]int64 // for each feature, when checkouts are allowed again after a restore
	minToken       uint64              // every new fencing token is higher than minToken
	topToken       uint64
	tokensRaised   bool // fencing tokens may be higher than the log index
	dated          bool // some entitlement has a start or expiry date

	past []*history.Entry // all entries so far, to rebuild the state of a backup

	problems []Problem
	at       uint64
	command  int
	kind     string
	ended    map[uint64]string // release reasons of the leases that ended in the current entry
}

// New returns the model's state before the first log entry.
func New() *House {
	return &House{sessions: map[string]*session{}, leases: map[uint64]*lease{}, seenIDs: map[uint64]bool{}}
}

func (h *House) mismatch(format string, args ...any) {
	h.problems = append(h.problems, Problem{h.at, h.command, h.kind, fmt.Sprintf(format, args...)})
}

// Apply executes one log entry in the model and returns every difference from the results that the node logged.
func (h *House) Apply(e *history.Entry) []Problem {
	h.problems, h.at, h.command, h.kind = nil, e.Index, -1, ""
	h.ended = map[uint64]string{}
	if e.Index <= h.lastIndex || e.Term < h.lastTerm {
		h.mismatch("the entry is out of order after entry %d of term %d", h.lastIndex, h.lastTerm)
	}
	switch {
	case e.Recovered:
		h.recovered(e)
	case e.Lead != nil:
		h.epochIndex, h.epochTerm = e.Index, e.Term
		h.clock(e, h.Now)
		if e.Stale {
			h.mismatch("the first entry of an epoch is marked as stale")
		}
	case e.Epoch != h.epochIndex || e.Term != h.epochTerm:
		h.deposed(e)
	default:
		h.current(e)
	}
	h.lastIndex, h.lastTerm, h.lastHash = e.Index, e.Term, e.Hash
	h.past = append(h.past, e)
	return h.problems
}

// deposed checks that a log entry from a deposed leader changed nothing.
func (h *House) deposed(e *history.Entry) {
	if !e.Stale {
		h.mismatch("the entry was applied although it is from epoch %d, term %d and the cluster is in epoch %d, term %d", e.Epoch, e.Term, h.epochIndex, h.epochTerm)
		h.applyEntry(e)
		return
	}
	if e.NowNS != h.Now {
		h.mismatch("a stale entry moved cluster time from %d to %d", h.Now, e.NowNS)
		h.Now = e.NowNS
	}
	if h.lastHash != "" && e.Hash != h.lastHash {
		h.mismatch("a stale entry changed the state hash")
	}
}

func (h *House) current(e *history.Entry) {
	if e.Stale {
		h.mismatch("the entry was rejected as stale although it is from the current epoch %d and term %d", h.epochIndex, h.epochTerm)
		return
	}
	h.applyEntry(e)
}

func (h *House) applyEntry(e *history.Entry) {
	want := max(h.Now, e.StampNS)
	if e.StampNS == 0 {
		want = max(h.Now, e.NowNS) // the log dump does not include the timestamp
	}
	h.clock(e, want)
	for i := range e.Commands {
		h.command, h.kind = i, e.Commands[i].Kind
		h.applyCommand(&e.Commands[i])
	}
	h.command, h.kind = -1, ""
	if e.HasEnded {
		h.checkEnded(e.Ended)
	}
}

// clock validates the cluster time and the license validity date that a log entry reports, and copies both into the
// model.
func (h *House) clock(e *history.Entry, want int64) {
	switch {
	case e.NowNS < h.Now:
		h.mismatch("cluster time went back from %d to %d", h.Now, e.NowNS)
	case e.NowNS != want:
		h.mismatch("cluster time is %d, want %d", e.NowNS, want)
	}
	passed := e.NowNS - h.Now
	h.Now = e.NowNS
	date := e.CalendarMS
	switch {
	case date == 0: // not reported, so follow the proposer's wall clock if it is plausible
		date = h.Calendar
		if e.WallMS > date && (date == 0 || e.WallMS <= date+passed/1e6+maxWallLeadMS) {
			date = e.WallMS
		}
	case date < h.Calendar:
		h.mismatch("the license calendar went back from %d to %d", h.Calendar, date)
	}
	if date != h.Calendar {
		if h.Calendar = date; h.dated {
			h.recount()
		}
	}
}

func (h *House) checkEnded(told []history.AuditEnded) {
	for _, x := range told {
		if why, ok := h.ended[x.ID]; !ok {
			h.mismatch("lease %d ended (%s), but should not have", x.ID, x.Reason)
			h.drop(x.ID, x.Reason)
		} else if why != x.Reason {
			h.mismatch("lease %d has the release reason %s, want %s", x.ID, x.Reason, why)
		}
	}
	if len(told) < len(h.ended) {
		for _, id := range slices.Sorted(maps.Keys(h.ended)) {
			if !slices.ContainsFunc(told, func(x history.AuditEnded) bool { return x.ID == id }) {
				h.mismatch("lease %d should have ended (%s)", id, h.ended[id])
			}
		}
	}
}

func (h *House) applyCommand(c *history.Command) {
	switch c.Kind {
	case history.KindCheckout:
		if len(c.Replaces) > 0 {
			h.checkoutAfterCrash(c)
		} else {
			h.checkout(c)
		}
	case history.KindRenew:
		h.renew(c)
	case history.KindRenewMany:
		h.renewMany(c)
	case history.KindCheckin:
		h.checkin(c)
	case history.KindExpire:
		h.expire(c)
	case history.KindExpireSession:
		h.expireSession(c)
	case history.KindKill:
		h.kill(c, "removed_by_admin")
	case history.KindRequeue:
		h.kill(c, requeued)
	case history.KindInstall:
		h.install(c)
	case history.KindRemove:
		h.remove(c)
	case history.KindFence:
		h.fence(c)
	case history.KindTick, history.KindConfirmDate:
		h.expectReason(c, "")
		if c.DateMS > h.Calendar || c.Kind == history.KindConfirmDate {
			h.Calendar = c.DateMS
			h.recount()
		}
	case history.KindRaise, history.KindClusterKey, history.KindDisputeDate:
		h.expectReason(c, "")
	case history.KindRestorePart: // has no effect until the restore command
	case history.KindRestore:
		h.restore(c)
	default:
		h.mismatch("unknown kind of command")
	}
}

// expectReason compares the command's reason code with the expected one ("" means success). The result is true if the
// command succeeded in both the server and the model.
func (h *House) expectReason(c *history.Command, want string) bool {
	if c.Result.Reason != want {
		h.mismatch("the result is %s, want %s", word(c.Result.Reason), word(want))
	}
	return c.Result.Reason == "" && want == ""
}

func word(reason string) string {
	if reason == "" {
		return "done"
	}
	return reason
}

// Ended returns the leases that ended in the last entry, with their reasons, sorted by ID.
func (h *House) Ended() (list []history.AuditEnded) {
	for _, id := range slices.Sorted(maps.Keys(h.ended)) {
		list = append(list, history.AuditEnded{ID: id, Reason: h.ended[id]})
	}
	return list
}
