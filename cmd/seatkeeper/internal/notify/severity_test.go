package notify

import (
	"encoding/binary"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestNotificationSaysHowUrgentItIsWhomItConcernsAndWhatToDo(t *testing.T) {
	var notice Notice
	inWorld(t, func(w *world) {
		w.install(lease.Entitlement{Feature: "cad", Version: "1", Count: 5, Expiry: lease.DateOf(time.Now().Add(3 * day))})
		w.expect(time.Minute, "expires within 3 days")
		notice = w.delivered[0]
	})
	bodies := make(chan map[string]string, 1)
	url := serve(t, func(_ http.ResponseWriter, r *http.Request) {
		var body map[string]string
		_ = json.NewDecoder(r.Body).Decode(&body) // a body that cannot be read lacks the fields
		bodies <- body
	})
	const fields = `{"severity": "{{.Severity}}", "tenant": "{{.Tenant}}", "advice": "{{.Advice}}", "page": "{{.Page}}", "text": "{{.Text}}"}`
	for _, template := range []string{"", writeFile(t, fields)} {
		if err := Deliver(t.Context(), mustLoad(t, "url: %q, template: %q", url, template), notice); err != nil {
			t.Fatal(err)
		}
		got := <-bodies
		if got["severity"] != "critical" || got["tenant"] != "default" || !strings.HasPrefix(got["advice"], alarms.RenewLicenseAdvice) || !strings.HasPrefix(got["page"], "docs/operate/") {
			t.Errorf("template %q: got %q", template, got)
		}
		if !strings.Contains(got["text"], "critical") || !strings.Contains(got["text"], got["advice"]) {
			t.Errorf("a chat service would show neither the severity nor the advice: %q", got["text"])
		}
	}
}

// takeSeat checks out one seat of cad in a session of its own.
func (w *world) takeSeat(tenant string) lease.SessionRef {
	session := lease.SessionRef{Digest: lease.SecretDigest{1}, Incarnation: 1, Seq: 1}
	binary.BigEndian.PutUint64(session.ID[:], w.index)
	w.apply(lease.Checkout{Tenant: tenant, Session: session, Principal: lease.Principal{User: "ann", Host: "ws"}, Items: []lease.Item{{Feature: "cad", Count: 1}}})
	return session
}

func TestAlarmIsSentWhenItRisesToTheLowestSeverityOfTheHook(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hook.MinSeverity = alarms.Warning
		w.hook.Resolved = true
		w.install(lease.Entitlement{Feature: "cad", Version: "1", Count: 1})
		w.takeSeat(lease.DefaultTenant)
		w.expect(day)
		w.denied = true
		w.expect(time.Hour, "a request was denied")
		w.denied = false
		w.expect(time.Hour, "resolved: ")
	})
}

func TestRepetitionHasTheCurrentSeverity(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hook.Repeat = "1h"
		w.install(lease.Entitlement{Feature: "cad", Version: "1", Count: 1})
		w.takeSeat(lease.DefaultTenant)
		w.expect(30*time.Minute, "has no free seat")
		w.denied = true
		w.expect(time.Hour, "a request was denied")
		if got := w.delivered[0].Severity; got != alarms.Warning || w.distinctIDs() != 1 {
			w.t.Errorf("the repetition has the severity %q, and there are %d IDs", got, w.distinctIDs())
		}
	})
}

func TestExpiredSeatsThatBecomeInformationAreNotReportedAsResolved(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hook.MinSeverity = alarms.Warning
		w.hook.Resolved = true
		w.install(lease.Entitlement{Feature: "cad", Version: "1", Count: 1}, lease.Entitlement{Feature: "mesh", Version: "1", Count: 1, Expiry: lease.DateOf(time.Now())})
		w.expect(60*day, "has expired")
		if notes := w.ledger.Notes(""); len(notes) != 0 {
			w.t.Errorf("notes remain: %v", notes)
		}
	})
}

func TestHostingVendorSkipsWhatOnlyACustomerCanActOnIfBothSettingsAreSet(t *testing.T) {
	for _, c := range []struct {
		lowest string
		hide   bool
		want   []string
	}{
		{alarms.Warning, true, []string{"a license from"}},
		{alarms.Warning, false, []string{"a license from", "has no free seat"}},
		{"", true, []string{"a license from", "has no free seat"}},
		{alarms.Critical, false, nil},
	} {
		inWorld(t, func(w *world) {
			w.hook.MinSeverity = c.lowest
			w.access.HideNodeAlarms = c.hide
			w.denied = true
			w.install(lease.Entitlement{Feature: "cad", Version: "1", Count: 1, Expiry: lease.DateOf(time.Now().Add(20 * day))})
			w.takeSeat(lease.DefaultTenant)
			w.expect(time.Hour, c.want...)
		})
	}
}

func TestHookWithoutTenantAlarmsSkipsEveryAlarmThatHasATenant(t *testing.T) {
	for _, lowest := range []string{"", alarms.Critical} {
		for _, kind := range []string{alarms.LicenseEnds, alarms.PoolFull, "a kind of a later release"} {
			for section, want := range map[string]bool{"url: http://hook": true, "url: http://hook, tenant_alarms: false": false} {
				settings := &config.Config{Notify: mustLoad(t, "%s, min_severity: %q", section, lowest)}
				a := alarms.Alarm{Alarm: &pb.Alarm{Kind: kind, Severity: alarms.Critical}}
				if !wanted(a, settings) {
					t.Errorf("with %s, %s is skipped although it has no tenant", section, kind)
				}
				a.Tenant = lease.DefaultTenant
				if got := wanted(a, settings); got != want {
					t.Errorf("with %s and the severity %q, a tenant's %s is sent: %t", section, lowest, kind, got)
				}
			}
		}
	}
}
