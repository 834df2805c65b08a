package history

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	// maxQueued limits the events that wait for a slow disk. The range of further entries is left as a gap.
	maxQueued = 1 << 18
	// writeDelay batches many entries into one transaction. The delay loses nothing, because readers flush the queue and
	// Raft replays the entries after a crash.
	writeDelay = 250 * time.Millisecond
	// writeAt is the number of queued events at which the delay is skipped, so that the events do not pile up in memory.
	writeAt = 1 << 13
)

// batch is the entries for one write.
type batch struct {
	entries []entry
	events  int
	durable bool
	dropped bool          // later entries did not fit
	written chan struct{} // closed after the write, even if it failed; nil unless a caller is waiting
}

// enqueue passes an entry to the writer. The caller holds s.mu.
func (s *Store) enqueue(e entry) {
	s.observer.queued = e.covers.Through
	e.rewind = s.observer.rewind
	e.imports = s.observer.imports
	e.recording = s.observer.recording
	b := &s.next
	if b.events > maxQueued {
		b.dropped = true
		return
	}
	b.entries = append(b.entries, e)
	b.events += len(e.events) + len(e.changes) + 1
	switch {
	case b.events >= writeAt:
		wake(s.writeDue)
	case len(b.entries) == 1:
		s.delay.Reset(writeDelay)
	}
}

