package cluster

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
)

func TestLeaderRefusesOnlyTheStartsOfATenantThatFloodsTheHistory(t *testing.T) {
	t.Parallel()
	n := &loggingNode{t: t, cfg: testConfig(t, "n", filepath.Join(t.TempDir(), "n"), 1)}
	n.cfg.History = history.Retention{UsageMiB: 1}
	n.Node = start(t, n.cfg)
	leaderOf(t, n.Node)
	trial := licenseOf(1000).(lease.InstallLicense)
	trial.License.Tenant = "trial"
	trial.License.Entitlements[0].Serial = "2"
	n.apply(licenseOf(5))
	n.apply(trial)

	var last lease.Checkout
	var err error
	for i := 0; err == nil && i < 1000; i++ {
		c := checkoutOf(1)
		c.Tenant = "trial"
		c.Session.ID = lease.SessionID{9, byte(i), byte(i >> 8)}
		if _, err = n.Propose(t.Context(), c); err == nil {
			last = c
		}
	}
	if !errors.Is(err, ErrOverloaded) || !strings.Contains(err.Error(), "history.usage_mib") {
		t.Fatalf("the flood ended with the error %v", err)
	}
	booking := lease.MakeBooking{Tenant: "trial", ID: "job", Items: last.Items, For: time.Minute}
	for _, cmd := range []lease.Command{booking, lease.HoldBooking{MakeBooking: booking}, lease.Borrow{Tenant: "trial"}} {
		if _, err := n.Propose(t.Context(), cmd); !errors.Is(err, ErrOverloaded) {
			t.Errorf("%T: %v", cmd, err)
		}
	}

	last.Session.Seq++
	n.apply(lease.CheckIn{Session: last.Session, Close: true})
	n.apply(checkoutOf(2))
}

func TestUsedUpShareOfDenialsChangesNoAnswer(t *testing.T) {
	t.Parallel()
	startWith := func(keep history.Retention) *loggingNode {
		n := &loggingNode{t: t, cfg: testConfig(t, "n", filepath.Join(t.TempDir(), "n"), 1)}
		n.cfg.History = keep
		n.Node = start(t, n.cfg)
		leaderOf(t, n.Node)
		for i, tenant := range []string{lease.DefaultTenant, "other"} {
			n.apply(lease.InstallLicense{License: lease.License{ID: "l", Vendor: "acme", Tenant: tenant, Entitlements: []lease.Entitlement{
				{Feature: "cad", Version: "1", Serial: fmt.Sprint(i), Count: 3, Profile: lease.Profile{Lifespan: lease.MaxTTL}}}}})
			n.apply(lease.ApplyPolicy{Policy: lease.Policy{Tenant: tenant, Rules: []lease.Rule{
				{Kind: lease.RuleExclude, Feature: "cad", Who: lease.Subject{Type: lease.SubjectUser, Name: "u0"}}}}})
		}
		return n
	}
	flooded, roomy := startWith(history.Retention{DenialsMiB: 1}), startWith(history.Retention{})
	answers := map[string]int{}
	compare := func(cmd lease.Command) {
		answer := func(n *loggingNode) string {
			applied, err := n.Propose(t.Context(), cmd)
			if r := applied.Reply.Refusal; r != nil {
				answers[string(r.Reason)]++
				return fmt.Sprint(r.Reason, r.Final, applied.Reply.Place != nil)
			}
			return fmt.Sprint(err, len(applied.Reply.Leases), len(applied.Reply.Released), applied.Reply.Place != nil)
		}
		if got, want := answer(flooded), answer(roomy); got != want {
			t.Fatalf("%+v: got %s, want %s", cmd, got, want)
		}
	}
	request := func(i int, tenant, user, feature string, count int) lease.Checkout {
		c := checkoutOf(1)
		c.Tenant, c.Principal.User, c.Items = tenant, user, []lease.Item{{Feature: feature, Count: count}}
		c.Session.ID = lease.SessionID{9, byte(i), byte(i >> 8)}
		return c
	}
	const flood = history.SharePerMiB + 20
	for i := range flood {
		compare(request(i, lease.DefaultTenant, "loop", "unlicensed", 1))
	}

	seed := rand.Uint64()
	t.Log("seed", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	var open []lease.SessionRef
	for i := range 400 {
		if at := r.IntN(20); at < len(open) {
			open[at].Seq++
			compare(lease.CheckIn{Session: open[at], Close: true})
			open = slices.Delete(open, at, at+1)
			continue
		}
		c := request(flood+i, pick(lease.DefaultTenant, lease.DefaultTenant, "other", "unknown"), pick("u0", "u1", "u2"), pick("cad", "cad", "plugin"), 1+r.IntN(4))
		if r.IntN(5) == 0 {
			c.Wait = time.Hour
		}
		compare(c)
		open = append(open, c.Session)
	}
	t.Log(answers)

	err := flooded.History().Read(t.Context(), func(r *history.Reader) error {
		c, err := r.RecordCoverage(&history.Filter{Tenant: lease.DefaultTenant}, 0, 0, history.Denials)
		if len(c.Omissions) == 0 {
			t.Error("the flood did not use up the share")
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
