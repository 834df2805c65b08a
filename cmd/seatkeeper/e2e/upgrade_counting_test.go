//go:build linux

package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Log version 7 counts seats by other rules, and moves running leases to the licenses that renew them. The recorded node of log
// version 6 has such leases. All of its licenses have end-at-expiry, so that both the cluster and the SDK would end a lease that
// they consider unlicensed. Each license was renewed with version 2 while version 1 was in use:
//
//	paint  ann, bob, cy and dan fill two separate seats and two seats of the suite studio; only the separate ones were renewed
//	cam    ann and bob spend all 10 license tokens of units
//	cad    four seats: ann has two windows, bob has one, cy's seat lingers and a laptop has borrowed the last one
func TestDataOfLogVersion6MovesRenewedSeatsWhenItIsOpened(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	dir := t.TempDir()
	unpack(t, filepath.Join(releasedDir, "v6", "renewals.tgz"), dir)
	s := startCluster(t, withReleasedFiles(dir)...)
	o := s.newOffice(t)

	var after []string
	for _, feature := range officeFeatures {
		for _, l := range s.leases(t, feature) {
			after = append(after, fmt.Sprintln(feature, l.User, l.Id, l.FencingToken))
		}
	}
	slices.Sort(after)
	if before, after := string(readAll(t, filepath.Join(dir, "leases.txt"))), strings.Join(after, ""); after != before {
		t.Fatalf("before the upgrade:\n%safter it:\n%s", before, after)
	}

	o.resumePrograms(filepath.Join(dir, "programs"))
	if len(o.programs) != 9 {
		t.Fatalf("%d programs have resumed, want 9", len(o.programs))
	}
	o.checkRenewedSeatsAreShared()
	o.checkSuiteAndTokensAreFull()
	o.checkProgramsKeepTheirSeats()
	s.mustSucceed(t, "return", "--all", "--folder", filepath.Join(dir, "borrowed"))
}

var officeFeatures = []string{"paint", "cam", "cad"}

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

// openSession resumes the session in a state file. If stateFile is empty, it opens a new session.
func (o *office) openSession(user, stateFile string) *client.Session {
	o.t.Helper()
	c := newSDKClient(o.t, o.s.vendorClientConfig(o.t))
	session, err := c.OpenSession(o.t.Context(), client.SessionConfig{Principal: lease.Principal{User: user, Host: user + "-ws"}, StateFile: stateFile})
	if err != nil {
		o.t.Fatal(err)
	}
	return session
}

func (o *office) checkout(user, feature, version string) (*client.Lease, error) {
	o.t.Helper()
	leases, err := o.openSession(user, "").Checkout(o.t.Context(), client.Item{Feature: feature, Version: version, Count: 1})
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
		o.addProgram(user, l)
	}
}

// resumePrograms resumes the programs whose state files are in a directory. A file's name begins with the user's.
func (o *office) resumePrograms(dir string) {
	o.t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*.json"))
	if err != nil {
		o.t.Fatal(err)
	}
	for _, file := range files {
		user, _, _ := strings.Cut(filepath.Base(file), "-")
		for _, l := range o.openSession(user, file).Leases() {
			o.addProgram(user, l)
		}
	}
}

func (o *office) addProgram(user string, l *client.Lease) {
	o.t.Helper()
	seat, err := o.verifier.Check(o.statement(l), proof.Want{Ref: l.Ref(), Item: lease.Item{Feature: l.Feature()}}, time.Now())
	if err != nil {
		o.t.Fatal(err)
	}
	o.programs = append(o.programs, &officeProgram{Lease: l, user: user, seat: seat, lost: l.Lost()})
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

// leaseList describes the office's leases by what a move must not change.
func (o *office) leaseList() string {
	var lines []string
	for _, feature := range officeFeatures {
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
	o.wantSeats("cad", 4, 4)
}

// checkSuiteAndTokensAreFull checks that each of these products grants only what its holders release.
func (o *office) checkSuiteAndTokensAreFull() {
	o.wantSeats("studio", 2, 2)
	o.wantSeats("units", 10, 10)
	o.start("paint", "1", "ann", "bob", "cy", "dan") // second windows
	o.wantNoSeat("paint")
	o.wantNoSeat("sculpt")

	o.start("cam", "2", "ann")
	o.wantNoSeat("cam")
	o.exit("cam", "bob")
	o.start("cam", "2", "eve")
	o.wantNoSeat("cam")
}

// wantSeats checks the sums over the pools of a feature.
func (o *office) wantSeats(feature string, total, inUse int32) {
	o.t.Helper()
	var sum pb.PoolStatus
	for _, p := range o.s.status(o.t).Pools {
		if p.Feature == feature {
			sum.Total += p.Total
			sum.InUse += p.InUse
			sum.OverUse += p.OverUse
		}
	}
	if sum.Total != total || sum.InUse != inUse || sum.OverUse != 0 {
		o.t.Errorf("%s has %d seats, %d in use and %d over, want %d, %d and 0", feature, sum.Total, sum.InUse, sum.OverUse, total, inUse)
	}
}
