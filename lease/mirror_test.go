package lease_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func claimBy(process string) lease.ClaimMirror {
	return lease.ClaimMirror{Tenant: "default", Name: "old", Process: process, StaleAfter: 3 * time.Minute}
}

func cadPool(total int) lease.ExternalChange {
	return lease.ExternalChange{ExternalKey: lease.ExternalKey{Server: "27000@lic1", Vendor: "acme", Feature: "cad"}, ExternalFacts: lease.ExternalFacts{Total: total}}
}

func reportOf(claim, revision uint64, pools ...lease.ExternalChange) lease.UpdateMirror {
	return lease.UpdateMirror{Tenant: "default", Name: "old", Claim: claim, Revision: revision, Pools: pools, Complete: true}
}

func TestOnlyOneProcessAtATimeCanReportTheSeatsOfAThirdPartyServer(t *testing.T) {
	w := newWorld(t, feature("other", 1))
	first := w.must(claimBy("a")).Claim
	w.mustRefuse(lease.Fenced, claimBy("b"))
	w.must(reportOf(first, 0, cadPool(5)))
	w.mustRefuse(lease.StaleRequest, reportOf(first, 0, cadPool(9)))
	w.wait(lease.MirrorTakeover)
	second := w.must(claimBy("b")).Claim
	w.mustRefuse(lease.Fenced, reportOf(first, 0, cadPool(9)))
	w.equal("seats", w.pool("cad").Total, 5)
	w.must(reportOf(second, 0, cadPool(2)))
	w.equal("seats", w.pool("cad").Total, 2)
}

func TestFencingTokensIncreaseWhenANewPoolTakesTheNameOfARenamedOne(t *testing.T) {
	w := newWorld(t, feature("other", 1))
	claim := w.must(claimBy("a")).Claim
	w.must(reportOf(claim, 0, cadPool(1)))
	w.Floor = 1 << 32 // raises all fencing tokens above the log index, as a restore does
	first := w.must(checkout(1, "cad", 1)).Leases[0]
	renamed := cadPool(1)
	renamed.Was = renamed.ExternalKey
	renamed.Version = "2"
	w.must(reportOf(claim, 1, renamed))
	w.must(reportOf(claim, 2, cadPool(1)))
	if second := w.must(checkout(2, "cad", 1)).Leases[0]; second.Token <= first.Token {
		t.Errorf("the fencing token %d follows %d", second.Token, first.Token)
	}
}

func TestSeatCountsFromAThirdPartyServerAreStaleAfterAClusterOutage(t *testing.T) {
	w := newWorld(t, feature("other", 1))
	w.must(reportOf(w.must(claimBy("a")).Claim, 0, cadPool(5)))
	w.Advance(w.Now(), w.Calendar()+lease.Date((4*time.Minute).Milliseconds()))
	w.mustRefuse(lease.NoSeats, request("default", 1, "ann", seatOf("cad")))
}

func TestCapacityHistoryRecordsWhenAThirdPartyServerStopsReporting(t *testing.T) {
	w := newWorld(t, feature("other", 1))
	claim := w.must(claimBy("a")).Claim
	stale := func(want bool) {
		t.Helper()
		w.equal("recounted tenants", len(w.TakeRecounted()), 1)
		w.equal("stale", w.Capacities("")[0].Stale, want)
	}
	w.must(reportOf(claim, 0, cadPool(5)))
	stale(false)
	w.wait(time.Minute)
	w.must(reportOf(claim, 1))
	w.wait(2 * time.Minute)
	w.TakeRecounted()
	w.wait(time.Minute)
	stale(true)
	w.must(reportOf(claim, 2))
	stale(false)
}

// legacySite returns a ledger of log version 4 that tracks a third-party license server with 10 seats of cad and 2 of fem. Of
// the cad seats, two are checked out directly from that server, one is kept free as a safety margin, and a job holds one.
func legacySite(t *testing.T, site lease.Policy) *world {
	w := newWorld(t, feature("other", 1))
	w.equal("error from setting log version 4", w.SetLogVersion(4), error(nil))
	line := func(name string, count int) lease.Entitlement {
		return lease.Entitlement{Feature: name, Version: "9999.0", Count: count, Serial: name, Profile: lease.DefaultProfile}
	}
	w.must(install("default", "mirror-old", line("cad", 10), line("fem", 2)))
	hidden := rule(lease.RuleReserve, "cad", lease.Subject{Type: lease.SubjectProject, Name: "mirror:old"}, 3)
	site.Groups = append(slices.Clip(site.Groups), lease.PolicyGroup{Name: fmt.Sprint("mirror:site-version-", site.Version)})
	site.Rules = append(slices.Clip(site.Rules), hidden)
	w.must(lease.ApplyPolicy{Policy: site, Expected: lease.AnyVersion})
	w.must(legacyStatus)
	w.must(legacyCheckout(1, 2))
	w.must(request("default", 2, "ann", seatOf("cad")))
	return w
}

var legacyStatus = lease.SetNote{Note: lease.Note{Tenant: "default", Key: "mirror/old", Text: `{"active":"p","report_age_ns":5000000000}`}, Keep: lease.MaxNoteTime}

func legacyCheckout(session, seats int) lease.Checkout {
	c := request("default", session, "eve", lease.Item{Feature: "cad", Count: seats})
	c.Principal.Project, c.InstanceID = "mirror:old", "mirror:old"
	return c
}

