//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const vendorTerms = "borrow: 24h\nmax-lease-time: 10m\nborrow-reclaim: off\nend-at-expiry: yes"

func TestReleasedSDKAcceptsTheVendorTerms(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	program := buildAgainstRelease(t, "vendorprogram")
	s := startProvingNode(t, plain()) // the program under test is given only an address, so TLS and access tokens are off
	s.applyLicense(t, "terms", unsharedEntry("cad", 1, vendorTerms))
	s.expect(t, 0, "license list", "maximum lease time 10m", "no reclaim of borrowed seats")
	s.expect(t, 0, "policy apply "+writeTempFile(t, "policy.yaml", "profile: [{feature: cad, lifespan: 24h, grace: 24h}]\n"))

	cmd := exec.CommandContext(t.Context(), program, s.Address(), s.Vendor.VerifierKey, t.TempDir())
	cmd.Env = dev.WithoutSettings(os.Environ())
	if out, err := cmd.CombinedOutput(); err != nil || string(out) != "valid: true for 10m0s\nborrowed: true\n" {
		t.Fatalf("the released program: %v\n%s", err, out)
	}
	s.expect(t, cli.ExitNotAllowed, fmt.Sprint("borrow revoke --now ", s.leases(t, "cad")[0].Handle), "forbids")
}

// checkInKeepsABorrowedSeat checks that a check-in does not release borrowed seats. It needs 10 free seats of cad.
func (s *testCluster) checkInKeepsABorrowedSeat(t *testing.T) {
	state := " --state " + filepath.Join(t.TempDir(), "state")
	s.expect(t, 0, "checkout cad -n 10"+state)
	s.expect(t, 0, "borrow cad -n 10 --for 72h --folder "+t.TempDir()+state)
	s.expect(t, cli.ExitNotAllowed, fmt.Sprint("checkin ", s.leases(t, "cad")[0].Id, state), "fenced", "borrowed")
	if code, _, stderr := s.cli(t, strings.Fields("checkin"+state)...); code != 0 || !strings.Contains(stderr, "still borrowed") {
		t.Errorf("a plain check-in: exit code %d, stderr %q", code, stderr)
	}
	s.expect(t, cli.ExitNoSeat, "checkout cad --user bob")
}

func TestCommandsReportWhetherSeatsAreFreeOrStillInUse(t *testing.T) {
	t.Parallel()
	s := startProvingNode(t, withFeatures(borrowableFeature("cad")))
	s.applyLicense(t, "terms", unsharedEntry("lingers", 9, "linger: 1h", "borrow: 24h")+unsharedEntry("plain", 9)+unsharedEntry("capped", 9)+
		unsharedEntry("twice", 4)+strings.NewReplacer("version: 1", "version: 2", "serial: ", "serial: 2").Replace(unsharedEntry("twice", 4))+
		unsharedEntry("solver", 5, "profile: lifespan 4s grace 2s"))
	s.expect(t, 0, "policy apply "+writeTempFile(t, "policy.yaml", "max: [{feature: capped, per: user, seats: 1}]\nlinger: [{feature: plain, user: eve, time: 1h}]\n"))

	t.Run("check-in of a borrowed seat", s.checkInKeepsABorrowedSeat)

	t.Run("kill with a signed linger", func(t *testing.T) {
		s.expect(t, 0, "checkout lingers --user ann --host ws")
		s.expect(t, 0, "kill --feature lingers --dry-run", "would stay in use for up to 1h")
		s.expect(t, 0, "kill --requeue --feature lingers --dry-run", "1 lease would be requeued", "would stay in use for up to 1h")
		s.expect(t, 0, "kill --feature lingers", "stay in use for up to 1h")
		s.expect(t, 0, "checkout lingers --user bob --host ws --display d")
		s.expect(t, 0, "lmutil lmremove lingers bob ws d", "in use for another 1h")
		var lent pb.LeasesResponse
		s.expect(t, 0, "borrow lingers --for 2h --folder "+t.TempDir())
		mustJSON(t, s.expect(t, 0, "leases --feature lingers --state borrowed -o json"), &lent)
		s.expect(t, 0, fmt.Sprint("borrow revoke --now ", lent.Leases[0].Handle), "stays in use for another 1h")
		s.waitInUse(t, "lingers", 3)
	})

	t.Run("kill with a linger of the policy", func(t *testing.T) {
		s.expect(t, 0, "run plain --user eve -- true")
		if out := s.expect(t, 0, "kill --feature plain", "1 lease revoked"); strings.Contains(out, "stay in use") {
			t.Errorf("the seat is free, but kill says:\n%s", out)
		}
		s.waitInUse(t, "plain", 0)
	})

	t.Run("a repeated checkout after a kill", func(t *testing.T) {
		w := s.newWebSession(t, "ann", nil)
		req := w.checkoutRequest(&pb.Item{Feature: "plain", Count: 1})
		if r := w.do(t, "/v1/checkout", req, &pb.CheckoutResponse{}); r != nil {
			t.Fatal(r)
		}
		s.expect(t, 0, "kill --feature plain")
		if r := w.do(t, "/v1/checkout", req, &pb.CheckoutResponse{}); r == nil || r.Reason != "fenced" || r.Status != 409 {
			t.Errorf("over HTTP: %+v, want fenced", r)
		}
		// Over gRPC, repeating the checkout of a revoked lease returns no leases and no error. An error would make the Go SDK
		// abandon its whole session.
		if answer, err := s.conn.Seats.Checkout(t.Context(), req); err != nil || len(answer.Leases) > 0 {
			t.Errorf("over gRPC: %v, %v, want no leases", answer, err)
		}
	})

	t.Run("wait_ms when a policy limit is reached", func(t *testing.T) {
		holder, w := s.newWebSession(t, "ann", nil), s.newWebSession(t, "ann", nil)
		holder.checkout(t, "capped", 1)
		ask := func(waitMs int) (*errorResponse, error) {
			return post(t.Context(), w.http, s.url(s.Nodes[0]), "/v1/checkout", fmt.Sprintf(`{"feature":"capped","user":"ann","wait_ms":%d}`, waitMs), &pb.CheckoutResponse{})
		}
		began := time.Now()
		if r, err := ask(500); r == nil || r.Reason != "max_reached" || time.Since(began) < 500*time.Millisecond {
			t.Errorf("after %v: %+v, %v, want max_reached at the deadline", time.Since(began), r, err)
		}
		time.AfterFunc(300*time.Millisecond, func() { s.cli(t, "kill", "--feature", "capped") })
		if r, err := ask(20_000); r != nil || err != nil {
			t.Errorf("after the user is below the limit again: %+v, %v", r, err)
		}
	})

	t.Run("free with two versions", func(t *testing.T) {
		if out := s.expect(t, 0, "free twice"); out != "4\n" {
			t.Errorf("free prints %q, but one request gets at most 4", out)
		}
	})

	t.Run("a restarted step", func(t *testing.T) {
		s.expect(t, 0, "booking create job solver=4 --for 10m")
		s.expect(t, 0, "checkout solver") // takes the only seat that is not set aside for the job
		const step = "run solver=4 --booking job "
		state := "--state " + filepath.Join(t.TempDir(), "state")
		crash := func() {
			p := s.startCommand(t, append(strings.Fields(step+state+" --on-lost term --"), "sh", "-c", "echo up; exec sleep 60")...)
			p.line()
			p.signal(os.Kill)
			<-p.exited
		}
		crash()
		if code, _, stderr := s.cli(t, strings.Fields(step+state+" -- true")...); code != 0 || stderr != "" {
			t.Errorf("with the old session's secret: exit code %d, %s", code, stderr)
		}
		crash()
		s.expect(t, cli.ExitNoSeat, step+"--wait 0s -- true")
		if code, _, stderr := s.cli(t, strings.Fields("run solver=5 --booking job -- true")...); code != cli.ExitNoSeat || strings.Contains(stderr, "waiting") {
			t.Errorf("more than is booked: exit code %d, %s", code, stderr)
		}
		s.expect(t, 0, step+"-- true", "booking job", "waiting")
	})
}

