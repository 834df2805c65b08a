package notify

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/lease"
)

func (w *world) raiseWarnings(count int) {
	for i := range count {
		w.alarms = append(w.alarms, lease.Alarm{Kind: lease.AlarmSoftLimit, Subject: fmt.Sprint(i), Text: "warning"})
	}
}

// recordTimes returns the times of all further delivery attempts.
func (w *world) recordTimes() *[]time.Time {
	var times []time.Time
	w.duringHook = func() { times = append(times, time.Now()) }
	return &times
}

func shortestGap(times []time.Time) time.Duration {
	gap := day
	for i := 1; i < len(times); i++ {
		gap = min(gap, times[i].Sub(times[i-1]))
	}
	return gap
}

func TestFirstDeliveriesToAWebhookAreASecondApart(t *testing.T) {
	inWorld(t, func(w *world) {
		times := w.recordTimes()
		w.raiseWarnings(40)
		w.expect(time.Minute, slices.Repeat([]string{"warning"}, 40)...)
		if gap := shortestGap(*times); gap != time.Second {
			w.t.Errorf("the shortest pause is %v, want 1s", gap)
		}
	})
}

func TestCommandsAndRepetitionsAreNotPaced(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hook = config.Notify{Command: config.CommandLine{"true"}, Repeat: "1h", TenantAlarms: true}
		w.raiseWarnings(40)
		w.expect(15*time.Second, slices.Repeat([]string{"warning"}, 40)...)
		w.hook = config.Notify{URL: "set", Repeat: "1h", TenantAlarms: true}
		times := w.recordTimes()
		w.expect(90*time.Minute, slices.Repeat([]string{"warning"}, 40)...)
		if took := (*times)[39].Sub((*times)[0]); took != 0 {
			w.t.Errorf("the repetitions took %v", took)
		}
	})
}

func TestTooManyRequestsPausesAllDeliveriesEvenWithoutRetryAfter(t *testing.T) {
	inWorld(t, func(w *world) {
		times := w.recordTimes()
		w.raiseWarnings(40)
		w.hookErr = &rejection{status: http.StatusTooManyRequests}
		w.expect(2 * time.Minute)
		if gap := shortestGap(*times); gap < pollInterval || len(*times) < 2 {
			w.t.Errorf("%d requests with a shortest pause of %v", len(*times), gap)
		}
		w.hookErr = nil
		w.expect(2*time.Minute, slices.Repeat([]string{"warning"}, 40)...)
	})
}

func TestTheMostUrgentNotificationGoesFirst(t *testing.T) {
	inWorld(t, func(w *world) {
		w.raiseWarnings(40)
		w.hookErr = &rejection{status: http.StatusTooManyRequests, retryAfter: time.Hour}
		w.expect(time.Minute)
		w.alarms = append(w.alarms, lease.Alarm{Kind: cluster.AlarmDisk, Text: "critical"})
		w.hookErr = nil
		w.expect(2*time.Hour, append([]string{"critical"}, slices.Repeat([]string{"warning"}, 40)...)...)
	})
}
