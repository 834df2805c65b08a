package report

import (
	"math"
	"slices"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

const (
	latencyBuckets = 240
	rateBuckets    = 300
	// perDecade is the number of histogram bins per power of ten. With 30 bins, each bin is 8% wider than the previous
	// one.
	perDecade = 30
	// fastest and decades give the range of the histogram, from 10 µs to 1000 s.
	fastest = 10e3
	decades = 8
)

// histogram counts latencies in logarithmic bins.
type histogram struct {
	bins [perDecade * decades]uint32
	n    uint32
	max  int64
}

func (s *histogram) add(ns int64) {
	at := int(math.Log10(max(float64(ns), fastest)/fastest) * perDecade)
	s.bins[min(at, len(s.bins)-1)]++
	s.n++
	s.max = max(s.max, ns)
}

// quantile estimates the given latency quantile in nanoseconds, as the upper edge of the histogram bin that contains
// the quantile.
func (s *histogram) quantile(q float64) int64 {
	want := uint32(math.Ceil(q * float64(s.n)))
	var seen uint32
	for i, n := range s.bins {
		if seen += n; seen >= want && n > 0 {
			return min(s.max, int64(fastest*math.Pow(10, float64(i+1)/perDecade)))
		}
	}
	return s.max
}

// kind holds the statistics of one kind of operation.
type kind struct {
	f          history.F    // empty for all operations together
	histograms []*histogram // by time bucket; nil if the bucket has no responses
	whole      histogram
	counts     [4]int // indexed by classOK, classDenied, classFail and classInfo
	invoked    int
}

// The kinds of outcome that the charts distinguish.
const (
	classOK = iota
	classDenied
	classFail
	classInfo
)

var classNames = [4]string{"ok", "denied", "fail", "info"}

func classOf(op *history.Op) int {
	switch op.Type {
	case history.Fail:
		return classFail
	case history.Info:
		return classInfo
	}
	if res := history.ResultOf(op.Value); res.Refused() || res == history.Rejected {
		return classDenied
	}
	return classOK
}

// maxErrorTexts limits how many distinct error messages are counted.
const maxErrorTexts = 1000

// work holds the statistics of all client operations.
type work struct {
	kinds []*kind // the total first, then by descending count
	rates [4][]float64
	span  span // the time buckets of rates
	// perPool counts outcomes by pool, operation and result.
	perPool map[pool]map[string]int
	errors  map[string]int
	classes [4]int
	invoked int
}

// workDone computes the statistics in one pass over the history. A malformed history is accepted, so that a broken run
// still gets a report.
func workDone(ops []history.Op, end int64, p *pools) *work {
	w := &work{span: newSpan(end, rateBuckets), perPool: map[pool]map[string]int{}, errors: map[string]int{}}
	for c := range w.rates {
		w.rates[c] = make([]float64, rateBuckets)
	}
	all := &kind{histograms: make([]*histogram, latencyBuckets)}
	byF := map[history.F]*kind{}
	s := newSpan(end, latencyBuckets)
	open := map[history.Process]*history.Op{}
	finish := func(began, done *history.Op, class int) {
		k := byF[began.F]
		if k == nil {
			k = &kind{f: began.F, histograms: make([]*histogram, latencyBuckets)}
			byF[began.F] = k
		}
		w.count(done, class, p)
		for _, k := range []*kind{all, k} {
			k.invoked++
			k.counts[class]++
			if class > classDenied || k == all && began.F == history.FWrite {
				continue // a write goes to the mock resource, not to the service
			}
			b := s.bucket(done.Time)
			if k.histograms[b] == nil {
				k.histograms[b] = &histogram{}
			}
			k.histograms[b].add(done.Time - began.Time)
			k.whole.add(done.Time - began.Time)
		}
	}
	for i := range ops {
		op := &ops[i]
		switch {
		case !op.IsClient():
		case op.Type == history.Invoke:
			open[op.Process] = op
		default:
			if began := open[op.Process]; began != nil {
				delete(open, op.Process)
				finish(began, op, classOf(op))
			}
		}
	}
	for _, began := range open {
		finish(began, began, classInfo) // the operation never completed
	}
	for _, k := range byF {
		w.kinds = append(w.kinds, k)
	}
	slices.SortFunc(w.kinds, func(a, b *kind) int {
		if a.invoked != b.invoked {
			return b.invoked - a.invoked
		}
		if a.f < b.f {
			return -1
		}
		return 1
	})
	w.kinds = append([]*kind{all}, w.kinds...)
	w.classes, w.invoked = all.counts, all.invoked
	return w
}

func (w *work) count(done *history.Op, class int, p *pools) {
	w.rates[class][w.span.bucket(done.Time)] += 1 / w.span.seconds()
	outcome := string(history.ResultOf(done.Value))
	if class >= classFail || outcome == "" {
		outcome = classNames[class]
	}
	for _, k := range p.about(done) {
		m := w.perPool[k]
		if m == nil {
			m = map[string]int{}
			w.perPool[k] = m
		}
		m[string(done.F)+" "+outcome]++
	}
	if done.Error != "" {
		if _, ok := w.errors[done.Error]; ok || len(w.errors) < maxErrorTexts {
			w.errors[done.Error]++
		}
	}
}
