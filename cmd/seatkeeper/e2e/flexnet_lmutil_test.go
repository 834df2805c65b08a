//go:build linux

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/consumer"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// These patterns match the parts of lmstat's output that differ between runs: times, nodes, ports and borrow periods.
var (
	lmClock   = regexp.MustCompile(`(start|status on) [A-Z][a-z]{2} \d{1,2}/\d{1,2}(/\d{4})? \d{1,2}:\d\d`)
	lmHandles = regexp.MustCompile(`(node-\d)/\d+ (\d+)\)`)
	lmPorts   = regexp.MustCompile(`\d{5}@`)
	lmNode    = regexp.MustCompile(`\(node-\d/`)
	lmLinger  = regexp.MustCompile(`linger: (\d+) / (\d+)`)
)

// normalizeLmstat replaces the parts of lmstat's output that differ between runs with placeholders.
func normalizeLmstat(text string) string {
	text = lmClock.ReplaceAllString(text, "$1 DATE")
	text = lmHandles.ReplaceAllString(text, "node-N/7800 $2)")
	text = lmNode.ReplaceAllString(text, "(node-N/")
	text = regexp.MustCompile(`\(node-N/\d+\)`).ReplaceAllString(text, "(node-N/7800)")
	text = lmPorts.ReplaceAllString(text, "7800@")
	return lmLinger.ReplaceAllString(text, "linger: LEFT / TOTAL")
}

