package run

import (
	"context"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/checker"
)

// maxExtraLoad limits how long the workload continues after the last fault to collect enough responses.
const maxExtraLoad = 90 * time.Second

// untilEnough continues the workload until it has as many responses as the activity check (C0) requires. On a
// busy machine, a run with few faults would otherwise end before its small pools have had enough operations.
func (w *world) untilEnough(ctx context.Context) error {
	for end := time.Now().Add(maxExtraLoad); ctx.Err() == nil && time.Now().Before(end); sleep(ctx, healedFor) {
		lacks, err := w.lacks()
		if err != nil || len(lacks) == 0 {
			return err
		}
		w.log.detail("the workload continues, because there are too few responses: %s", strings.Join(lacks, ", "))
	}
	return nil
}

// lacks lists the kinds of response that have not yet occurred as often as the run requires.
func (w *world) lacks() ([]string, error) {
	ops, err := w.opsSoFar()
	if err != nil {
		return nil, err
	}
	r, err := checker.NewRun(w.test, ops, nil)
	if err != nil {
		return nil, err
	}
	return r.Lacks(), nil
}
