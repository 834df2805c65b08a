package lease_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// jobStep returns a checkout by session n that uses the seats that were booked under the ID "job".
func jobStep(n byte, name, host, feature string, count int) lease.Checkout {
	return withBooking(asUser(checkout(n, feature, count), name, host), "job")
}

// leaseList lists the leases as an operator sees them.
func (w *world) leaseList() string {
	var list []string
	leases, _ := w.Leases(lease.Filter{}, 0, 100)
	for _, l := range leases {
		list = append(list, fmt.Sprintf("%s:%s=%d %s@%s/%s", l.Feature, l.Version, l.Count, l.Principal.User, l.Principal.Host, l.Principal.Project))
	}
	slices.Sort(list)
	return fmt.Sprint(list)
}

func TestBookingRestrictedToAUserOrProjectRefusesOtherClients(t *testing.T) {
	w := newWorld(t, feature("cad", 2), feature("mesh", 1))
	job := jobBooking("job", annsJob, 2)
	job.Only = lease.Principal{User: "ann"}
	w.must(job)
	w.mustRefuse(lease.Forbidden, jobStep(1, "bob", "node-1", "cad", 1))
	w.must(withItem(jobStep(2, "ann", "node-2", "cad", 1), "mesh", 1))
	w.equal("holders", w.leaseList(), "[cad:2026.0=1 ann@node-2/wing mesh:2026.0=1 ann@node-2/wing]")

	w.must(lease.CancelBooking{ID: "job"})
	job = jobBooking("job", annsJob, 1)
	job.Only = lease.Principal{Project: "wing"}
	w.must(job)
	program := jobStep(3, "bob", "node-1", "cad", 1)
	w.mustRefuse(lease.Forbidden, program)
	program.Principal.Project = "wing"
	w.must(program)
}

func TestClientInheritsJobPermissionsOnlyForBookedSeats(t *testing.T) {
	w := newWorld(t, feature("cad", 5), feature("secret", 1), feature("mesh", 1))
	w.policy(rule(lease.RuleExclude, "cad", user("bob"), 0), rule(lease.RuleInclude, "secret", user("ann"), 0))
	w.must(jobBooking("job", annsJob, 1))
	w.mustRefuse(lease.NotIncluded, withItem(jobStep(1, "bob", "desk", "cad", 1), "secret", 1))
	w.mustRefuse(lease.Excluded, jobStep(1, "bob", "desk", "cad", 2))
	granted := w.must(withItem(jobStep(1, "bob", "desk", "cad", 1), "mesh", 1)).Leases
	w.equal("holders", w.leaseList(), "[cad:2026.0=1 ann@desk/wing mesh:2026.0=1 bob@desk/]")
	w.equal("reported user", granted[0].ReportedUser(), "bob")
	w.mustRefuse(lease.ReservedForOthers, jobStep(2, "bob", "desk", "cad", 1))

	w.must(lease.CancelBooking{ID: "job"})
	w.TakeEvents()
	w.must(lease.CheckIn{Session: session(1)})
	ended := w.TakeEvents()
	w.equal("users of the usage records", ended[0].Principal.User+" "+ended[1].Principal.User, "ann bob")
}

func TestCheckoutInheritsJobPermissionsWhenItSpendsBookedLicenseTokens(t *testing.T) {
	w := newWorld(t, feature("units", 20), tokenPriced("render", 2))
	w.policy(rule(lease.RuleInclude, "render", user("ann"), 0), rule(lease.RuleMax, "units", user("ann"), 4))
	job := jobBooking("job", annsJob, 4)
	job.Items[0].Feature = "units"
	w.must(job)
	w.mustRefuse(lease.NotIncluded, jobStep(1, "app", "pod", "render", 3))
	w.must(jobStep(1, "app", "pod", "render", 2))
	w.equal("holders", w.leaseList(), "[render:2026.0=2 ann@pod/wing]")
	w.mustRefuse(lease.MaxReached, checkoutBy(2, "ann", "render", 1))
}

func TestJobInheritsTheSeatLimitAndLingerTimeOfItsOwner(t *testing.T) {
	w := newWorld(t, shared("cad", 5, 4), feature("mesh", 1))
	perUser := lease.Rule{Kind: lease.RuleMax, Feature: "cad", Per: lease.SubjectUser, Seats: 1}
	w.policy(perUser, lease.Rule{Kind: lease.RuleLinger, Who: user("ann"), Time: time.Hour})
	w.must(jobBooking("job", annsJob, 1))
	w.must(withItem(jobStep(1, "app", "pod", "cad", 1), "mesh", 1))
	w.must(jobStep(2, "app", "pod", "cad", 1))
	w.equal("seats that two processes use", w.used("cad"), 1)
	w.must(lease.CancelBooking{ID: "job"})
	w.mustRefuse(lease.MaxReached, checkoutBy(3, "ann", "cad", 1))
	w.must(checkoutBy(4, "app", "cad", 1))

	w.must(lease.CheckIn{Session: session(1)})
	w.must(lease.CheckIn{Session: session(2)})
	w.equal("seats of cad and mesh", [2]int{w.used("cad"), w.used("mesh")}, [2]int{2, 0})
	// The job's seat still lingers and counts toward the seat limit of the job's user.
	w.mustRefuse(lease.MaxReached, asUser(checkout(5, "cad", 1), "app", "pod"))
}

