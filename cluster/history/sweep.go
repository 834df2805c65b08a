package history

import (
	"math/bits"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// sweep follows the seats in use backward in time. Records are stored in the order of their ends, so this direction needs
// no sorting, and its memory depends only on how many leases were live at once.
type sweep struct {
	live   starts[*leg]
	shares map[shareKey]*share
}

// leg is a lease's use of its own seats, or of the license tokens or suite seats that pay for them.
type leg struct {
	targets []target
	count   int64
	payment bool
	granted bool     // the leg begins with the grant of its lease
	key     shareKey // zero if the seats cannot be shared
}

type shareKey struct {
	number  uint32
	payment bool
}

// share is the legs that use the same seats. Together they use as many seats as the largest one.
type share struct {
	legs []*leg
	at   lease.Date // the time after this date has been charged
}

// addSpan counts a span. Spans must be added in descending order of their ends.
func (t *tally) addSpan(s span) {
	from := max(s.from, t.from())
	until := min(s.until, t.to())
	t.sweepTo(until)
	if t.servers != nil {
		t.servers.addSpan(s)
	}
	granted := s.granted() && s.from >= t.from()
	t.addLeg(s, poolUse{pool: s.Pool}, s.Count, s.SharedSeat, from, until, granted)
	if s.Drawn > 0 {
		t.addLeg(s, poolUse{pool: s.Pool, payment: true}, s.Drawn, s.SharedPayment, from, until, granted)
	}
}

func (t *tally) addLeg(s span, use poolUse, count int32, shared uint32, from, until lease.Date, granted bool) {
	length := t.time(from, until)
	if length <= 0 && !granted {
		return
	}
	l := &leg{targets: t.targets(use, s.Holder, true), count: int64(count), payment: use.payment, granted: granted}
	for _, c := range l.targets {
		c.total.Shared += l.count * max(length, 0)
		if granted {
			c.total.Checkouts++
		}
		if granted && c.line != nil {
			*t.value(&c.line.Granted, t.stepAt(from)) += l.count
		}
		if length <= 0 { // the lease ended in the millisecond of its grant, or lies in a gap
			c.total.Peak = max(c.total.Peak, l.count)
			if c.line != nil {
				c.line.notePeak(t.window, t.stepAt(from), l.count, from)
			}
		}
	}
	switch {
	case length <= 0:
		return
	case shared == 0:
		l.charge(l.count * length)
		t.changeLevels(l, nil, until, 1)
	default:
		l.key = shareKey{shared, use.payment}
		if t.shares[l.key] == nil {
			t.shares[l.key] = &share{}
		}
		sh := t.shares[l.key]
		t.settle(sh, until)
		t.changeLevels(l, sh.legs, until, 1)
		sh.legs = append(sh.legs, l)
	}
	t.live.add(from, l)
}

// sweepTo moves the sweep back to a date. A lease that starts when another ends does not overlap it.
func (t *tally) sweepTo(date lease.Date) {
	t.live.takeSince(date, func(at lease.Date, l *leg) {
		sh := t.shares[l.key]
		if sh == nil {
			t.changeLevels(l, nil, at, -1)
			return
		}
		t.settle(sh, at)
		sh.legs = slices.DeleteFunc(sh.legs, func(x *leg) bool { return x == l })
		t.changeLevels(l, sh.legs, at, -1)
		if len(sh.legs) == 0 {
			delete(t.shares, l.key)
		}
	})
}

// changeLevels adds or removes the seats of a leg in each of its cells. Seats that other legs of the same cell share with
// it are counted only once.
func (t *tally) changeLevels(l *leg, sharers []*leg, at lease.Date, sign int64) {
	for i, c := range l.targets {
		extra := l.count
		for _, other := range sharers {
			if i < len(other.targets) && other.targets[i].cell == c.cell || slices.ContainsFunc(other.targets, func(x target) bool { return x.cell == c.cell }) {
				extra = min(extra, max(l.count-other.count, 0))
			}
		}
		if c.line != nil {
			c.line.sweepTo(t.window, at, c.level)
			if sign < 0 && l.granted {
				c.line.grants[c.level]++
			}
		}
		c.level += sign * extra
		c.total.Peak = max(c.total.Peak, c.level)
	}
}

// settle divides the time of shared seats back to a date among their legs, in proportion to the legs' sizes.
func (t *tally) settle(sh *share, date lease.Date) {
	if len(sh.legs) > 0 && date < sh.at {
		var seats, sum, before int64
		for _, l := range sh.legs {
			seats = max(seats, l.count)
			sum += l.count
		}
		whole := seats * t.time(date, sh.at)
		for _, l := range sh.legs {
			l.charge(portion(whole, before, before+l.count, sum))
			before += l.count
		}
	}
	sh.at = date
}

// charge adds charged time to the leg's totals.
func (l *leg) charge(millis int64) {
	for _, c := range l.targets {
		part := millis
		if c.of > 1 {
			part = portion(millis, c.nth, c.nth+1, c.of)
		}
		c.total.Charged += part
		c.total.Shared -= part
		if l.payment {
			c.total.Drawn += part
		}
	}
}

// portion returns the part of a whole between the fractions from/of and to/of. Adjacent portions add up exactly.
func portion(whole, from, to, of int64) int64 {
	upTo := func(n int64) int64 {
		high, low := bits.Mul64(uint64(whole), uint64(n))
		quotient, _ := bits.Div64(high, low, uint64(max(of, 1)))
		return int64(quotient)
	}
	return upTo(to) - upTo(from)
}
