package debuglog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// maxOpen limits the checkouts of one vendor daemon that are open at once, and also its queued requests.
	maxOpen = 200_000
	// grantDelay is how soon an OUT line follows the DEQUEUED line of a request that got its seats.
	grantDelay = 2 * second
)

type checkout = pb.DebugLogCheckout

func holderOf(c *checkout) holder { return holder{c.Feature, c.User, c.Host} }

// clone keeps a stored holder from retaining the text of its line.
func (h holder) clone() holder {
	return holder{strings.Clone(h.feature), strings.Clone(h.user), strings.Clone(h.host)}
}

// daemon pairs the lines of one vendor daemon. It works on one stretch at a time, which is a period that the files cover
// without a gap.
type daemon struct {
	VendorSummary
	r      *reader
	upload *upload // nil during the survey
	// from and end are the bounds of the current stretch. It has begun once it has had a usage line.
	from, end millis
	begun     bool
	fileStart millis
	// seen is the time after the last line that was read. next is the earliest time for the next record.
	seen, next millis
	// restarted is the first restart of the stretch, or zero.
	restarted restart

	open    map[holder][]*checkout // oldest first
	opened  int
	shared  sharedSeats
	grouped map[string]bool     // the features that a verbose log marks as shared
	queue   map[holder][]millis // when each request was queued, oldest first
	waiting int
	left    []wait // the requests that have just left the queue
	// earlier has the checkouts that began before each stretch, by its start. The survey finds them by their IN lines.
	earlier   map[millis][]*checkout
	outs, ins int
}

type wait struct {
	holder
	count        int32
	queued, left millis
}

func newDaemon(r *reader, vendor string) *daemon {
	d := &daemon{
		VendorSummary: VendorSummary{Vendor: vendor},
		r:             r,
		open:          map[holder][]*checkout{},
		shared:        newSharedSeats(),
		grouped:       map[string]bool{},
		queue:         map[holder][]millis{},
		earlier:       map[millis][]*checkout{},
	}
	if r.survey != nil && r.survey.daemons[vendor] != nil { // the first checkout of a group may lack the mark
		d.grouped = r.survey.daemons[vendor].grouped
	}
	return d
}

// begin begins the current stretch, unless it has begun.
func (d *daemon) begin() (err error) {
	if d.begun {
		return nil
	}
	d.begun = true
	if d.From.IsZero() {
		d.From = time.UnixMilli(d.from).UTC()
	}
	if survey := d.r.survey; survey != nil {
		if d.upload == nil {
			if d.upload, err = newUpload(d); err != nil {
				return err
			}
		}
		from := d.upload.start(d.from)
		if from > d.fileStart { // the file continues the last second of an earlier import
			d.r.file.next[d] = max(d.r.file.next[d], from)
		}
		if known := survey.daemons[d.Vendor]; known != nil {
			// The true start of such a checkout is unknown. A start before the stretch keeps it from counting as a new one.
			for i, c := range slices.Backward(known.earlier[d.from]) {
				c.StartMs = min(from, d.from) - 1 - millis(i)
				d.hold(c)
			}
		}
	}
	if d.restarted != (restart{}) {
		return d.restart(d.restarted)
	}
	return nil
}

// read returns the time up to which the lines have been read. An import never ends within the first second of its last file,
// because the next import would then take that file for a continuation.
func (d *daemon) read() millis { return max(d.next, d.fileStart+second) }

// slot returns a unique time for a record, at or after the given time.
func (d *daemon) slot(at millis) (millis, error) {
	at = max(at, d.next, d.upload.reached())
	d.next = at + 1
	return at, d.upload.reach(at, true)
}

// apply applies a usage line.
func (d *daemon) apply(l *line, at millis) (err error) {
	if err := d.abandonWaits(at); err != nil {
		return err
	}
	if at, err = d.slot(at); err != nil {
		return err
	}
	d.upload.countLine(at)
	h := l.clone()
	if l.grouped && len(d.grouped) < maxOpen {
		d.grouped[h.feature] = true
	}
	switch l.kind {
	case out:
		d.outs++
		d.grantWait(h, at)
		return d.checkOut(h, l.count, at)
	case in:
		d.ins++
		return d.checkIn(h, l.count, at, l.reason)
	case upgraded:
		return d.upgrade(h, l.before, l.count, at)
	case denied:
		d.upload.deny(&pb.DebugLogDenial{Feature: h.feature, User: h.user, Host: h.host, Count: l.count, TimeMs: at, Reason: l.reason})
	case queued:
		if d.waiting+len(d.left) < maxOpen {
			d.queue[h] = append(d.queue[h], at)
			d.waiting++
		}
	case dequeued:
		if since, found := d.leaveQueue(h); found {
			d.left = append(d.left, wait{h, l.count, since, at})
		}
	}
	return nil
}

func (d *daemon) hold(c *checkout) {
	d.open[holderOf(c)] = append(d.open[holderOf(c)], c)
	d.opened++
	d.share(c)
}

func (d *daemon) checkOut(h holder, count int32, at millis) error {
	if d.opened >= maxOpen {
		return d.errTooManyOpen()
	}
	c := &checkout{Feature: h.feature, User: h.user, Host: h.host, Count: count, StartMs: at}
	d.hold(c)
	d.upload.checkOut(c)
	return nil
}

// upgrade replaces a checkout with one of another size.
func (d *daemon) upgrade(h holder, before, count int32, at millis) error {
	if err := d.checkIn(h, before, at, ""); err != nil {
		return err
	}
	at, err := d.slot(at) // the rest of a larger checkout may have begun at that time
	if err != nil {
		return err
	}
	d.grantWait(h, at)
	return d.checkOut(h, count, at)
}

