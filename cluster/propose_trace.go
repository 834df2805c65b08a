package cluster

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/seatkeeper/seatkeeper/fsm"
)

// A traced request gets one span for each stage of its command on the leader: batching, commit and apply. The spans
// are created once the outcome is known. Followers create no spans, because log entries carry no trace context.

// traced holds the trace context of a command.
type traced struct {
	ctx    context.Context // contains the request's span
	queued time.Time
}

// emitSpans creates the spans for the traced commands of an entry. The start argument is when the
// entry was passed to Raft.
func (p *proposer) emitSpans(batch []*call, start time.Time, bytes int, out fsm.Outcome, err error) {
	end := time.Now()
	for _, c := range batch {
		t := c.submission.traced
		if t == nil {
			continue
		}
		p.span(t, "seatkeeper.batch", t.queued, start, nil)
		of := []attribute.KeyValue{attribute.Int("seatkeeper.entry.commands", len(batch)), attribute.Int("seatkeeper.entry.bytes", bytes)}
		applied, known := p.applies.of(out.Index)
		if err != nil || !known {
			p.span(t, "raft.commit", start, end, err, of...)
			continue
		}
		of = append(of, attribute.Int64("raft.index", int64(out.Index)), attribute.Int64("raft.term", int64(out.Term)))
		p.span(t, "raft.commit", start, applied.began, nil, of...)
		p.span(t, "fsm.apply", applied.began, applied.ended, nil)
	}
}

func (p *proposer) span(t *traced, name string, from, to time.Time, err error, of ...attribute.KeyValue) {
	_, s := p.tracer.Start(t.ctx, name, trace.WithTimestamp(from), trace.WithAttributes(of...))
	if err != nil {
		s.SetStatus(codes.Error, outcomeName(err))
	}
	s.End(trace.WithTimestamp(to))
}

// outcomeName returns a generic name for an error. The error's own text may contain details that do not belong in a
// trace.
func outcomeName(err error) string {
	switch {
	case errors.Is(err, ErrNotApplied), errors.Is(err, errEpochOver):
		return "not applied"
	case errors.Is(err, ErrUnknown):
		return "unknown outcome"
	}
	return "error"
}

// appliesKept is how many recent log entries have their apply time remembered for tracing. The value is well above the
// default of two entries in flight.
const appliesKept = 64

// applies remembers when the newest entries were applied.
type applies struct {
	mu   sync.Mutex
	last [appliesKept]applySpan
}

type applySpan struct {
	index        uint64
	began, ended time.Time
}

func (a *applies) of(index uint64) (applySpan, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := a.last[index%appliesKept]
	return s, index != 0 && s.index == index
}

func (a *applies) record(index uint64, began time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.last[index%appliesKept] = applySpan{index, began, time.Now()}
}