func TestUpgradeKeepsTheSeatCountsCopiedFromAThirdPartyServer(t *testing.T) {
	site := lease.Policy{Version: 7, Rules: []lease.Rule{rule(lease.RuleMax, "cad", user("bob"), 1)}}
	w := legacySite(t, site)
	w.equal("free seats before the upgrade", w.pool("cad").Free, 6)
	w.equal("error from setting the latest log version", w.SetLogVersion(lease.LatestLogVersion), error(nil))
	policy := w.Policy("")
	w.equal("policy", [3]int{int(policy.Version), len(policy.Rules), len(policy.Groups)}, [3]int{7, 1, 0})
	w.equal("free seats", w.pool("cad").Free, 6)
	w.equal("report age", w.Mirrors("")[0].ReportAge, 5*time.Second)

	w.must(lease.ReserveForMirror{Tenant: "default", Name: "old", Seats: []lease.ReservedSeats{{Feature: "cad", Count: 9}}})
	w.mustRefuse(lease.ReservedForOthers, request("default", 3, "bob", seatOf("cad")))
	impostor := legacyCheckout(4, 1)
	impostor.InstanceID = ""
	w.mustRefuse(lease.Forbidden, impostor)
	w.must(legacyCheckout(5, 6))

	w.wait(3 * time.Minute) // no seat counts arrive from the third-party server, so the last ones become stale
	w.mustRefuse(lease.NoSeats, request("default", 6, "bob", seatOf("fem")))
	w.must(legacyStatus)
	w.must(request("default", 7, "bob", seatOf("fem")))
}

func TestNewProcessTakesOverMirroringOfAThirdPartyServerAfterAnUpgrade(t *testing.T) {
	w := legacySite(t, lease.Policy{})
	w.equal("error from setting the latest log version", w.SetLogVersion(lease.LatestLogVersion), error(nil))
	w.equal("policy version", w.Policy("").Version, uint64(0))
	w.must(lease.MakeBooking{ID: "job", For: time.Hour, Items: []lease.Item{seatOf("cad")}, Only: lease.Principal{User: "bob"}})
	w.mustRefuse(lease.Fenced, claimBy("new"))
	w.wait(lease.MirrorTakeover)
	claim := w.must(claimBy("new")).Claim
	w.equal("licenses", len(w.Licenses("")), 1)
	w.mustRefuse(lease.NoSeats, request("default", 3, "dan", seatOf("cad")))
	w.mustRefuse(lease.Fenced, lease.ReserveForMirror{Tenant: "default", Name: "old"})

	cad := cadPool(10)
	cad.Was = lease.ExternalKey{Vendor: lease.UnknownVendor, Feature: "cad"}
	cad.Begun = []lease.ExternalCheckout{{ID: 1, User: "eve", Host: "ws9", Count: 2}}
	w.must(reportOf(claim, 0, cad))
	p := w.pool("cad")
	w.equal("vendor", p.Vendor, "acme")
	w.equal("in use, booked and free", [3]int{p.InUse, p.Reserved, p.Free}, [3]int{3, 1, 6})
}

func TestDenialRecordSaysThatSeatCountsFromAThirdPartyServerWereStale(t *testing.T) {
	w := newWorld(t, feature("other", 1))
	w.must(reportOf(w.must(claimBy("a")).Claim, 0, cadPool(2)))
	w.must(request("default", 1, "ann", seatOf("cad")))
	w.wait(3 * time.Minute)
	for count := 1; count <= 2; count++ {
		r := w.do(request("default", 1+count, "bob", lease.Item{Feature: "cad", Count: count}))
		w.equal("reason", r.Refusal.Reason, lease.NoSeats)
		w.equal("the message names the cause", strings.Contains(r.Refusal.Message, "mirror old has no current report"), true)
		events := w.TakeEvents()
		w.equal("recorded reason", events[len(events)-1].Reason, lease.StaleReport)
	}
}

func TestRequestLargerThanAThirdPartyPoolMinusItsSafetyMarginIsRefused(t *testing.T) {
	w := newWorld(t, feature("other", 1))
	cad := cadPool(4)
	cad.Headroom = 1
	w.must(reportOf(w.must(claimBy("a")).Claim, 0, cad))
	all := request("default", 1, "ann", lease.Item{Feature: "cad", Count: 4})
	all.Wait = time.Hour
	w.mustRefuse(lease.TooManyRequested, all)
	w.mustRefuse(lease.TooManyRequested, lease.MakeBooking{ID: "job", For: time.Hour, Items: all.Items})
	w.must(request("default", 2, "ann", lease.Item{Feature: "cad", Count: 3}))
}

func TestPolicyGroupWithAReservationOnAThirdPartyServerIsNotReportedAsUnused(t *testing.T) {
	w := newWorld(t, feature("other", 1))
	cad := cadPool(4)
	cad.Reservations = []lease.ExternalReservation{{For: lease.Subject{Type: lease.SubjectGroup, Name: "cfd"}, Seats: 1}}
	w.must(reportOf(w.must(claimBy("a")).Claim, 0, cad))
	found := w.Freeze().ExplainPolicy(lease.Policy{Groups: []lease.PolicyGroup{{Name: "cfd", Members: []string{"ann"}}, {Name: "idle", Members: []string{"bob"}}}})
	w.equal("severities", [2]lease.Severity{found[0].Severity, found[1].Severity}, [2]lease.Severity{lease.FindingOK, lease.FindingWarning})
}