func (d *daemon) errTooManyOpen() error {
	return fmt.Errorf("the vendor daemon %s has more than %d checkouts open at once: check that its options file has neither NOLOG IN nor NOLOG OUT", d.Vendor, maxOpen)
}

// checkIn ends the holder's oldest checkout of that size. A program can also add seats in several steps and return them in
// other steps, so without such a checkout the seats are taken from the oldest ones.
func (d *daemon) checkIn(h holder, count int32, at millis, reason string) error {
	for count > 0 && len(d.open[h]) > 0 {
		list := d.open[h]
		i := max(slices.IndexFunc(list, func(c *checkout) bool { return c.Count == count }), 0)
		c := list[i]
		d.open[h] = slices.Delete(list, i, i+1)
		if len(d.open[h]) == 0 {
			delete(d.open, h)
		}
		d.opened--
		d.shared.leave(c)
		count -= c.Count
		d.upload.checkIn(c, at, reason)
	}
	switch {
	case count < 0:
		return d.checkOut(h, -count, at)
	case count == 0:
	case d.r.survey != nil || d.restarted != (restart{}):
		d.UnmatchedIn++
	case len(d.earlier[d.from]) >= maxOpen:
		return d.errTooManyOpen()
	default:
		d.earlier[d.from] = append(d.earlier[d.from], &checkout{Feature: h.feature, User: h.user, Host: h.host, Count: count})
	}
	return nil
}

func (d *daemon) leaveQueue(h holder) (since millis, found bool) {
	list := d.queue[h]
	if len(list) == 0 {
		return 0, false
	}
	d.queue[h] = list[1:]
	if len(list) == 1 {
		delete(d.queue, h)
	}
	d.waiting--
	return list[0], true
}

// grantWait ends the wait that a checkout fulfills, if there is one. Its DEQUEUED line can come before or after the OUT line.
func (d *daemon) grantWait(h holder, at millis) {
	w := wait{holder: h, count: 1}
	if i := slices.IndexFunc(d.left, func(w wait) bool { return w.holder == h }); i >= 0 {
		w = d.left[i]
		d.left = slices.Delete(d.left, i, i+1)
	} else {
		w.queued, _ = d.leaveQueue(h)
		if w.queued == 0 {
			return
		}
	}
	d.endWait(w, at, "")
}

// abandonWaits records the requests that left the queue some time ago and got no seats.
func (d *daemon) abandonWaits(now millis) error {
	for ; len(d.left) > 0 && d.left[0].left+grantDelay < now; d.left = d.left[1:] {
		at, err := d.slot(d.left[0].left)
		if err != nil {
			return err
		}
		d.endWait(d.left[0], at, lease.Left)
	}
	return nil
}

func (d *daemon) endWait(w wait, at millis, reason lease.Reason) {
	d.upload.deny(&pb.DebugLogDenial{Feature: w.feature, User: w.user, Host: w.host, Count: w.count, TimeMs: at, QueuedMs: w.queued, Reason: string(reason)})
}

// restart ends all checkouts and empties the queue.
func (d *daemon) restart(x restart) error {
	if d.restarted == (restart{}) {
		d.restarted = x
	}
	if !d.begun {
		return nil
	}
	if err := d.abandonWaits(x.line + 2*grantDelay); err != nil {
		return err
	}
	// An earlier import that ended before this line has left the checkouts open.
	at, err := d.slot(min(x.line, d.upload.uncoveredFrom(max(x.ended, d.next))))
	if err != nil {
		return err
	}
	for _, list := range d.open {
		for _, c := range list {
			d.upload.checkIn(c, at, daemonStopped)
			d.Interrupted++
		}
	}
	d.forget()
	return nil
}

func (d *daemon) forget() {
	clear(d.open)
	clear(d.queue)
	d.shared = newSharedSeats()
	d.opened, d.waiting = 0, 0
}

// finish ends the current stretch. The open checkouts count until its end.
func (d *daemon) finish() error {
	if d.begun {
		if err := d.abandonWaits(d.next + 2*grantDelay); err != nil {
			return err
		}
		if err := d.upload.finish(max(d.end, d.read())); err != nil {
			return err
		}
		d.To, d.Open = time.UnixMilli(d.end).UTC(), d.Open+d.opened
	}
	d.forget()
	d.begun, d.restarted = false, restart{}
	return nil
}

// adopt takes over the checkouts that an earlier import left open. That import may have seen OUT lines that these files lack.
// The result is false if the daemon has checkouts that the earlier import did not know.
func (d *daemon) adopt(open []*checkout) (same bool) {
	own, starts := d.open, map[millis]bool{}
	d.open, d.opened = map[holder][]*checkout{}, 0
	d.shared = newSharedSeats()
	// The numbers of shared seats must be known before any new one is given out.
	slices.SortStableFunc(open, func(a, b *checkout) int { return cmp.Compare(min(b.SharedSeat, 1), min(a.SharedSeat, 1)) })
	for _, c := range open {
		d.hold(c)
		starts[c.StartMs] = true
	}
	same = true
	for h, list := range own {
		lacking := seatsOf(list) - seatsOf(d.open[h])
		for _, c := range list {
			if lacking <= 0 {
				break
			}
			for starts[c.StartMs] {
				c.StartMs--
			}
			c.SharedSeat = 0
			c.Count = int32(min(int64(c.Count), lacking))
			starts[c.StartMs] = true
			lacking -= int64(c.Count)
			same = false
			d.hold(c)
		}
	}
	return same
}

func seatsOf(list []*checkout) (seats int64) {
	for _, c := range list {
		seats += int64(c.Count)
	}
	return seats
}
