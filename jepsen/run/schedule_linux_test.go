package run

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/checker"
	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/jepsen/nemesis"
	"github.com/seatkeeper/seatkeeper/jepsen/workload"
)

// The checks for seat leaks (C5) and cluster time (C11) need a period without faults. A Jepsen run must schedule such a period
// explicitly, because random faults may leave no gap, and clients may write nothing after the load stops.
func TestEveryFaultScheduleIncludesAPeriodWithoutFaults(t *testing.T) {
	seeds := []uint64{1798437536829721424}
	for seed := range uint64(100) {
		seeds = append(seeds, seed)
	}
	for name, cfg := range map[string]Config{
		"plain":    {},
		"rules":    {Ruled: true},
		"balancer": {Balanced: true, Families: BalancedFaults()},
	} {
		t.Run(name, func(t *testing.T) {
			for _, seed := range seeds {
				cfg.Seed = seed
				for _, v := range checker.Judge(sparseRun(t, cfg), checker.Options{Only: []string{"C5", "C11"}}).Verdicts {
					if v.Result != checker.Valid {
						t.Fatalf("seed %d: %s is %s: %q", seed, v.Name, v.Result, v.Evidence)
					}
				}
			}
		})
	}
}

// sparseRun generates the history of a correct cluster that goes through the phases of a run. There is a single client, which
// often pauses for the longest time that the workload allows. If the config has no faults, the seed selects some.
func sparseRun(t *testing.T, cfg Config) *checker.Run {
	rng := rand.New(rand.NewPCG(cfg.Seed, 0))
	if all := nemesis.All(); cfg.Families == nil {
		for _, i := range rng.Perm(len(all))[:1+rng.IntN(5)] {
			cfg.Families = append(cfg.Families, all[i])
		}
	}
	limits := checker.DefaultLimits()
	s := scheduleFor(limits)
	h := &sparseHistory{rng: rng, pools: (&world{cfg: cfg}).poolTerms()}
	h.load(s.warm)
	for i, f := range cfg.Families {
		fault := &history.Fault{ID: fmt.Sprint(i), Family: f.Name, Bit: true}
		h.mark(history.FStart, fault)
		h.now += f.For
		h.mark(history.FStop, fault)
		h.load(time.Duration(rng.Int64N(int64(3 * time.Second)))) // the time that the cluster takes to recover from the faults
	}
	h.mark(history.FPhase, &history.Phase{Name: history.PhaseHealed})
	h.load(s.healed)
	h.now += s.quiet
	h.mark(history.FPhase, &history.Phase{Name: history.PhaseClosed})
	h.now += s.quiet
	h.readStatus()
	for i := range h.ops {
		h.ops[i].Index = int64(i)
	}
	limits.MaxStepNS = 0 // allow any jump in cluster time, because this log has no periodic tick entries
	r, err := checker.NewRun(checker.Test{Ruled: cfg.Ruled, Pools: h.pools, Limits: limits}, h.ops, []*history.Audit{&h.audit})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

type sparseHistory struct {
	rng   *rand.Rand
	pools []checker.Pool
	now   time.Duration
	ops   []history.Op
	audit history.Audit
}

func (h *sparseHistory) mark(f history.F, value any) {
	h.ops = append(h.ops, history.Op{Time: int64(h.now), Process: history.Nemesis, Type: history.Info, F: f, Value: value})
}

func (h *sparseHistory) load(d time.Duration) {
	end := h.now + d
	for {
		h.now += min(workload.MaxPause, time.Duration(h.rng.ExpFloat64()*float64(workload.MaxPause)))
		if h.now >= end {
			h.now = end
			return
		}
		h.call(history.FRenew, &history.Renew{Result: history.Done})
	}
}

func (h *sparseHistory) readStatus() {
	status := &history.Status{Result: history.Done}
	for _, p := range h.pools {
		status.Pools = append(status.Pools, history.PoolUse{Feature: p.Feature, Total: p.Total})
	}
	h.call(history.FStatus, status)
}

// call adds an operation that completes immediately, and its log entry.
func (h *sparseHistory) call(f history.F, value any) {
	index := uint64(len(h.audit.Entries) + 1)
	h.audit.Entries = append(h.audit.Entries, history.Entry{Index: index, Term: 1, NowNS: int64(h.now)})
	op := history.Op{Time: int64(h.now), Type: history.Invoke, F: f, Value: value}
	h.ops = append(h.ops, op)
	op.Type, op.RaftIndex = history.OK, index
	h.ops = append(h.ops, op)
}
