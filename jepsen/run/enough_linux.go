package run

import (
	"context"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/checker"
	"github.com/seatkeeper/seatkeeper/jepsen/workload"
)

const (
	// maxExtraLoad limits how long a phase is extended to collect evidence for the checks.
	maxExtraLoad = 90 * time.Second
	// extendBy is how long the workload continues before the evidence is examined again.
	extendBy = 3 * time.Second
)

// untilEnough continues the workload for as long as the callback lists missing evidence. The schedule leaves enough
// time for the checks, but a busy machine or the workers' random choices can leave too few operations in that time.
func (w *world) untilEnough(ctx context.Context, lacks func() ([]string, error)) error {
	if w.cfg.Idle {
		return nil
	}
	for end := time.Now().Add(maxExtraLoad); ctx.Err() == nil && time.Now().Before(end); workload.Sleep(ctx, extendBy) {
		list, err := lacks()
		if err != nil || len(list) == 0 {
			return err
		}
		w.log.detail("the workload continues, because the checks have too little evidence: %s", strings.Join(list, ", "))
	}
	return nil
}

func (w *world) lacksBeforeFaults() ([]string, error) {
	r, err := w.historySoFar()
	if err != nil {
		return nil, err
	}
	return r.LacksBeforeFaults(), nil
}

func (w *world) lacksAfterFaults() ([]string, error) {
	r, err := w.historySoFar()
	if err != nil {
		return nil, err
	}
	if list := r.Lacks(); len(list) > 0 {
		return list, nil
	}
	if r, err = w.partialRun(); err != nil {
		w.log.detail("cannot read the logs of the running nodes: %v", err)
		return nil, nil // the checkers use the final logs
	}
	return r.LacksInLog(), nil
}

// historySoFar returns the run so far, without the nodes' logs.
func (w *world) historySoFar() (*checker.Run, error) {
	ops, err := w.opsSoFar()
	if err != nil {
		return nil, err
	}
	return checker.NewRun(w.test, ops, nil)
}