func TestJobOwnerDoesNotReplaceTheAuthenticatedUserOfAQueuedCheckout(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(jobBooking("job", annsJob, 1))
	w.must(jobStep(1, "app", "pod", "cad", 1))
	step := jobStep(2, "bob", "desk", "cad", 1)
	step.UserVerified = true
	step.Wait = time.Minute
	w.mustRefuse(lease.InQueue, step)
	w.Ledger = w.backup()
	w.must(lease.CheckIn{Session: session(1)})
	w.equal("holders", w.leaseList(), "[cad:2026.0=1 bob@desk/wing]")
}

func TestQueuedJobStepInheritsThePermissionsOfTheJobOwner(t *testing.T) {
	w := newWorld(t, feature("cad", 3))
	w.policy(rule(lease.RuleInclude, "cad", user("ann"), 0))
	w.must(jobBooking("job", annsJob, 1))
	w.must(jobStep(1, "app", "pod-1", "cad", 1))
	step := jobStep(2, "app", "pod-2", "cad", 1)
	step.Wait = time.Minute
	w.mustRefuse(lease.InQueue, step)
	w.must(lease.CheckIn{Session: session(1)})
	w.equal("holders", w.leaseList(), "[cad:2026.0=1 ann@pod-2/wing]")
}

func TestSeatBorrowedByAJobKeepsItsUserAndProjectAfterARestore(t *testing.T) {
	w := newWorld(t, borrowable("cad", 2, 168))
	w.must(newBorrowKey("a"))
	w.policy(rule(lease.RuleInclude, "cad", user("ann"), 0))
	backup := w.backup()
	w.must(jobBooking("job", annsJob, 1))
	w.must(jobStep(1, "app", "pod", "cad", 1))
	w.must(lease.Borrow{Session: session(1), Item: seatOf("cad"), For: day})
	w.restoreBackup(backup)
	w.equal("holders", w.leaseList(), "[cad:2026.0=1 ann@pod/wing]")
}

// mirrorSite is a ledger that receives a sequence of usage reports from a third-party license server.
type mirrorSite struct {
	*world
	claim, revision, checkouts uint64
}

func newMirrorSite(t *testing.T, pools ...lease.ExternalChange) *mirrorSite {
	s := &mirrorSite{world: newWorld(t, feature("other", 1))}
	s.claim = s.must(claimBy("a")).Claim
	s.report(pools...)
	return s
}

func (s *mirrorSite) report(pools ...lease.ExternalChange) {
	s.t.Helper()
	s.must(reportOf(s.claim, s.revision, pools...))
	s.revision++
}

// listed adds a new checkout of one seat to a third-party license server's usage report for a pool.
func (s *mirrorSite) listed(pool lease.ExternalChange, name, host, version string) lease.ExternalChange {
	s.checkouts++
	pool.Begun = append(pool.Begun, lease.ExternalCheckout{ID: s.checkouts, User: name, Host: host, Version: version, Count: 1})
	return pool
}

func TestSeatHeldByAJobCountsOnceIfAThirdPartyServerAlsoReportsIt(t *testing.T) {
	s := newMirrorSite(t, cadPool(2))
	s.must(jobBooking("job", annsJob, 1))
	s.must(jobStep(1, "app", "pod", "cad", 1))
	s.report(s.listed(cadPool(2), "app", "pod", ""))
	s.equal("seats in use", s.used("cad"), 1)
	s.must(booking("next", seatOf("cad")))
}

func TestThirdPartyCheckoutUsesABookingOnlyIfTheUserOrHostMatches(t *testing.T) {
	ann := lease.Principal{User: "ann"}
	annOnNode := lease.Principal{User: "ann", Host: "node-1"}
	for _, c := range []struct {
		job, only        lease.Principal
		user, host, want string
	}{
		{annOnNode, lease.Principal{}, "bob", "desk", "bob@desk/mirror:old"},
		{annOnNode, lease.Principal{}, "app", "node-1", "ann@node-1/"},
		{annOnNode, ann, "bob", "node-1", "bob@node-1/mirror:old"},
		{annOnNode, ann, `CORP\Ann`, "node-2", "ann@node-2/"},
		{annOnNode, annOnNode, "ann", "node-2", "ann@node-2/mirror:old"},
		{lease.Principal{Host: "node-1"}, lease.Principal{}, "bob", "desk", "bob@desk/mirror:old"},
		{ann, lease.Principal{}, "ann", "pod", "ann@pod/"},
		{ann, lease.Principal{}, "bob", "desk", "bob@desk/mirror:old"},
		{lease.Principal{}, lease.Principal{}, "app", "pod", "app@pod/"},
	} {
		s := newMirrorSite(t, cadPool(2))
		job := jobBooking("job", c.job, 1)
		job.Only = c.only
		s.must(job)
		s.report(s.listed(cadPool(2), c.user, c.host, ""))
		if got := s.leaseList(); !strings.HasSuffix(got, c.want+"]") {
			t.Errorf("job %v for only %v: the checkout of %s on %s gives %s, want %s", c.job, c.only, c.user, c.host, got, c.want)
		}
	}
}

