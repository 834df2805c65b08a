package notify

import (
	"errors"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestNotificationThatAnAlarmClearedIsSentDespiteLeaderChangesAndRestarts(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hook.Resolved, w.alarms = true, backupAlarm("fails")
		w.expect(time.Minute, "fails")
		problem := w.delivered[0]
		// A new leader does not see the other nodes' alarms immediately.
		w.alarms, w.leader = nil, "b"
		w.expect(time.Minute)
		w.alarms = backupAlarm("fails")
		w.expect(10 * time.Minute)
		w.alarms, w.hookErr = nil, errors.New("503")
		w.restart()
		w.expect(10 * time.Minute)
		w.alarms, w.hookErr, w.leader = backupAlarm("fails again"), nil, "a"
		w.restart()
		w.expect(time.Minute, "resolved: fails", "fails again")
		if r := w.delivered[0]; r.Resolves != problem.ID || r.Status != "resolved" || !r.Started.Equal(problem.Time) || !r.Time.After(r.Started) || w.distinctIDs() != 3 {
			w.t.Errorf("%+v resolves %+v; %d IDs", r, problem, w.distinctIDs())
		}
		w.alarms = nil
		if w.expect(10*time.Minute, "resolved: fails again"); len(w.ledger.Notes("")) != 0 {
			w.t.Errorf("notes remain: %v", w.ledger.Notes(""))
		}
	})
}

func TestLicenseExpiryWarningIsResolvedOnlyByRenewingTheLicense(t *testing.T) {
	for _, renewed := range []bool{false, true} {
		inWorld(t, func(w *world) {
			w.hook.Resolved = true
			end := lease.DateOf(time.Now().Add(10 * day))
			w.install(lease.Entitlement{Feature: "cad", Version: "1", Count: 5, Expiry: end})
			w.expect(5*day, "within 10 days", "within 7 days")
			if !renewed {
				w.expect(10*day, "within a day", "has expired")
				return
			}
			w.install(lease.Entitlement{Feature: "cad", Version: "1", Count: 5, Start: end})
			w.expect(10*day, "resolved: a license from vendor acme for tenant default expires within 7 days")
		})
	}
}

func TestNotificationsAreSentEachTimeTheClusterLosesOrRegainsALeader(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hook.Resolved, w.hook.Repeat = true, "1h"
		for range 2 {
			w.leader = ""
			w.expect(90*time.Minute, "cannot find a leader", "cannot find a leader")
			w.leader = "b"
			w.expect(3*time.Hour, "resolved: node a cannot find a leader")
		}
		if w.distinctIDs() != 4 {
			w.t.Errorf("two outages and their resolutions have %d IDs", w.distinctIDs())
		}
	})
}

func TestNotificationRepeatsOnScheduleUntilTheProblemIsResolved(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hook.Resolved, w.hook.Repeat, w.alarms = true, "10m", backupAlarm("fails")
		w.expect(25*time.Minute, slices.Repeat([]string{"fails"}, 3)...)
		w.leader = "b"
		w.expect(4 * time.Minute)
		w.expect(2*time.Minute, "fails")
		w.hookErr = errors.New("503")
		if w.expect(10 * time.Minute); w.faults["b"] == nil {
			w.t.Error("a failed repetition raises no alarm")
		}
		w.hookErr = nil
		if w.expect(2*time.Minute, "fails"); w.faults["b"] != nil || w.distinctIDs() != 1 {
			w.t.Errorf("alarms %v, %d IDs", w.faults, w.distinctIDs())
		}
		w.alarms = nil
		w.expect(40*time.Minute, "resolved: fails")
	})
}

func TestRetryAfterHeaderPausesAllDeliveriesToTheWebhookThatSentIt(t *testing.T) {
	inWorld(t, func(w *world) {
		w.alarms = append(backupAlarm("first"), lease.Alarm{Kind: lease.AlarmSoftLimit, Text: "second"})
		w.hookErr = &rejection{status: http.StatusTooManyRequests, retryAfter: 10 * time.Minute}
		if w.expect(10 * time.Minute); len(w.attempted) != 1 {
			w.t.Errorf("%d requests, want 1", len(w.attempted))
		}
		if w.expect(time.Minute); len(w.attempted) != 2 || w.faults["a"] == nil {
			w.t.Errorf("%d requests, want 2; alarms %v", len(w.attempted), w.faults)
		}
		w.hookErr, w.hook.URL = nil, "another"
		w.expect(time.Minute, "", "")
	})
}

func TestRetryAfterHeaderIsParsedAndCappedAtOneHour(t *testing.T) {
	url := serve(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Retry-After", r.Header.Get("Echo"))
		w.WriteHeader(http.StatusTooManyRequests)
	})
	for value, want := range map[string]time.Duration{
		"120": 2 * time.Minute, "86400": time.Hour, "99999999999999999999999": time.Hour, "-1": 0, "soon": 0,
		"Fri, 31 Dec 1999 23:59:59 GMT": 0, "Fri, 31 Dec 9999 23:59:59 GMT": time.Hour,
	} {
		err := Deliver(t.Context(), mustLoad(t, "url: %q, headers: {Echo: %q}", url, value), Notice{})
		if r, ok := errors.AsType[*rejection](err); !ok || r.retryAfter != want {
			t.Errorf("%s: %#v, want %v", value, err, want)
		}
	}
}
