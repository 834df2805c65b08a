package records

import (
	"bufio"
	"cmp"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/flexnet"
)

// debugStampEvery is the maximum number of seconds between TIMESTAMP lines. Other lines contain only the time of
// day, not the date.
const debugStampEvery = 6 * 3600

const debugDay = 24 * 3600

// debugText formats the lines of FlexNet's debug log. The timestamps are in local time and never go backward. When
// daylight saving time ends, the timestamps stay the same for an hour, because a log parser would take an earlier time
// to mean the next day.
type debugText struct {
	zone         *time.Location
	clock, stamp int64 // as in debugPlace
	started      bool
	buf          []byte
}

func newDebugText(zone *time.Location, p debugPlace) *debugText {
	return &debugText{zone: zone, clock: p.Clock, stamp: p.Stamp}
}

// advance moves the clock to the given date and writes any TIMESTAMP lines that
// are due.
func (t *debugText) advance(date lease.Date, mayStart bool) {
	at := date.Time().In(t.zone)
	_, offset := at.Zone()
	now := max(at.Unix()+int64(offset), t.clock)
	if midnight := now - now%debugDay; t.clock != 0 && t.clock < midnight && t.stamp < midnight {
		t.clock = midnight
		t.writeStamp()
	}
	t.clock = now
	if mayStart && !t.started || now-t.stamp >= debugStampEvery {
		t.started = t.started || mayStart
		t.writeStamp()
	}
}

func (t *debugText) writeStamp() {
	t.stamp = t.clock
	t.line("lmgrd", "TIMESTAMP "+time.Unix(t.clock, 0).UTC().Format("1/2/2006"))
}

func (t *debugText) line(daemon, text string) {
	s := t.clock % debugDay
	t.buf = fmt.Appendf(t.buf, "%d:%02d:%02d (%s) %s\n", s/3600, s/60%60, s%60, daemon, text)
}

// lines formats the events that occurred at the given date. If mayStart is true, the output may include the TIMESTAMP
// line that marks the start of this process.
func (t *debugText) lines(date lease.Date, events []lease.Event, mayStart bool) []byte {
	t.buf = t.buf[:0]
	t.advance(date, mayStart)
	for i := range events {
		e := &events[i]
		text := ""
		switch e.Kind {
		case lease.Granted:
			text = "OUT: " + whoOf(e)
		case lease.Ended:
			text = "IN: " + whoOf(e)
		case lease.Queued:
			text = "QUEUED: " + whoOf(e)
		case lease.Dequeued:
			text = "DEQUEUED: " + whoOf(e)
		case lease.Denied:
			code, detail, why := e.Reason.FlexNet()
			text = fmt.Sprintf("DENIED: %s  (%s (%d,%d))", nameOf(e), why, code, detail)
		default:
			continue
		}
		t.line(flexnet.Name(cmp.Or(e.Vendor, "seatkeeper")), text)
	}
	return t.buf
}

// nameOf formats an event as "feature" user@host. whoOf does the same, and adds the seat count if the event has more
// than one seat.
func nameOf(e *lease.Event) string {
	return fmt.Sprintf("%q %s@%s", flexnet.Word(e.Feature), flexnet.Word(e.Principal.User), flexnet.Host(e.Principal.Host))
}

func whoOf(e *lease.Event) string {
	if e.Count > 1 {
		return fmt.Sprintf("%s  (%d licenses)", nameOf(e), e.Count)
	}
	return nameOf(e)
}

// debugOutInLine matches an OUT (checkout) or IN (check-in) line.
var debugOutInLine = lazyregexp.New(`^\d+:\d\d:\d\d \((\w+)\) (OUT|IN): (.*)$`)

// balance makes the debug log match the active leases after this node has missed entries. An OUT line is added for each
// active lease that is missing from the log, and an IN line for each logged lease that is no longer active.
func (t *debugText) balance(path string, date lease.Date, live []lease.UsageRecord) []byte {
	type seat struct{ vendor, who string }
	open := map[seat]int{}
	if f, err := os.Open(path); err == nil {
		for in := bufio.NewScanner(f); in.Scan(); {
			if m := debugOutInLine().FindStringSubmatch(in.Text()); m != nil {
				if k := (seat{m[1], m[3]}); m[2] == "OUT" {
					open[k]++
				} else if open[k] > 0 {
					open[k]--
				}
			}
		}
		f.Close()
	}
	for i := range live {
		r := &live[i]
		e := lease.Event{Feature: r.Feature, Count: r.Count, Principal: r.Principal}
		open[seat{flexnet.Name(cmp.Or(r.Vendor, "seatkeeper")), whoOf(&e)}]--
	}
	keys := make([]seat, 0, len(open))
	for k := range open {
		keys = append(keys, k)
	}
	slices.SortFunc(keys, func(a, b seat) int { return cmp.Or(cmp.Compare(a.vendor, b.vendor), cmp.Compare(a.who, b.who)) })
	t.buf = t.buf[:0]
	t.advance(date, true)
	for _, k := range keys {
		for ; open[k] > 0; open[k]-- {
			t.line(k.vendor, "IN: "+k.who)
		}
		for ; open[k] < 0; open[k]++ {
			t.line(k.vendor, "OUT: "+k.who)
		}
	}
	return t.buf
}