// The cluster has reserved, shared, lingering, borrowed, uncounted and expired seats, a waiting request, and one node that is
// down. The output of lmstat must match a golden file and have consistent totals, and lmremove and lmborrow must work.
func TestLmutilCommandListsAndReleasesEveryKindOfSeat(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := lease.DefaultProfile
	old, cad := unsharedFeature("cad", 2, p), unsharedFeature("cad", 6, p)
	old.Version, cad.Version = "2025.0", "2026.0"
	van := unsharedFeature("van", 2, p)
	van.Borrow = "24h"
	s := startCluster(t, withFeatures(old, cad, sampleFeature("shared", 3, p), unsharedFeature("sticky", 2, p), van))
	installUncountedAndExpired(t, s)
	options := filepath.Join(t.TempDir(), "acme.opt")
	text := "GROUP designers zoe kim\nRESERVE 2 cad GROUP designers\nRESERVE 1 cad USER max\nLINGER sticky 3600\n"
	if err := os.WriteFile(options, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if code, out, stderr := s.cli(t, "policy", "apply", "--from-options", options); code != cli.ExitOK {
		t.Fatalf("policy apply: %d %s%s", code, out, stderr)
	}
	take := func(feature, version, user, host, display string, count int32) *pb.CheckoutResponse {
		t.Helper()
		answer, err := s.conn.Seats.Checkout(t.Context(), &pb.CheckoutRequest{Feature: feature, Version: version, User: user, Host: host, Display: display, Count: &count})
		if err != nil {
			t.Fatal(err)
		}
		return answer
	}
	take("cad", "2025.0", "old timer", "ws_09", "", 1)
	take("cad", "2026.0", "ann", "ws-01", "/dev/pts/0", 1)
	take("cad", "2025.0", "zoe", "ws-02", ":0", 1) // uses one of the two seats that are reserved for designers
	take("shared", "", "bob", "ws-03", ":0", 1)
	take("shared", "", "bob", "ws-03", ":1", 2)
	gone := take("sticky", "", "kim", "ws-04", ":0", 1)
	if _, err := s.conn.Seats.Checkin(t.Context(), &pb.CheckinRequest{SessionId: gone.Session.Id, SessionSecret: gone.Session.Secret}); err != nil {
		t.Fatal(err)
	}
	borrowed := s.clientEnv()
	borrowed["SEATKEEPER_BORROW_FOLDER"] = t.TempDir()
	if code, out, stderr := run(t, borrowed, "borrow", "van", "--for", "8h", "--user", "tom", "--host", "laptop"); code != cli.ExitOK {
		t.Fatalf("borrow: %d %s%s", code, out, stderr)
	}
	take("viewer", "", "guest", "ws-05", ":0", 1)
	queued := make(chan error, 1)
	waiting, giveUp := context.WithCancel(t.Context())
	defer func() { giveUp(); <-queued }()
	two := int32(2)
	go func() {
		_, err := s.conn.Seats.Checkout(waiting, &pb.CheckoutRequest{Feature: "shared", User: "eve", Host: "ws-06", Display: ":5", Count: &two, WaitMs: 60_000})
		queued <- err
	}()
	eventually(t, "eve in the queue", func() error {
		list, err := s.conn.Client.Queue().QueueList(t.Context(), &pb.QueueListRequest{})
		if err == nil && len(list.Places) != 1 {
			err = fmt.Errorf("%d queue entries", len(list.Places))
		}
		return err
	})
	down := s.Nodes[0]
	if down == s.leader(t) {
		down = s.Nodes[1]
	}
	down.Kill()

	var out string
	eventually(t, "lmstat with a node down", func() error {
		var code int
		var stderr string
		if code, out, stderr = s.cli(t, "lmutil", "lmstat", "-a", "-c", flexNetServerList(s)); code != cli.ExitOK {
			return fmt.Errorf("%d %s%s", code, out, stderr)
		}
		if !strings.Contains(out, down.Name+": Cannot connect to license server system.") {
			return fmt.Errorf("%s is not down in\n%s", down.Name, out)
		}
		return nil
	})
	if _, err := consumer.Read(out); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	compareGolden(t, "lmstat-cluster.golden", featureSection(normalizeLmstat(out)))
	eve := regexp.MustCompile(`eve ws-06 .* (\d+)\) queued`).FindStringSubmatch(out)
	if strings.Count(out, " "+eve[1]+")") != 1 {
		t.Errorf("eve's handle %s is on another line too:\n%s", eve[1], out)
	}
	if code, out, _ := s.cli(t, "lmutil", "lmremove", "-c", flexNetServerList(s), "-h", "shared", "node-1", "7800", eve[1]); code != cli.ExitError1 || !strings.Contains(out, "is a queue entry") {
		t.Errorf("lmremove of a queue entry: %d %s", code, out)
	}

	if code, out, _ := run(t, borrowed, "lmutil", "lmborrow", "-status"); code != cli.ExitOK || !strings.Contains(out, "van") {
		t.Errorf("lmborrow -status: %d %s", code, out)
	}
	if code, out, _ := run(t, borrowed, "lmutil", "lmborrow", "-return", "-c", flexNetServerList(s), "van"); code != cli.ExitOK || !strings.Contains(out, "returned 1 license") {
		t.Errorf("lmborrow -return: %d %s", code, out)
	}
	if code, out, _ := run(t, borrowed, "lmutil", "lmborrow", "-return", "van"); code != cli.ExitError1 {
		t.Errorf("lmborrow -return of a seat that was already returned: %d %s", code, out)
	}
	if n := s.inUse(t, "van"); n != 0 {
		t.Errorf("%d seats of van in use after the return", n)
	}
	// An unknown feature or vendor name is an error. The exit code is FlexNet's negative error number, modulo 256.
	for flag, want := range map[string]int{"-f": 256 - 18, "-i": 256 - 18, "-S": 256 - 97} {
		if code, out, _ := s.cli(t, "lmutil", "lmstat", flag, "nosuch", "-c", flexNetServerList(s)); code != want || !strings.Contains(out, "lmstat: nosuch: ") {
			t.Errorf("lmstat %s with an unknown name: %d %s", flag, code, out)
		}
	}
	if code, out, _ := s.cli(t, "lmutil", "lmremove", "cad", "old_timer", "ws-09", "-"); code != cli.ExitOK || !strings.Contains(out, "removed old_timer@ws-09") {
		t.Errorf("lmremove by the names shown: %d %s", code, out)
	}
	var ann *pb.LeaseEntry
	for _, l := range s.leases(t, "cad") {
		if l.User == "ann" {
			ann = l
		}
	}
	if code, out, _ := s.cli(t, "lmutil", "lmremove", "-c", flexNetServerList(s), "-h", "cad", "node-1", "7800", fmt.Sprint(ann.GetHandle())); code != cli.ExitOK {
		t.Errorf("lmremove by handle: %d %s", code, out)
	}
	if left := s.leases(t, "cad"); len(left) != 1 || left[0].User != "zoe" {
		t.Errorf("cad after two removals: %v", left)
	}
	bob := regexp.MustCompile(`bob ws-03 :0 .* (\d+)\), start`).FindStringSubmatch(out)
	if code, out, _ := s.cli(t, "lmutil", "lmremove", "-c", flexNetServerList(s), "-h", "shared", "node-1", "7800", bob[1]); code != cli.ExitOK {
		t.Errorf("lmremove by the handle of a shared seat: %d %s", code, out)
	}
	for _, l := range s.leases(t, "shared") {
		if l.User == "bob" {
			t.Errorf("bob's seat was removed by its handle, and he holds it on %s", l.Display)
		}
	}
}

// installUncountedAndExpired installs a license with an uncounted feature and an expired feature.
func installUncountedAndExpired(t *testing.T, s *testCluster) {
	t.Helper()
	key, err := os.ReadFile(s.Vendor.SignerFile)
	if err != nil {
		t.Fatal(err)
	}
	doc := fmt.Sprintf(`seatkeeper-license/1
license: rich-1
vendor: %s
tenant: default
cluster: any
issued: 2020-01-01

feature: viewer
version: 3.1
count: uncounted
expiry: never
serial: rich-1-1
profile: default

feature: relic
version: 1.0
count: 4
expiry: 2024-01-01
serial: rich-1-2
profile: default
`, s.Vendor.Name)
	signed, err := license.Sign([]byte(doc), string(key))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.conn.Cluster.LicenseApply(t.Context(), &pb.LicenseApplyRequest{File: signed}); err != nil {
		t.Fatal(err)
	}
}

// featureSection returns lmstat's output without the server status, because the leader differs between runs.
func featureSection(text string) string {
	_, features, _ := strings.Cut(text, "Feature usage info:\n")
	return features
}

// compareGolden compares got with a file in testdata. With SEATKEEPER_GOLDEN=write, it updates the file first.
func compareGolden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if os.Getenv("SEATKEEPER_GOLDEN") == "write" {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("%s:\ngot\n%s\nwant\n%s", name, got, want)
	}
}

func TestLmremoveOfASharedSeatRevokesOnlyItsBorrowedLease(t *testing.T) {
	t.Parallel()
	cad := sampleFeature("cad", 1, longTTLProfile)
	cad.Borrow = "24h"
	s := startCluster(t, withNodes(1), withFeatures(cad))
	state := filepath.Join(t.TempDir(), "state")
	s.expect(t, 0, "checkout cad --user ann --host ws --state "+state)
	handle := s.leases(t, "cad")[0].Handle
	s.expect(t, 0, "borrow cad --for 1h --user ann --host ws --folder "+t.TempDir())

	s.expect(t, 0, fmt.Sprint("lmutil lmremove -h cad node-1 7800 ", handle), "removed ann@ws", "revoked ann@ws")
	s.expect(t, 1, "renew --state "+state, "requeued")
}
