package load

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

const (
	// Latencies are recorded in microseconds with three significant digits, from 1 µs to 5 minutes. Longer latencies
	// are recorded as 5 minutes.
	shortest, longest = 1, int64(5 * time.Minute / time.Microsecond)
	digits            = 3
)

// Meter records the results of one worker. An operation is counted only if it finishes within the measured period.
type Meter struct {
	from, until time.Time
	start       time.Time // start of the current operation; in an open loop, its scheduled start
	units       int64

	whole  *hdrhistogram.Histogram
	parts  map[string]*hdrhistogram.Histogram
	count  int64
	unsent int64
	errors map[string]int64
}

func newMeter(from, until time.Time) *Meter {
	return &Meter{from: from, until: until, whole: newHistogram(), parts: map[string]*hdrhistogram.Histogram{}, errors: map[string]int64{}}
}

func newHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(shortest, longest, digits) }

func note(h *hdrhistogram.Histogram, d time.Duration) {
	// RecordValue cannot fail, because the value is clamped to the histogram's range.
	_ = h.RecordValue(min(max(d.Microseconds(), shortest), longest))
}

func (m *Meter) measured(t time.Time) bool { return !t.Before(m.from) && t.Before(m.until) }

// Start returns when the current operation started. In an open loop, the result is the scheduled start time.
func (m *Meter) Start() time.Time { return m.start }

// Part records the time from the given start until now as a named part of the current operation.
func (m *Meter) Part(name string, began time.Time) {
	now := time.Now()
	if !m.measured(now) {
		return
	}
	h := m.parts[name]
	if h == nil {
		h = newHistogram()
		m.parts[name] = h
	}
	note(h, now.Sub(began))
}

// Sent sets the start time of the operation that is about to complete. Sent is for workers with several requests
// in flight, and must not be used in an open loop.
func (m *Meter) Sent(t time.Time) { m.start = t }

// Units sets how many units of work, such as renewed sessions, the current operation counts as. The default is 1.
func (m *Meter) Units(n int) { m.units = int64(n) }

// Error counts an error without failing the current operation.
func (m *Meter) Error(reason string) {
	if m.measured(time.Now()) {
		m.errors[reason]++
	}
}

func (m *Meter) ended(now time.Time, err error) {
	if m.measured(now) {
		m.record(now.Sub(m.start), err)
	}
}

func (m *Meter) record(took time.Duration, err error) {
	if err == nil {
		note(m.whole, took)
		m.count += m.units
		return
	}
	reason := "error"
	var r *Reasoned
	if errors.As(err, &r) {
		reason = r.Reason
	}
	m.errors[reason]++
}

// rows merges the results of all workers.
func rows(s Step, meters []*Meter) []Row {
	total := newMeter(time.Time{}, time.Time{})
	for _, m := range meters {
		total.whole.Merge(m.whole)
		total.count += m.count
		total.unsent += m.unsent
		for name, h := range m.parts {
			if total.parts[name] == nil {
				total.parts[name] = newHistogram()
			}
			total.parts[name].Merge(h)
		}
		for reason, n := range m.errors {
			total.errors[reason] += n
		}
	}
	row := Row{Name: s.Name, Clients: s.Clients, Seconds: s.Duration.Seconds(), WarmupSeconds: s.Warmup.Seconds(),
		Rate: s.Rate, Count: total.count, PerSecond: float64(total.count) / s.Duration.Seconds(), Unsent: total.unsent}
	if len(total.errors) > 0 {
		row.Errors = total.errors
	}
	list := []Row{row}
	list[0].Latency = summary(total.whole)
	for _, name := range slices.Sorted(maps.Keys(total.parts)) {
		h := total.parts[name]
		part := row
		part.Name = s.Name + " " + name
		part.Errors = nil
		part.Unsent = 0
		part.Count = h.TotalCount()
		part.PerSecond = float64(part.Count) / s.Duration.Seconds()
		part.Latency = summary(h)
		list = append(list, part)
	}
	return list
}

// Sample collects individual durations that are measured without Run.
type Sample struct {
	h     *hdrhistogram.Histogram
	began time.Time
}

// NewSample returns an empty Sample.
func NewSample() *Sample { return &Sample{h: newHistogram(), began: time.Now()} }

// Note adds one duration. Note is not safe for concurrent use.
func (s *Sample) Note(d time.Duration) { note(s.h, d) }

// Row summarizes the sample. The rate is computed over the time since NewSample.
func (s *Sample) Row(name string, clients int) Row {
	took := time.Since(s.began).Seconds()
	return Row{Name: name, Clients: clients, Seconds: took, Count: s.h.TotalCount(),
		PerSecond: float64(s.h.TotalCount()) / took, Latency: summary(s.h)}
}

func summary(h *hdrhistogram.Histogram) Latency {
	if h.TotalCount() == 0 {
		return Latency{}
	}
	us := func(n int64) float64 { return float64(n) }
	return Latency{Min: us(h.Min()), Mean: h.Mean(), P50: us(h.ValueAtQuantile(50)), P90: us(h.ValueAtQuantile(90)),
		P95: us(h.ValueAtQuantile(95)), P99: us(h.ValueAtQuantile(99)), P999: us(h.ValueAtQuantile(99.9)), Max: us(h.Max())}
}