func TestThirdPartyCheckoutPrefersABookingOfTheSameUser(t *testing.T) {
	s := newMirrorSite(t, cadPool(2))
	s.must(jobBooking("first", lease.Principal{User: "ann"}, 1))
	s.must(jobBooking("second", lease.Principal{User: "bob"}, 1))
	s.report(s.listed(cadPool(2), "bob", "desk", ""))
	s.equal("used seats of the second booking", s.ListBookings("", 2)[1].Lines[0].Used, 1)
}

func TestThirdPartyCheckoutIsNotMatchedToAJobThatUsesAnotherVersion(t *testing.T) {
	version := func(v string) lease.ExternalChange {
		pool := cadPool(1)
		pool.Version = v
		return pool
	}
	for _, booked := range []bool{false, true} {
		for _, requested := range []string{"", "1.0"} {
			s := newMirrorSite(t, version("1.0"), version("2.0"))
			it := lease.Item{Feature: "cad", Version: requested, Count: 1}
			if booked {
				s.must(lease.MakeBooking{ID: "job", Items: []lease.Item{it}, For: day, Only: lease.Principal{User: "ann"}})
			} else {
				s.must(request("default", 1, "ann", it))
			}
			other := request("default", 2, "bob", lease.Item{Feature: "cad", Version: "2.0", Count: 1})
			s.report(s.listed(version("2.0"), "ann", "h", "2.0"))
			if requested != "" { // a job that requests no version could itself have made the third-party checkout of 2.0
				s.mustRefuse(lease.NoSeats, other)
			}
			s.report(s.listed(version("1.0"), "ann", "h", "1.0"))
			s.equal("holders", s.leaseList(), "[cad:1.0=1 ann@h/ cad:2.0=1 ann@h/mirror:old]")
			s.mustRefuse(lease.NoSeats, other)
		}
	}
}

func TestJobProcessesShareTheBookedSeatEvenIfAnotherPoolIsFree(t *testing.T) {
	w := newWorld(t, soldAs("basic", shared("cad", 1, 4)), soldAs("pro", shared("cad", 1, 4)))
	job := jobBooking("job", annsJob, 1)
	job.Items[0].Accept.Variant = "pro"
	w.must(job)
	w.must(jobStep(1, "app", "pod", "cad", 1))
	w.must(jobStep(2, "app", "pod", "cad", 1))
	w.equal("seats in use", w.used("cad"), 1)
}

func TestThirdPartyCheckoutCountsAgainstALicenseFromTheSameVendor(t *testing.T) {
	pool := cadPool(2)
	pool.Version = "2026.0"
	pool.UseLicense = true
	s := newMirrorSite(t)
	other := license("other", feature("cad", 1))
	other.Vendor = "able"
	s.must(lease.InstallLicense{License: other})
	s.must(lease.InstallLicense{License: license("renewed", inVersion(feature("cad", 2), "2027.0"))})
	s.report(s.listed(pool, "bob", "desk", ""))
	s.equal("holders", s.leaseList(), "[cad:2027.0=1 bob@desk/mirror:old]")
}

// A user has two leases, and a third-party license server reports one checkout by that user. The checkout must be matched to the
// older lease, not to the one that comes first in the lease table, because other tenants affect the order of that table.
func TestCheckoutOnAThirdPartyServerIsMatchedToTheOldestLeaseOfItsUser(t *testing.T) {
	s := newMirrorSite(t, cadPool(3))
	s.must(checkoutBy(1, "bob", "cad", 1))
	older := s.must(asUser(checkout(2, "cad", 1), "ann", "desk")).Leases[0]
	s.must(lease.CheckIn{Session: session(1)})
	s.must(asUser(checkout(3, "cad", 1), "ann", "desk"))
	s.report(s.listed(cadPool(3), "ann", "desk", ""))

	view := s.Freeze()
	var matched []lease.ID
	for _, h := range view.ExternalCheckouts {
		for slot, l := range view.Leases {
			if slot == h.Parts[0].Lease {
				matched = append(matched, l.ID)
			}
		}
	}
	s.equal("matched leases", fmt.Sprint(matched), fmt.Sprint([]lease.ID{older.ID}))
}