func TestCommandsSelectSeatsByVariantAndVendor(t *testing.T) {
	t.Parallel()
	s := startProvingNode(t, withFeatures(borrowableFeature("other")))
	edition := func(name string) string {
		return strings.Replace(unsharedEntry("cad", 3, "borrow: 24h", "variant: "+name), "serial: ", "serial: "+name, 1)
	}
	s.applyLicense(t, "editions", edition("basic")+edition("pro"))
	pro, folder := " --variant pro --vendor "+s.Vendor.VerifierKey, " --folder "+t.TempDir()
	s.expect(t, 0, "checkout cad -o json"+pro, `"pro"`)
	s.expect(t, 0, "borrow cad --for 1h"+pro+folder)
	s.expect(t, 0, "booking create job cad --for 1h"+pro)
	s.expect(t, cli.ExitNoSeat, "preview cad"+pro)
	if free := s.expect(t, 0, "free cad --variant pro --vendor "+writeTempFile(t, "vendor.key", s.Vendor.VerifierKey)); free != "0\n" {
		t.Errorf("free seats of the variant: %q", free)
	}
	s.expect(t, cli.ExitNoSeat, "run cad"+pro+" -- true", "2 of 3 in use", "1 booked")
	s.expect(t, 0, "run cad"+pro+strings.Replace(folder, "--", "--borrow-", 1)+" -- true")
	s.expect(t, 0, "run cad --booking job"+pro+" -- true")
	s.expect(t, 0, "run cad=3 --variant basic -- true")
	s.expect(t, cli.ExitError1, "run cad --vendor zeta -- true", "no license from the vendor zeta")
	s.expect(t, cli.ExitUsage, "run cad --vendor a+b+c -- true", "--vendor")
}

func TestDenialsAndListsNameTheVariant(t *testing.T) {
	t.Parallel()
	s := startProvingNode(t, withFeatures(borrowableFeature("other")))
	s.applyLicense(t, "editions", unsharedEntry("cad", 1, "variant: basic"))
	s.expect(t, 0, "booking create job cad --for 1h")
	s.waitForReportRows(t, "booking list", "JOB VARIANT", "job|basic")
	s.expect(t, cli.ExitNoSeat, "run cad --variant basic -- true", `cad (edition "basic"): no free seat`)
	s.waitForReportRows(t, "denials", "FEATURE VARIANT", "cad|basic")

	var waiter sync.WaitGroup
	waiter.Go(func() { s.cli(t, "run", "cad", "--variant", "basic", "--wait", "1m", "--", "true") })
	defer waiter.Wait()
	s.waitForReportRows(t, "queue", "WANTS VARIANT", "cad|basic")
	s.expect(t, 0, "booking cancel job")
}
