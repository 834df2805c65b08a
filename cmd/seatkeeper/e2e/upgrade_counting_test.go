//go:build linux

package e2e

import (
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Log version 7 counts seats by other rules, and moves running leases to the licenses that renew them. A cluster is upgraded under
// load while it has seats that those rules move or put in excess. All licenses have end-at-expiry, so that both the cluster and
// the SDK would end a lease that they consider unlicensed.
func TestRollingUpgradeFromLogVersion6MovesRenewedSeatsAndDrainsOverbookedOnes(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startRelease(t, version6Release)
	o := s.newOffice(t)
	o.overbookGraceDays("mesh", "1")
	o.overbookGraceDays("solver", "2")
	o.renewBesideSuite()
	o.renewLicenseTokens()
	o.renewVersion()
	before := o.leaseList()

	s.rollingUpgradeFrom(t, 6)

	if after := o.leaseList(); after != before {
		t.Fatalf("before the upgrade:\n%safter it:\n%s", before, after)
	}
	o.checkProgramsKeepTheirSeats()
	o.checkRenewedSeatsAreShared()
	o.checkSuiteAndTokensAreFull()
	o.checkOverbookedSeatsDrain("mesh")
	o.checkOverbookedSeatsDrain("solver")
	o.checkProgramsKeepTheirSeats()
	s.waitForSameState(t)
}

// endingEntry returns a license entry that has end-at-expiry. The heading is its first line, such as "feature: cad".
func endingEntry(heading, version, count, expiry string, lines ...string) string {
	_, name, _ := strings.Cut(heading, ": ")
	return fmt.Sprintf("%s\nversion: %s\ncount: %s\nexpiry: %s\nserial: %s-%[4]s\nend-at-expiry: yes\nprofile: %[6]s\n%s\n\n",
		heading, version, count, expiry, name, formatProfile(longGraceProfile), strings.Join(lines, "\n"))
}

// An office runs programs that verify their seats with the vendor's key.
type office struct {
	t        *testing.T
	s        *testCluster
	verifier *proof.Verifier
	programs []*officeProgram
	laptop   *client.Client
	borrowed *client.BorrowedSeat
}

type officeProgram struct {
	*client.Lease
	user string
	seat proof.Seat      // as it was verified at the checkout
	lost <-chan struct{} // stays closed even if the lease becomes valid again
}

func (s *testCluster) newOffice(t *testing.T) *office {
	verifier, err := proof.NewVerifier([]string{s.Vendor.VerifierKey}, false)
	if err != nil {
		t.Fatal(err)
	}
	return &office{t: t, s: s, verifier: verifier}
}

func (o *office) install(id string, entries ...string) {
	o.t.Helper()
	o.s.applyLicenseFile(o.t, "--replace", o.s.signFeatures(o.t, id, strings.Join(entries, "")))
}

func (o *office) checkout(user, feature, version string) (*client.Lease, error) {
	o.t.Helper()
	c := newSDKClient(o.t, o.s.vendorClientConfig(o.t))
	session, err := c.OpenSession(o.t.Context(), client.SessionConfig{Principal: lease.Principal{User: user, Host: user + "-ws"}})
	if err != nil {
		o.t.Fatal(err)
	}
	leases, err := session.Checkout(o.t.Context(), client.Item{Feature: feature, Version: version, Count: 1})
	if err != nil {
		return nil, err
	}
	return leases[0], nil
}

// start starts a program that needs a version of a feature, once for each user.
func (o *office) start(feature, version string, users ...string) {
	o.t.Helper()
	for _, user := range users {
		l, err := o.checkout(user, feature, version)
		if err != nil {
			o.t.Fatalf("%s gets no seat of %s %s: %v", user, feature, version, err)
		}
		seat, err := o.verifier.Check(o.statement(l), proof.Want{Ref: l.Ref(), Item: lease.Item{Feature: feature}}, time.Now())
		if err != nil {
			o.t.Fatal(err)
		}
		o.programs = append(o.programs, &officeProgram{Lease: l, user: user, seat: seat, lost: l.Lost()})
	}
}

func (o *office) exit(feature, user string) {
	o.t.Helper()
	at := slices.IndexFunc(o.programs, func(p *officeProgram) bool { return p.Feature() == feature && p.user == user })
	if err := o.programs[at].CheckIn(o.t.Context()); err != nil {
		o.t.Fatalf("check-in of %s by %s: %v", feature, user, err)
	}
	o.programs = slices.Delete(o.programs, at, at+1)
}

func (o *office) wantNoSeat(feature string) {
	o.t.Helper()
	if _, err := o.checkout("newcomer", feature, ""); client.ReasonOf(err) != lease.NoSeats {
		o.t.Fatalf("a further checkout of %s: %v, want no_seats", feature, err)
	}
}

// statement sends a heartbeat that requests a proof.
func (o *office) statement(l *client.Lease) *proof.Statement {
	o.t.Helper()
	nonce := proof.NewNonce()
	signed, err := l.Session().Prove(o.t.Context(), nonce)
	if err != nil {
		o.t.Fatalf("no proof for %s: %v", l.Feature(), err)
	}
	st, err := o.verifier.Open(signed, nonce)
	if err != nil {
		o.t.Fatalf("the proof for %s, whose lease is %s %s: %v", l.Feature(), l.State(), l.Reason(), err)
	}
	return st
}

// overbookGraceDays runs four programs on two seats. Log version 6 adds the seats in their grace days to those of the renewal.
func (o *office) overbookGraceDays(feature, renewedVersion string) {
	day := func(offset int) string { return time.Now().UTC().AddDate(0, 0, offset).Format(time.DateOnly) }
	o.install(feature+"-old", endingEntry("feature: "+feature, "1", "2", day(-3), "grace: 14 days"))
	o.install(feature+"-new", endingEntry("feature: "+feature, renewedVersion, "2", day(363), "grace: 14 days", "start: "+day(-2)))
	o.start(feature, "1", "ann", "bob", "cy", "dan")
}

// renewBesideSuite fills two separate seats of paint and two seats of a suite, and upgrades the separate ones.
func (o *office) renewBesideSuite() {
	o.install("paint", endingEntry("feature: paint", "1", "2", "2098-06-30"))
	o.install("studio", endingEntry("suite: studio", "1", "2", "2098-06-30", "component: paint", "component: sculpt"))
	o.start("paint", "1", "ann", "bob", "cy", "dan")
	o.install("paint", endingEntry("feature: paint", "2", "2", "2099-06-30"))
}

// renewLicenseTokens spends all license tokens on two seats of cam, and renews both entries with the next version.
func (o *office) renewLicenseTokens() {
	install := func(version, expiry string) {
		o.install("tokens", endingEntry("feature: units", version, "10", expiry), endingEntry("feature: cam", version, "uncounted", expiry, "tokens: 5 of units"))
	}
	install("1", "2098-06-30")
	o.start("cam", "1", "ann", "bob")
	install("2", "2099-06-30")
}

// renewVersion renews cad while all four seats are in use: ann has two windows, bob has one, cy's seat lingers and dan's is
// borrowed.
func (o *office) renewVersion() {
	install := func(version, expiry string) {
		o.install("cad", endingEntry("feature: cad", version, "4", expiry, "linger: 1h", "borrow: 96h"))
	}
	install("1", "2098-06-30")
	o.start("cad", "1", "ann", "ann", "bob", "cy")
	o.exit("cad", "cy")
	o.laptop = newSDKClient(o.t, o.s.vendorClientConfig(o.t))
	var err error
	o.borrowed, err = o.laptop.Borrow(o.t.Context(), client.BorrowConfig{Item: client.Item{Feature: "cad"}, For: time.Hour, Folder: o.t.TempDir()})
	if err != nil {
		o.t.Fatal(err)
	}
	install("2", "2099-06-30")
}

// leaseList describes the office's leases by what the upgrade must not change.
func (o *office) leaseList() string {
	var lines []string
	for _, feature := range []string{"mesh", "solver", "paint", "cam", "cad"} {
		for _, l := range o.s.leases(o.t, feature) {
			lines = append(lines, fmt.Sprintln(feature, l.User, l.Id, l.FencingToken, l.Since, l.GetUntil()))
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

// checkProgramsKeepTheirSeats also repeats the verification that the SDK does once an hour.
func (o *office) checkProgramsKeepTheirSeats() {
	o.t.Helper()
	for _, p := range o.programs {
		if _, err := o.verifier.Recheck(o.statement(p.Lease), p.seat, time.Now()); err != nil {
			o.t.Errorf("%s would lose seat %v of %s at the next verification: %v", p.user, p.Seats(), p.Feature(), err)
		}
		select {
		case <-p.lost:
			o.t.Errorf("%s lost the seat of %s: %s", p.user, p.Feature(), p.Reason())
		default:
		}
		if p.Ref() != p.seat.Ref {
			o.t.Errorf("%s holds lease %v of %s, want %v", p.user, p.Ref(), p.Feature(), p.seat.Ref)
		}
	}
}

func (o *office) checkRenewedSeatsAreShared() {
	for _, l := range o.s.leases(o.t, "cad") {
		if l.Version != "2" {
			o.t.Errorf("the %s lease of %s has version %s, want 2", l.State, l.User, l.Version)
		}
	}
	o.start("cad", "1", "ann")
	o.start("cad", "2", "bob", "cy")
	o.wantNoSeat("cad")
	o.wantSeats("cad", 4, 4, 0)

	ref := o.borrowed.Claims.Ref()
	if err := o.laptop.RenewBorrowed(o.t.Context(), o.borrowed, 48*time.Hour); err != nil {
		o.t.Fatalf("renewal of the borrowed seat: %v", err)
	}
	if claims := o.borrowed.Claims; !o.borrowed.Valid() || claims.Ref() != ref || claims.Version != "2" {
		o.t.Errorf("the renewed borrow token is for %+v, want lease %v with version 2", claims, ref)
	}
	if err := o.laptop.ReturnBorrowed(o.t.Context(), o.borrowed); err != nil {
		o.t.Errorf("return of the borrowed seat: %v", err)
	}
}

// checkSuiteAndTokensAreFull checks that each of these products grants only what its holders release.
func (o *office) checkSuiteAndTokensAreFull() {
	o.wantSeats("studio", 2, 2, 0)
	o.wantSeats("units", 10, 10, 0)
	o.start("paint", "1", "ann", "bob", "cy", "dan") // second windows
	o.wantNoSeat("paint")
	o.wantNoSeat("sculpt")

	o.start("cam", "2", "ann")
	o.wantNoSeat("cam")
	o.exit("cam", "bob")
	o.start("cam", "2", "eve")
	o.wantNoSeat("cam")
}

func (o *office) checkOverbookedSeatsDrain(feature string) {
	for exited, user := range []string{"ann", "cy", "dan"} {
		o.wantSeats(feature, 2, int32(4-exited), int32(2-exited))
		o.wantNoSeat(feature)
		o.exit(feature, user)
	}
	o.start(feature, "1", "eve")
	o.wantNoSeat(feature)
	o.wantSeats(feature, 2, 2, 0)
}

// wantSeats checks the sums over the pools of a feature.
func (o *office) wantSeats(feature string, total, inUse, over int32) {
	o.t.Helper()
	var sum pb.PoolStatus
	for _, p := range o.s.status(o.t).Pools {
		if p.Feature == feature {
			sum.Total += p.Total
			sum.InUse += p.InUse
			sum.OverUse += p.OverUse
		}
	}
	if sum.Total != total || sum.InUse != inUse || sum.OverUse != over {
		o.t.Errorf("%s has %d seats, %d in use and %d over, want %d, %d and %d", feature, sum.Total, sum.InUse, sum.OverUse, total, inUse, over)
	}
}

// The SDK of log version 6 does not know that a lease can move, and enforces end-at-expiry itself. Its programs must keep a seat
// that has moved, and accept it for a second window.
func TestReleasedSDKAcceptsASeatThatHasMoved(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	program := buildAgainstRelease(t, version6Release, "runningprogram")
	separate := func(version, expiry string) string { return endingEntry("feature: cad", version, "1", expiry) }
	suite := func(version, expiry string) string {
		return endingEntry("suite: studio", version, "1", expiry, "component: cad")
	}
	tokens := func(version, expiry string) string {
		return endingEntry("feature: units", version, "5", expiry) + endingEntry("feature: cad", version, "uncounted", expiry, "tokens: 5 of units")
	}
	for name, c := range map[string]struct {
		before, after func(version, expiry string) string
	}{
		"renewed separate seats":      {separate, separate},
		"a renewed suite":             {suite, suite},
		"renewed license tokens":      {tokens, tokens},
		"trade-in for a suite":        {separate, suite},
		"trade-in for license tokens": {separate, tokens},
	} {
		t.Run(name, func(t *testing.T) {
			s := startProvingNode(t, plain())
			s.applyLicenseFile(t, s.signFeatures(t, "order", c.before("1", "2098-06-30")))
			first := s.startRunningProgram(t, program)
			held, granted := strings.CutSuffix(first(), " 2098")
			if !granted {
				t.Fatalf("the first window prints %q", held)
			}

			s.applyLicenseFile(t, "--replace", s.signFeatures(t, "order", c.after("2", "2099-06-30")))
			if l := s.leases(t, "cad"); len(l) != 1 || l[0].Version != "2" {
				t.Fatalf("the lease has not moved: %v", l)
			}
			eventually(t, "the first window to verify the new license", func() error {
				switch got := first(); got {
				case held + " 2098":
					return errNotYet
				case held + " 2099":
				default:
					t.Fatalf("the first window prints %q, want lease %s", got, held)
				}
				return nil
			})
			if got := s.startRunningProgram(t, program)(); !strings.HasSuffix(got, " 2099") {
				t.Errorf("the second window prints %q", got)
			}
			if l := s.leases(t, "cad"); len(l) != 2 || l[0].Charge != l[1].Charge {
				t.Errorf("the two windows do not share a seat: %v", l)
			}
		})
	}
}

// startRunningProgram starts a build of testdata/runningprogram. The returned function makes it report on its seat of cad.
func (s *testCluster) startRunningProgram(t *testing.T, program string) (report func() string) {
	t.Helper()
	cmd := exec.Command(program, "cad", s.Vendor.VerifierKey)
	input, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	env := s.clientEnv()
	env["XDG_CONFIG_HOME"] = t.TempDir()
	p := startProcess(t, environment(env), cmd)
	return func() string {
		_, _ = io.WriteString(input, "\n") // a program that got no seat has printed the reason and exited
		return p.line()
	}
}
