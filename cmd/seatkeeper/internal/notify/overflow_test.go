package notify

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
)

// installFor gives a tenant a license that expires at the given time.
func (w *world) installFor(tenant string, end time.Time) {
	id := fmt.Sprint("L", w.index)
	w.apply(lease.InstallLicense{License: lease.License{ID: id, Vendor: "acme", Tenant: tenant, Entitlements: []lease.Entitlement{
		{Feature: "cad", Version: "1", Count: 1, Serial: id, Profile: lease.DefaultProfile, Expiry: lease.DateOf(end)}}}})
}

// received counts the delivered notifications whose text or subject contains a phrase, and checks that none of them is a duplicate.
func (w *world) received(phrase string) int {
	w.t.Helper()
	seen := map[string]bool{}
	for _, n := range w.delivered {
		if !strings.Contains(n.Text+n.Subject, phrase) {
			continue
		}
		if seen[n.Kind+n.Subject] {
			w.t.Fatalf("sent twice: %+v", n)
		}
		seen[n.Kind+n.Subject] = true
	}
	return len(seen)
}

func TestEveryTenantGetsItsUrgentExpiryWarningsOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hook = unpaced
		const tenants = 768
		end := time.Now().Add(10 * day)
		for i := range tenants {
			w.installFor(fmt.Sprint("t", i), end)
		}
		w.pass(time.Hour, 5*time.Minute)
		if sent, counted := w.received("within 10 days"), w.received(fmt.Sprint("not sent: ", tenants-maxPerKind, " ")); sent != maxPerKind || counted != 1 {
			t.Errorf("%d early warnings and %d counts, want %d and 1", sent, counted, maxPerKind)
		}
		w.pass(9*day-2*time.Hour, 6*time.Hour)
		w.hookErr = errors.New("503")
		w.pass(time.Hour, 20*time.Minute)
		w.hookErr = nil
		for _, leader := range []string{"b", "a", "b"} {
			w.leader = leader
			w.restart()
			w.pass(time.Hour, 10*time.Minute)
		}
		if got := w.received("expires within a day"); got != tenants {
			t.Errorf("%d of %d tenants got the warning on their last day", got, tenants)
		}
		w.pass(4*day, 4*time.Hour)
		if week, expired := w.received("/7d"), w.received("has expired"); week != tenants || expired != tenants {
			t.Errorf("%d warnings a week ahead and %d about the expiry, want %d each", week, expired, tenants)
		}
		for i := range tenants {
			w.installFor(fmt.Sprint("t", i), end.Add(365*day))
		}
		if w.pass(time.Hour, 10*time.Minute); len(w.ledger.Notes("")) != 0 {
			t.Errorf("%d notes remain after all licenses were renewed", len(w.ledger.Notes("")))
		}
	})
}

func floodOf(tenant, kind string, n int) (list []lease.Alarm) {
	for i := range n {
		list = append(list, lease.Alarm{Kind: kind, Tenant: tenant, Subject: fmt.Sprint(tenant, "/f", i), Text: "alarm of " + tenant})
	}
	return list
}

func TestAlarmsOfOneTenantDoNotSuppressThoseOfAnother(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hook = unpaced
		kinds := []string{lease.AlarmOverUse, lease.AlarmSoftLimit, lease.AlarmGrace, lease.AlarmReclaimed, lease.AlarmRevoked, lease.AlarmMirror}
		for _, kind := range kinds {
			w.alarms = append(w.alarms, floodOf("noisy", kind, 300)...)
		}
		w.pass(time.Minute, pollInterval)
		for _, kind := range kinds {
			w.alarms = append(w.alarms, floodOf("quiet", kind, 1)...)
		}
		w.alarms = append(w.alarms, lease.Alarm{Kind: cluster.FaultBackup, Text: "backup fails"})
		w.pass(time.Minute, pollInterval)
		if quiet, noisy := w.received("alarm of quiet"), w.received("alarm of noisy"); quiet != len(kinds) || noisy > len(kinds)*maxPerKind || w.received("backup fails") != 1 {
			t.Errorf("%d notifications for the quiet tenant and %d for the noisy one", quiet, noisy)
		}
	})
}

func TestUnsentAlarmsAreCountedAgainOnlyIfTheyChangeAndAtMostDaily(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hook = unpaced
		w.alarms = floodOf("lab", lease.AlarmSoftLimit, maxPerKind+20)
		w.expect(time.Minute, append(slices.Repeat([]string{"alarm of lab"}, maxPerKind), "not sent: 20 (tenants: lab)")...)
		w.leader = "b"
		w.expect(2 * day)
		w.alarms = floodOf("lab", lease.AlarmSoftLimit, maxPerKind+30)
		w.expect(time.Minute, "not sent: 30 ")
		w.alarms = floodOf("lab", lease.AlarmSoftLimit, maxPerKind+40)
		w.expect(23 * time.Hour)
		w.expect(2*time.Hour, "not sent: 40 ")
	})
}
