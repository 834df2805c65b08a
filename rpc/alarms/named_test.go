package alarms

import (
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestNamedSeatsWithoutNamesRaiseAnAlarmFrom30DaysBeforeTheyStart(t *testing.T) {
	for name, c := range map[string]struct {
		start time.Duration
		users []string
		scope Scope
		want  string
	}{
		"seats that have started": {start: -day, want: "their users: cad"},
		"seats that start soon":   {start: 29 * day, want: "their users: cad from 2027-03-30"},
		"seats that start later":  {start: 31 * day},
		"only a wildcard":         {start: day, users: []string{"*"}, want: "their users: cad from 2027-03-02"},
		"free places":             {start: day, users: []string{"ann"}},
		"a long list":             {start: -day, users: []string{"ann", "bob", "cy"}},
		"another tenant":          {start: -day, scope: Scope{Tenant: "other"}},
		"another vendor":          {start: -day, scope: Scope{Tenant: "t", Vendor: "zeta"}},
	} {
		t.Run(name, func(t *testing.T) {
			ld := lease.NewLedger()
			ld.Advance(0, in(0))
			named := lease.Entitlement{Feature: "cad", Version: "1", Serial: "1", Count: 2, Start: in(c.start), Profile: lease.DefaultProfile,
				Terms: lease.Terms{NamedUsers: true}, Share: lease.ShareRule{By: lease.MaskUser, MaxSessions: 2, Total: 2}}
			commands := []lease.Command{lease.InstallLicense{License: lease.License{ID: "a", Vendor: "acme", Tenant: "t", Entitlements: []lease.Entitlement{named}}}}
			policy := lease.Policy{Tenant: "t"}
			for _, user := range c.users {
				policy.Rules = append(policy.Rules, lease.Rule{Kind: lease.RuleInclude, Feature: "cad", Who: lease.Subject{Type: lease.SubjectUser, Name: user}})
				commands = append(commands, lease.ApplyPolicy{Policy: policy, Expected: lease.AnyVersion})
			}
			for i, cmd := range commands {
				if refusal := ld.Apply(uint64(i+1), cmd).Refusal; refusal != nil {
					t.Fatal(refusal)
				}
			}
			list := Source{}.Facts(Read(ld, c.scope)).List()
			if c.want == "" && len(list) == 0 {
				return
			}
			if len(list) != 1 || c.want == "" || list[0].Kind != NamesMissing || list[0].Severity != Warning || !strings.HasSuffix(list[0].Text, c.want) {
				t.Errorf("got %v, want an alarm that ends with %q", list, c.want)
			}
		})
	}
}
