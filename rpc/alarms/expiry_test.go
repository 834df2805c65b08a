package alarms

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

// tokenAlarms returns the alarms that an administrator sees for a table of access tokens.
func tokenAlarms(t *testing.T, tokens ...access.Token) []Alarm {
	t.Helper()
	tokens = append(tokens, access.Token{Role: access.Admin})
	for i := range tokens {
		tokens[i].ID = fmt.Sprintf("%016x", i)
		tokens[i].Digest = access.Digest{1}
	}
	table, err := access.Load(tokens)
	if err != nil {
		t.Fatal(err)
	}
	f := Facts{Today: today, Tokens: Scope{}.tokens(table, in(0))}
	return f.List()
}

func tokenOf(user string, created, expires time.Duration) access.Token {
	x := token("", "t", created, expires)
	x.User = user
	return x
}

func TestNoticeForAnAccessTokenIsAQuarterOfItsLifetime(t *testing.T) {
	for _, c := range []struct {
		lifetime, left time.Duration
		want           int
	}{
		{30 * day, 30 * day, 0}, {30 * day, 8 * day, 0}, {30 * day, 7 * day, 1},
		{2 * day, 2 * day, 0}, {2 * day, 11 * time.Hour, 1},
		{365 * day, 31 * day, 0}, {365 * day, 30 * day, 1},
	} {
		if got := tokenAlarms(t, tokenOf("ann", c.left-c.lifetime, c.left)); len(got) != c.want {
			t.Errorf("%v of %v left: got %v, want %d alarms", c.left, c.lifetime, got, c.want)
		}
	}
}

func TestOnlyALaterTokenOfTheSameUserAndScopeReplacesAToken(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(old, later *access.Token)
		replaced bool
	}{
		"a later expiry":            {func(_, _ *access.Token) {}, true},
		"no expiry":                 {func(_, later *access.Token) { later.Expires = 0 }, true},
		"the old token has expired": {func(old, _ *access.Token) { old.Expires = in(-day) }, true},
		"another user":              {func(_, later *access.Token) { later.User = "bob" }, false},
		"another tenant":            {func(_, later *access.Token) { later.Tenant = "u" }, false},
		"another role":              {func(_, later *access.Token) { later.Role = access.Viewer }, false},
		"shared tokens":             {func(old, later *access.Token) { old.User, later.User = "", "" }, false},
		"a token for a day":         {func(old, later *access.Token) { old.Expires, later.Expires = in(time.Hour), in(day) }, false},
	} {
		old := tokenOf("ann", -360*day, 5*day)
		later := tokenOf("ann", 0, 365*day)
		c.change(&old, &later)
		if got := tokenAlarms(t, old, later); (len(got) == 0) != c.replaced {
			t.Errorf("%s: got %v, want replaced = %v", name, got, c.replaced)
		}
	}
}

func TestTokensOfUsersDoNotHideASharedToken(t *testing.T) {
	shared := tokenOf("", -345*day, 20*day)
	shared.Description = "all workstations"
	tokens := []access.Token{shared}
	for i := range 11 {
		tokens = append(tokens, tokenOf(fmt.Sprint("user", i), -350*day, time.Duration(i+2)*day))
	}
	got := tokenAlarms(t, tokens...)
	announcesShared := func(a Alarm) bool {
		return a.Subject == "t/2027-03-21/30d" && strings.Contains(a.Text, shared.Description)
	}
	if len(got) != 2 || !slices.ContainsFunc(got, announcesShared) {
		t.Errorf("got %v, want one alarm for the users and one for the shared token", got)
	}
}

// ledgerWith returns a ledger that has one license for each list of entries. Their IDs are L0, L1 and so on.
func ledgerWith(t *testing.T, licenses ...[]lease.Entitlement) *lease.Ledger {
	t.Helper()
	ld := lease.NewLedger()
	ld.Advance(0, in(-400*day))
	for i, lines := range licenses {
		for j := range lines {
			lines[j].Serial = fmt.Sprint(i, "-", j)
			lines[j].Profile = lease.DefaultProfile
			lines[j].Version = "1"
			lines[j].Count = 1
		}
		x := lease.License{ID: fmt.Sprint("L", i), Vendor: "acme", Tenant: "t", Entitlements: lines}
		if r := ld.Apply(uint64(i+1), lease.InstallLicense{License: x}); r.Refusal != nil {
			t.Fatal(r.Refusal)
		}
	}
	ld.Advance(ld.Now().Add(400*day), in(0))
	ld.Apply(100, lease.Tick{})
	return ld
}

