//go:build linux

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// wantHolders checks the user and project of each lease of a feature.
func (s *testCluster) wantHolders(t *testing.T, feature string, want ...string) {
	t.Helper()
	var got []string
	for _, x := range s.leases(t, feature) {
		got = append(got, x.User+"/"+x.GetProject())
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("the holders of %s are %q, want %q", feature, got, want)
	}
}

func TestStateFileOfCheckoutServesOneJobAtATime(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withFeatures(unsharedFeature("cad", 3, longTTLProfile), unsharedFeature("mesh", 3, longTTLProfile)))
	state := " --state " + filepath.Join(t.TempDir(), "job.seat")
	checkout := func(want int, booking, flags string, words ...string) {
		t.Helper()
		env := s.clientEnv()
		if booking != "" {
			env["SEATKEEPER_BOOKING"] = booking
		}
		_, stderr := runExpecting(t, want, env, strings.Fields("checkout "+flags+state)...)
		wantWords(t, flags, stderr, words...)
	}
	s.mustSucceed(t, "booking", "create", "next", "cad", "--for", "1h")

	// A job that got no seat leaves nothing to inherit.
	checkout(cli.ExitError1, "", "unlicensed --user cy --project old")
	checkout(cli.ExitOK, "", "cad --user ann --project aero")
	checkout(cli.ExitError1, "", "cad --project fluid", `project is "aero", not "fluid"`, "seatkeeper checkin")
	checkout(cli.ExitError1, "", "cad --user bob", `user is "ann", not "bob"`)
	checkout(cli.ExitError1, "", "cad --tenant lab", "tenant")
	checkout(cli.ExitError1, "", "cad --booking next", "booking")
	checkout(cli.ExitError1, "next", "cad", "booking")
	checkout(cli.ExitOK, "no-such-job", "mesh")
	s.wantHolders(t, "cad", "ann/aero")
	s.wantHolders(t, "mesh", "ann/aero")

	s.expect(t, cli.ExitOK, fmt.Sprint("checkin ", s.leases(t, "cad")[0].Id, state))
	checkout(cli.ExitError1, "", "cad --project fluid", "project")
	s.expect(t, cli.ExitOK, fmt.Sprint("kill ", s.leases(t, "mesh")[0].Handle))
	checkout(cli.ExitOK, "", "cad --user bob --project fluid")
	s.wantHolders(t, "cad", "bob/fluid")
	s.expect(t, cli.ExitOK, "renew"+state, "cad")
}

func TestCheckoutMayNameTheUserOfItsAccessTokenLater(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withFeatures(unsharedFeature("cad", 1, longTTLProfile)))
	env := s.envWithToken(s.newToken(t, "--role", "client", "--user", "not-the-login"))
	state := filepath.Join(t.TempDir(), "job.seat")
	runExpecting(t, cli.ExitOK, env, "checkout", "cad", "--state", state)
	runExpecting(t, cli.ExitOK, env, "checkout", "cad", "--state", state, "--user", "not-the-login")
}

func TestAgentSessionServesOneJobAtATime(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withFeatures(unsharedFeature("cad", 3, longTTLProfile), unsharedFeature("mesh", 3, longTTLProfile)))
	s.mustSucceed(t, "booking", "create", "next", "cad", "--for", "1h")
	a := s.startAgent(t)
	checkout := func(want int, fields string, words ...string) {
		t.Helper()
		status, got := a.request(t, "/v1/checkout", fmt.Sprintf(`{"pid":%d,"user":"ann",%s}`, os.Getpid(), fields))
		if status != want {
			t.Fatalf("%s: got %d (%s), want %d", fields, status, got.Message, want)
		}
		wantWords(t, fields, got.Message, words...)
	}

	checkout(http.StatusOK, `"feature":"cad","project":"aero"`)
	checkout(http.StatusBadRequest, `"feature":"cad","project":"fluid"`, `project is "aero", not "fluid"`, "check in")
	checkout(http.StatusBadRequest, `"feature":"cad","booking":"next","booking_optional":true`, "booking")
	checkout(http.StatusOK, `"feature":"cad","booking":"no-such-job","booking_optional":true`)
	s.wantHolders(t, "cad", "ann/aero")

	s.expect(t, cli.ExitOK, fmt.Sprint("kill ", s.leases(t, "cad")[0].Handle))
	eventually(t, "the agent to notice the loss", func() error {
		if _, got := a.request(t, "/v1/renew", fmt.Sprintf(`{"pid":%d,"nonce":"%032d"}`, os.Getpid(), 1)); len(got.Lost) == 0 {
			return fmt.Errorf("got %+v", got)
		}
		return nil
	})
	checkout(http.StatusOK, `"feature":"mesh","project":"fluid"`)
	checkout(http.StatusOK, `"feature":"cad"`)
	s.wantHolders(t, "mesh", "ann/fluid")
	s.wantHolders(t, "cad", "ann/fluid")
}

func TestReturnOfAllSeatsLeavesThoseOfAnotherHost(t *testing.T) {
	t.Parallel()
	v := newBorrower(t, "van", 3)
	v.mustRun(t, nil, "borrow", "van", "--for", "1h", "--host", "other-host")
	wantOnlyTheOther := func() {
		t.Helper()
		if left := v.leases(t, "van"); len(left) != 1 || left[0].Host != "other-host" {
			t.Fatalf("the borrowed seats are %v", left)
		}
	}

	v.mustRun(t, nil, "borrow", "van", "--for", "2h")
	v.mustFail(t, cli.ExitOK, "other-host", "return", "--all")
	wantOnlyTheOther()
	v.mustRun(t, nil, "borrow", "van", "--for", "2h")
	v.mustRun(t, nil, "return", "van")
	wantOnlyTheOther()

	v.mustRun(t, nil, "return", "van") // the machine may have been renamed
	v.wantHolders(t, "van")
}

func TestSchedulerBooksForADomainUserUnderTheNameThatProgramsSend(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withFeatures(unsharedFeature("cad", 1, longTTLProfile)))
	scheduler := s.envWithToken(s.newToken(t, "--role", "scheduler"))
	runExpecting(t, cli.ExitOK, scheduler, "scheduler", "prolog", "--features", "cad", "--wait", "0s", "custom", "job-1", `CORP\bob`, "cad")
	runExpecting(t, cli.ExitOK, s.clientEnv(), "checkout", "cad", "--user", "bob", "--booking", "job-1")
	s.wantHolders(t, "cad", "bob/")
}
