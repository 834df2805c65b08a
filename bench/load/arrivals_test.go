package load

import (
	"errors"
	"sync"
	"testing"
	"time"
)

func TestScheduledRequestsStartWithoutWaitingForEarlierResponses(t *testing.T) {
	const calls = 50
	step := Step{Rate: 1000, Duration: calls * time.Millisecond}
	tally := NewTally()
	var started sync.WaitGroup
	started.Add(calls)
	Arrive(t.Context(), step.Rate, step.Duration, func(i int, due time.Time) {
		started.Done()
		started.Wait() // no call returns until all have started
		var err error
		if i == 0 {
			err = &Reasoned{Reason: "overloaded", Err: errors.New("busy")}
		}
		tally.Note(due, err)
	})
	if row := tally.Row(step); row.Count != calls-1 || row.Errors["overloaded"] != 1 {
		t.Errorf("got %+v, want %d successes and one refusal", row, calls-1)
	}
}