func alarmsOf(ld *lease.Ledger) []Alarm { return Source{}.Facts(Read(ld, Scope{})).List() }

func TestExpiredSeatsNeedAPersonOnlyIfThatPersonCanClearTheAlarm(t *testing.T) {
	perpetual := lease.Entitlement{Feature: "cad"}
	trial := func(ago time.Duration, graceDays int) lease.Entitlement {
		return lease.Entitlement{Feature: "mesh", Expiry: in(-ago), GraceDays: graceDays}
	}
	for name, c := range map[string]struct {
		licenses         [][]lease.Entitlement
		severity, advice string
	}{
		"long ago, in a file that is needed": {[][]lease.Entitlement{{perpetual, trial(180*day, 0)}}, Info, "no action is needed"},
		"recently, in a file that is needed": {[][]lease.Entitlement{{perpetual, trial(10*day, 0)}}, Critical, "only for information from 2027-03-21"},
		"the grace days ended recently":      {[][]lease.Entitlement{{perpetual, trial(40*day, 30)}}, Critical, "only for information from 2027-03-21"},
		"long ago, in a file of its own":     {[][]lease.Entitlement{{perpetual}, {trial(180*day, 0)}}, Critical, `"L1" with seatkeeper license remove`},
	} {
		got := alarmsOf(ledgerWith(t, c.licenses...))
		if len(got) != 1 || got[0].Kind != LicenseExpired || got[0].Severity != c.severity || !strings.Contains(got[0].Advice, c.advice) {
			t.Errorf("%s: got %v, want %s with the advice %q", name, got, c.severity, c.advice)
		}
	}
}

func TestAlarmNamesItsEditionAndAFeatureThatContainsASlash(t *testing.T) {
	got := alarmsOf(ledgerWith(t, []lease.Entitlement{{Feature: "cad/pro", Terms: lease.Terms{Variant: "basic"}, Expiry: in(-day), GraceDays: 30}}))
	if len(got) != 1 || got[0].Kind != lease.AlarmGrace || got[0].Tenant != "t" || got[0].Feature != "cad/pro" || got[0].Variant != "basic" {
		t.Errorf("got %v, want the alarm grace for the feature cad/pro of tenant t", got)
	}
}

func TestPriceDatesAreASharedTable(t *testing.T) {
	ld := ledgerWith(t)
	changes := make([]lease.PriceChange, lease.MaxPriceChanges)
	for index, dates := uint64(1000), 0; dates < lease.MaxAllDates*9/10; dates += len(changes) {
		index++
		for i := range changes {
			changes[i] = lease.PriceChange{PriceKey: lease.PriceKey{Vendor: "acme", Feature: fmt.Sprint(index%4, "-", i)}, Cents: int64(index)}
		}
		from := lease.DateOf(today.Truncate(day).Add(time.Duration(index) * day))
		if r := ld.Apply(index, lease.SetPrices{Tenant: "t", Changes: changes, From: from}); r.Refusal != nil {
			t.Fatal(r.Refusal)
		}
	}
	f := Facts{Tables: ld.SharedTables()}
	if got := f.List(); len(got) != 1 || got[0].Kind != TableFilling || got[0].Subject != "price dates" {
		t.Errorf("got %v, want table_filling for the price dates", got)
	}
}

func TestAdviceSaysToSelectTheTenantUnlessTheReaderHasOne(t *testing.T) {
	ld := ledgerWith(t, []lease.Entitlement{{Feature: "cad", Expiry: in(day)}})
	for tenant, want := range map[string]bool{"": true, "t": false} {
		got := Source{}.Facts(Read(ld, Scope{Tenant: "t", Reader: &access.Token{Role: access.Manager, Tenant: tenant}})).List()
		if len(got) != 1 || strings.Contains(got[0].Advice, "--tenant") != want {
			t.Errorf("a reader of the tenant %q gets %v", tenant, got)
		}
	}
}

func TestAdviceForOneServerDoesNotChangeThatOfOtherAlarms(t *testing.T) {
	want := slices.Clone(newAlarm(LicenseExpired, "", "").Steps)
	newAlarm(LicenseExpired, "", "").Steps[0] = "install it on lic2"
	if got := newAlarm(LicenseExpired, "", "").Steps; !slices.Equal(got, want) {
		t.Errorf("a later alarm has the steps %q, want %q", got, want)
	}
}