// enqueueProgress tells the writer about the entries that had nothing to record. The caller holds s.mu.
func (s *Store) enqueueProgress() {
	if o := &s.observer; o.at.Date != 0 {
		s.enqueue(entry{cluster: o.cluster, covers: Range{o.queued, later(o.at, o.queued)}})
	}
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// flush waits until the writer has processed all observed entries.
func (s *Store) flush(ctx context.Context, durable bool) error {
	s.mu.Lock()
	s.enqueueProgress()
	if s.next.written == nil {
		s.next.written = make(chan struct{})
	}
	written := s.next.written
	s.next.durable = s.next.durable || durable
	s.mu.Unlock()
	wake(s.writeDue)
	select {
	case <-written:
		return nil
	case <-s.ctx.Done():
		return ErrUnavailable
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Persist waits until all observed entries are on disk, or until writing them has failed. Call it before a snapshot is
// stored, because Raft does not replay the entries that a snapshot contains.
func (s *Store) Persist() { _ = s.flush(context.Background(), true) }

func (s *Store) keepWriting() {
	var convert converter
	for last := false; !last; {
		select {
		case <-s.writeDue:
		case <-s.delay.C:
		case <-s.ctx.Done():
			last = true
		}
		s.mu.Lock()
		if last {
			s.enqueueProgress()
		}
		b := s.next
		s.next = batch{}
		s.mu.Unlock()
		if len(b.entries) > 0 {
			err := s.write(b.entries, b.durable || last, &convert)
			if err == nil && b.dropped {
				err = errTooSlow
			}
			s.reportWrite(err)
		}
		if b.written != nil {
			close(b.written)
		}
	}
}

// write stores entries. If it fails, their range stays a gap, which the node fills from a peer.
func (s *Store) write(entries []entry, durable bool, convert *converter) (failed error) {
	for len(entries) > 0 {
		n := 1
		for n < len(entries) && entries[n].cluster == entries[0].cluster {
			n++
		}
		err := s.writeTo(entries[0].cluster, entries[:n], durable, convert)
		if isDamage(err) { // the second attempt goes to a new database
			err = s.writeTo(entries[0].cluster, entries[:n], durable, convert)
		}
		entries = entries[n:]
		failed = cmp.Or(failed, err)
	}
	return failed
}

// failedFor is how long a failed write is reported, so that an alarm about a slow or nearly full disk does not flap.
const failedFor = time.Minute

func (s *Store) reportWrite(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil || s.writeFailed {
		s.revision.Add(1) // there is a gap to fetch
	}
	s.writeFailed = err != nil
	if s.writeFailed {
		s.status.WriteError = err
		s.failedAt = s.cfg.Wall()
	}
}

func (s *Store) writeTo(cluster string, entries []entry, durable bool, convert *converter) error {
	if err := s.switchTo(cluster); err != nil {
		return err
	}
	return s.use(func(d *database) error {
		if d.state.Load().Rewinds < entries[len(entries)-1].rewind.Count {
			defer s.revision.Add(1)
		}
		transaction := d.update
		if durable {
			transaction = d.updateDurably
		}
		err := transaction(func(u *update) error {
			for i := range entries {
				if err := u.addEntry(&entries[i], convert); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
		return s.followLedger(d, entries[len(entries)-1].imports)
	})
}

func (u *update) addEntry(e *entry, convert *converter) error {
	switch {
	case e.rewind.Count < u.Rewinds:
		return nil // Raft has replayed an entry whose records have since been moved
	case e.rewinds && e.rewind.Count == u.Rewinds+1:
		return u.moveRecords(e, convert)
	case e.rewind.Count > u.Rewinds:
		if err := u.dropWrongDates(e.rewind); err != nil {
			return err
		}
	}
	if e.starts {
		u.noteStart(e.covers.Through.Date)
	}
	for _, stream := range allStreams {
		if len(u.Covered[stream].Lacking(e.covers)) == 0 {
			continue // Raft has replayed the entry, or it was fetched from a peer
		}
		add := u.addUsageOf
		switch {
		case stream == Denials:
			add = u.addDenialsOf
		case stream == Changes && e.recording:
			add = u.addChangesOf
		case stream == Changes:
			continue
		}
		if err := add(e, convert); err != nil {
			return err
		}
		u.Covered[stream] = u.Covered[stream].With(e.covers)
	}
	return nil
}

func (u *update) addDenialsOf(e *entry, convert *converter) error {
	if u.Covered[Denials].contains(e.covers.Through) {
		return nil // only earlier entries are lacking, and a denial must not be counted twice
	}
	for i := range e.events {
		if key, counted := e.counted[i]; counted {
			u.counts[count{quarterOf(e.covers.Through.Date), convert.pool(key)}]++
		} else if x := &e.events[i]; x.Kind == lease.Denied || x.Kind == lease.Dequeued && !x.Returns {
			if err := u.addDenial(convert.denial(x, e.covers.Through, i, e.policies)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (u *update) addUsageOf(e *entry, convert *converter) error {
	for _, o := range e.outages {
		if err := u.addOutage(o); err != nil {
			return err
		}
	}
	for _, p := range e.pollings {
		if err := u.addPolling(p); err != nil {
			return err
		}
	}
	for _, x := range e.capacities {
		for _, c := range x.list {
			pool := convert.pool(poolKey{tenant: c.Tenant, vendor: c.Vendor, feature: c.Feature, version: c.Version, variant: c.Variant, external: c.Source})
			if err := u.addCapacity(&hv1.Capacity{Date: int64(x.at.Date), Index: x.at.Index, Pool: pool, Seats: int64(c.Seats)}); err != nil {
				return err
			}
		}
	}
	var l hv1.Lease
	add := func(x *lease.Event, ending hv1.Ending, wanted bool) error {
		for _, m := range e.midnights {
			if x.StartDate < m {
				if err := u.addLease(convert.lease(&l, x, Before(m), midnight, e.policies)); err != nil {
					return err
				}
			}
		}
		if !wanted {
			return nil
		}
		return u.addLease(convert.lease(&l, x, e.covers.Through, ending, e.policies))
	}
	// The events come first, because they describe a booking or lease as it was before the entry changed it.
	err := eachEnd(e.events, func(x *lease.Event, ending hv1.Ending) error { return add(x, ending, true) })
	if err != nil || e.live == nil {
		return err
	}

	var after converter // a converter keeps only one compiled policy of each tenant
	regrouped := func(x *lease.Event) bool {
		if e.regrouped == nil || x.StartDate >= x.Date {
			return false
		}
		if e.regrouped.Of(x.Tenant) == e.policies.Of(x.Tenant) && e.regrouped.Names == e.policies.Names {
			return false
		}
		return !proto.Equal(convert.holderOf(x, e.policies), after.holderOf(x, *e.regrouped))
	}
	for x := range e.live.LiveLeases {
		if err := add(x, cut, regrouped(x)); err != nil {
			return err
		}
	}
	return nil
}
