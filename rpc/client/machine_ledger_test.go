package client

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

func pickOne[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

// randomDocuments returns up to three documents without their headers. It avoids the cases in which a machine counts
// differently: an edition and version has one set of terms, and all entries have the same grace days. With an issue date a year
// earlier, no entry is a trial.
func randomDocuments(r *rand.Rand, date func(days int) string) (documents []string) {
	grace := pickOne(r, "", "grace: 3 days\n")
	terms := map[string]string{}
	expiries := r.Perm(12)
	for range 1 + r.IntN(3) {
		var b strings.Builder
		for range 1 + r.IntN(3) {
			n := expiries[0]
			expiries = expiries[1:]
			version := pickOne(r, "1.0", "1.5", "2.0")
			variant := pickOne(r, "", "variant: pro\n", "variant: std\n")
			if terms[version+variant] == "" {
				terms[version+variant] = pickOne(r, "count: 2\n", "count: uncounted\n") + pickOne(r, "", "end-at-expiry: yes\n")
			}
			b.WriteString(pickOne(r, "feature: cad\n", "feature: cad\n", "feature: cam\n", "package: office\ncomponent: cad\ncomponent: cam\n"))
			fmt.Fprintf(&b, "version: %s\n%s%s%sserial: s%d\n#@attribute: N=%d\n", version, variant, terms[version+variant], grace, n, n)
			fmt.Fprintf(&b, "tz: %s\n", pickOne(r, "+00:00", "+09:00", "-08:00"))
			if n == 11 {
				b.WriteString("expiry: never\n")
			} else {
				fmt.Fprintf(&b, "expiry: %s\n", date(2*n))
			}
			if r.IntN(3) == 0 {
				fmt.Fprintf(&b, "start: %s\n", date(r.IntN(2*n+1)))
			}
		}
		documents = append(documents, b.String())
	}
	return documents
}

func TestMachineLicensesAgreeWithACluster(t *testing.T) {
	signer, key, err := license.GenerateKey("acme")
	if err != nil {
		t.Fatal(err)
	}
	outcomes := map[string]int{}
	for seed := range uint64(400) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			outcomes[compareWithLedger(t, rand.New(rand.NewPCG(seed, 0)), signer, key)]++
		})
	}
	for _, outcome := range []lease.Reason{lease.NoFeature, lease.BadVersion, lease.NotStarted, lease.LicenseExpired, "kept", "ended"} {
		if outcomes[string(outcome)] == 0 && len(outcomes) > 1 {
			t.Errorf("no seed had the outcome %s: %v", outcome, outcomes)
		}
	}
}

// compareWithLedger makes the same request to a ledger and to machine licenses with the same entries. If it is granted, both
// move to a later date.
func compareWithLedger(t *testing.T, r *rand.Rand, signer, key string) (outcome string) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	first := time.Date(2020, 3, 1, 0, 0, 0, 0, time.UTC)
	wall := first.Add(time.Duration(r.IntN(24*24)) * time.Hour)
	ledger := lease.NewLedger()
	ledger.Advance(1, lease.DateOf(wall))
	index := uint64(0)
	apply := func(cmd lease.Command) lease.Reply {
		index++
		return ledger.Apply(index, cmd)
	}
	dir := t.TempDir()
	code := license.MachineCode("own", "acme")
	var lines []lease.Entitlement
	for i, entries := range randomDocuments(r, func(days int) string { return first.AddDate(0, 0, days).Format(time.DateOnly) }) {
		header := fmt.Sprintf("seatkeeper-license/1\nlicense: l%d\nvendor: acme\ntenant: default\ncluster: any\nissued: 2019-03-01\n", i)
		t.Log(header + entries)
		file, err := license.Sign([]byte(header+"machine: "+code+"\n"+entries), signer)
		must(err)
		must(os.WriteFile(filepath.Join(dir, fmt.Sprint(9-i, ".lic")), file, 0o600))
		floating, err := license.Verify(file, []string{key})
		must(err)
		floating.Machines = nil
		if refusal := apply(lease.InstallLicense{License: floating}).Refusal; refusal != nil {
			t.Fatal(refusal)
		}
		lines = append(lines, floating.Lines()...)
	}
	var clock atomic.Int64
	clock.Store(wall.UnixNano())
	c, err := New(Config{LicensePath: dir, VendorKeys: []string{key}, MarkFile: filepath.Join(dir, "clusters.json"),
		Clock:   func() Instant { return Instant(clock.Load()) },
		machine: thisMachine{func(string) (string, error) { return code, nil }, func() time.Time { return time.Unix(0, clock.Load()).UTC() }, dir}})
	must(err)
	defer c.Close(t.Context())
	s, err := c.OpenSession(t.Context(), SessionConfig{})
	must(err)

	it := Item{Feature: pickOne(r, "cad", "cad", "cad", "cam", "office"), Version: pickOne(r, "", "", "1.10", "1.50", "2"), Count: 1,
		Accept: Accept{Variant: pickOne(r, "", "", "pro")}}
	t.Logf("request %+v at %v", it, wall)
	session := lease.SessionRef{ID: lease.SessionID{1}, Digest: lease.SecretDigest{1}}
	want := apply(lease.Checkout{Tenant: lease.DefaultTenant, Session: session, Principal: lease.Principal{User: "ann", Host: "pc"}, Items: []Item{it}})
	got, err := s.Checkout(t.Context(), it)
	if want.Refusal != nil {
		if e, _ := err.(*Error); e == nil || e.Reason != want.Refusal.Reason || e.Final != want.Refusal.Final {
			t.Fatalf("got %v, want %v", err, want.Refusal)
		}
		return string(want.Refusal.Reason)
	}
	must(err)
	l, granted := got[0], want.Leases[0]
	inGrace := func(e lease.Entitlement) bool {
		return e.Feature == it.Feature && e.StandingAt(lease.DateOf(wall)) == lease.InGrace
	}
	have := l.License()
	same := l.Version() == granted.Version && have.ID == granted.Origin.Licence && have.Customer == granted.Origin.Customer &&
		have.Variant == granted.Origin.Variant && have.Attributes == granted.Origin.Attributes &&
		(have.Expires.IsZero() && granted.Origin.End == 0 || have.Expires.Equal(granted.Origin.End.Time()))
	if !same && slices.ContainsFunc(lines, inGrace) {
		return "granted" // a machine prefers any valid entry to one in its grace days, and a cluster only a renewal
	}
	if !same {
		t.Fatalf("got version %s of %+v, want version %s of %+v", l.Version(), have, granted.Version, *granted.Origin)
	}

	l.h.stopKeeping() // the test reloads the seat itself
	wall = wall.Add(time.Duration(r.IntN(15*24)) * time.Hour)
	clock.Store(wall.UnixNano())
	t.Log("running until", wall)
	ledger.Advance(2, lease.DateOf(wall))
	apply(lease.Tick{Agreed: lease.DateOf(wall)})
	kept := len(apply(lease.Renew{Session: session, Held: []lease.Ref{granted.Ref}}).Leases) == 1
	if err := l.h.local.reload(s.holder()); (err == nil) != kept {
		t.Fatalf("the running program got %v, but a cluster keeps its seat: %v", err, kept)
	}
	if kept {
		return "kept"
	}
	return "ended"
}
