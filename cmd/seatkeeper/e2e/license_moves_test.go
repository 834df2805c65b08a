//go:build linux

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/rpc/agent/verify"
)

// Separate seats are traded in for the next version of a suite while they are held through the agent, "seatkeeper run", a borrow
// token and the SDK. The leases change their version and seat numbers. Their holders must keep them, and the reports and logs
// must count each one once.
func TestHoldersAndReportsFollowLeasesThatMove(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startProvingNode(t, plain(), withLogs())
	o := s.newOffice(t)
	o.install("order", endingEntry("feature: cad", "1", "5", "2098-06-30", "borrow: 96h"))
	releaseFirstSeat := s.mustCheckoutAs(t, "cad", "eve")

	a := s.startAgent(t)
	behindAgent := verify.Program{Verifier: o.verifier, Holder: offline.Holder{User: "ann", Host: "ws1"}, Item: lease.Item{Feature: "cad"}}
	body, nonce := a.postWithNonce(t, "/v1/checkout", `"feature":"cad","user":"ann",`)
	seat, err := behindAgent.Checkout(body, nonce, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	stopFile := filepath.Join(t.TempDir(), "stop")
	job := s.startCommand(t, "run", "cad", "--user", "bob", "--on-lost", "term", "--", "sh", "-c", `echo up; until [ -e "$0" ]; do sleep 0.1; done`, stopFile)
	job.line()
	folder := " --folder " + t.TempDir()
	s.expect(t, 0, "borrow cad --for 1h"+folder)
	o.start("cad", "1", "dan")
	releaseFirstSeat()
	before := o.leaseList()

	o.install("order", endingEntry("suite: studio", "2", "4", "2099-06-30", "component: cad", "borrow: 96h"))

	if after := o.leaseList(); after != before {
		t.Fatalf("before the trade-in:\n%safter it:\n%s", before, after)
	}
	s.expect(t, 0, "lmutil lmstat -a", "Users of cad:  (Total of 4 licenses issued;  Total of 4 licenses in use)", `"cad" v2`)
	o.checkProgramsKeepTheirSeats()

	renewThroughAgent := func() {
		t.Helper()
		body, nonce := a.postWithNonce(t, "/v1/renew", "")
		if err := behindAgent.Renewal(seat, body, nonce, time.Now()); err != nil {
			t.Errorf("the program behind the agent: %v", err)
		}
		wantWords(t, "the agent", string(body), `"version":"2"`)
	}
	renewThroughAgent()
	a.signal(os.Kill)
	a.exitCode()
	a.launch(t)
	renewThroughAgent()
	a.mustRequest(t, "/v1/checkin", fmt.Sprintf(`{"pid":%d}`, os.Getpid()))

	s.expect(t, 0, "borrow renew cad --for 2h"+folder)
	s.expect(t, 0, "borrow list -o json"+folder, `"version": "2"`)
	s.expect(t, 0, "return cad"+folder)

	program := o.programs[0]
	borrowed, err := program.Borrow(t.Context(), time.Hour, t.TempDir())
	if err != nil {
		t.Fatalf("borrowing a seat that has moved: %v", err)
	}
	if err := newSDKClient(t, s.vendorClientConfig(t)).ReturnBorrowed(t.Context(), borrowed); err != nil {
		t.Fatal(err)
	}

	if err := os.WriteFile(stopFile, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if code := job.exitCode(); code != 0 {
		t.Errorf("run exits with %d: %s", code, job.stderr.String())
	}
	s.waitInUse(t, "studio", 0)

	var versions []string
	for _, r := range s.endedLeases(t, "cad") {
		versions = append(versions, r.Version+":"+r.GetPaidBy())
	}
	if got := strings.Join(versions, " "); got != "1: 2:studio 2:studio 2:studio 2:studio" {
		t.Errorf("the usage records have the versions and payers %q", got)
	}
	debugLogEvents(t, filepath.Join(s.Nodes[0].Dir, "debug.log"), 5)
	s.expect(t, 0, "audit verify "+auditFile(s.Nodes[0]))
}
