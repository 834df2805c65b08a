//go:build linux

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// checkJSONContains runs each command with "-o json", and checks that its output contains the given texts.
func (s *testCluster) checkJSONContains(t *testing.T, textsByCommand map[string][]string) {
	t.Helper()
	for command, texts := range textsByCommand {
		_, out, stderr := s.cli(t, append(strings.Fields(command), "-o", "json")...)
		for _, text := range texts {
			if !strings.Contains(out, text) {
				t.Errorf("seatkeeper %s lacks %s: %s%s", command, text, out, stderr)
			}
		}
	}
}

// writeVersion4 stores the kinds of data that log version 4 added. readVersion4 checks that they are still there.
func (s *testCluster) writeVersion4(t *testing.T) {
	s.mustSucceed(t, "checkout", "gis/map:0.9", "--user", "bob", "--host", "ws-2")
	s.mustSucceed(t, "booking", "create", "job-1", "gis/map", "--for", "1h", "--user", "ann")
	waiting := &pb.BookingHoldRequest{Id: "job-2", User: "eve", Items: []*pb.Item{{Feature: "gis/map", Count: 1}}, ForMs: 60_000, QueueMs: 240_000}
	if _, err := s.conn.Client.Queue().BookingHold(t.Context(), waiting); client.ReasonOf(err) != lease.InQueue {
		t.Fatal("the second booking does not wait: ", err)
	}
	if _, err := pb.NewNotesClient(s.conn.Client).NoteSet(t.Context(), &pb.NoteSetRequest{Key: "k", Text: "ordered", KeepMs: 3_600_000}); err != nil {
		t.Fatal(err)
	}
}

func (s *testCluster) readVersion4(t *testing.T) {
	s.mustSucceed(t, "booking", "cancel", "job-1")
	s.checkJSONContains(t, map[string][]string{
		"booking list": {`"job-2"`}, "leases": {`"requested_version": "0.9"`}, "policy show": {`"per": "user"`}, "license list": {`"SN=4711"`},
	})
	notes, err := pb.NewNotesClient(s.conn.Client).NoteList(t.Context(), &pb.NoteListRequest{})
	if err != nil || len(notes.Notes) != 1 || notes.Notes[0].Text != "ordered" {
		t.Errorf("notes: %v, %v", notes, err)
	}
}

// withdrawnLicense is installed and then revoked. The file is kept in testdata/released, to check that later builds refuse to
// apply it again.
const withdrawnLicense = "withdrawn.lic"

// writeVersion5 stores the kinds of data that log version 5 added. readVersion5 checks that they are still there.
func (s *testCluster) writeVersion5(t *testing.T) {
	oldKey, newKey := newKeyPair(t, "zeta"), newKeyPair(t, "zeta")
	sign := func(name, id string, day int, text string) string {
		document := fmt.Sprintf("seatkeeper-license/1\nlicense: %s\nvendor: zeta\ntenant: default\ncluster: any\nissued: 2026-01-%02d\n%s\n", id, day, text)
		s.mustSucceed(t, "license", "sign", writeTempFile(t, "order.txt", document), "--key", oldKey.signerFile, "--key", newKey.signerFile, "--out", filepath.Join(s.Dir, name))
		return filepath.Join(s.Dir, name)
	}
	const entry = "\nversion: 1\ncount: 4\nexpiry: never\n"
	s.mustSucceed(t, "license", "apply", "--trust", oldKey.public, sign("final.lic", "Z-1", 1,
		"final: yes\n\nfeature: render"+entry+"serial: 1\nend-at-expiry: yes\nmax-lease-time: 1h\nborrow-reclaim: off"))
	s.mustSucceed(t, "license", "apply", sign(withdrawnLicense, "Z-2", 1, "\nfeature: paint"+entry+"serial: 2"))
	s.mustSucceed(t, "license", "apply", "--replace", sign("revocation.lic", "Z-2", 2, "revoked: yes\nfinal: yes"))
	s.mustSucceed(t, "price", "set", "render", "1299.50")
	s.mustSucceed(t, "booking", "create", "job-3", "render=2", "--vendor", "zeta", "--for", "1h", "--job-user", "ann", "--job-host", "cn01", "--label", "wing flutter")

	server := lmstatFile{t, writeTempFile(t, "lmstat.txt", ""), 10}
	server.setHolders("eve ws9")
	mirror := server.startMirror(s)
	s.waitInUse(t, "flow", 1)
	mirror.signal(syscall.SIGKILL)
	mirror.exitCode()
	s.mustSucceed(t, "usage", "import", "--zone", "UTC", writeTempFile(t, "lmgrd.log", ` 8:00:00 (lmgrd) TIMESTAMP 12/1/2026
 9:00:00 (flex) OUT: "imported" ann@ws1
10:00:00 (flex) IN: "imported" ann@ws1
`))
}

func (s *testCluster) readVersion5(t *testing.T) {
	s.checkJSONContains(t, map[string][]string{
		"license keys": {`"zeta+`}, "license list": {`"Z-1"`, `"Z-2"`}, "price list": {"1299.5"}, "booking list": {`"wing flutter"`, `"cn01"`},
		"leases": {`"ws9"`}, "usage": {`"imported"`},
	})
	if code, _, stderr := s.cli(t, "license", "apply", filepath.Join(s.Dir, withdrawnLicense)); code == cli.ExitOK || !strings.Contains(stderr, "final file") {
		t.Errorf("applying the revoked license exits with %d: %s", code, stderr)
	}
	s.mustSucceed(t, "license", "apply", "--replace", filepath.Join(s.Dir, "final.lic"))
	s.mustSucceed(t, "checkout", "render", "--booking", "job-3", "--user", "ann", "--host", "cn01")
}

// writeVersion6 stores the kinds of data that log version 6 added. readVersion6 checks that they are still there.
func (s *testCluster) writeVersion6(t *testing.T) {
	key := newKeyPair(t, "omega")
	applyEditions := func(day, proSeats int) {
		const entry = "\nfeature: sim\nversion: 1\nvariant: %s\nserial: %[1]s\ncount: %d\nshare: none\nprofile: %s\nexpiry: never\n"
		document := fmt.Sprintf("seatkeeper-license/1\nlicense: O-1\nvendor: omega\ntenant: default\ncluster: any\nissued: 2026-01-%02d\n", day)
		document += fmt.Sprintf(entry, "basic", 1, formatProfile(releasedProfile))
		document += fmt.Sprintf(entry, "pro", proSeats, formatProfile(releasedProfile))
		file := filepath.Join(t.TempDir(), "editions.lic")
		s.mustSucceed(t, "license", "sign", writeTempFile(t, "order.txt", document), "--key", key.signerFile, "--out", file)
		s.mustSucceed(t, "license", "apply", "--replace", "--trust", key.public, file)
	}
	applyEditions(1, 2)
	s.mustSucceed(t, "checkout", "sim", "--variant", "pro", "--user", "ida", "--host", "ws-3")
	s.mustSucceed(t, "checkout", "sim", "--variant", "pro", "--user", "joe", "--host", "ws-4")
	applyEditions(2, 1) // one of the two seats becomes an excess seat
	s.mustSucceed(t, "checkout", "render", "--booking", "job-3", "--user", "container", "--host", "pod-1")

	s.mustSucceed(t, "price", "set", "sim", "7100", "--variant", "pro")
	s.mustSucceed(t, "price", "set", "sim", "7350", "--variant", "pro", "--from", "2099-01-01")
	s.mustSucceed(t, "price", "import", writeTempFile(t, "products.csv", "product,features,seats,price,renewal date,vendor\nFlow Suite,imported flow,10,4200.50,2099-03-31,flex\n"))

	s.mustSucceed(t, "usage", "import", "--zone", "UTC", writeTempFile(t, "lmgrd.log", ` 8:00:00 (lmgrd) TIMESTAMP 12/2/2026
 9:00:00 (other) OUT: "mistaken" ann@ws1
10:00:00 (other) IN: "mistaken" ann@ws1
`))
	for _, x := range s.logImports(t) {
		if x.Source.Vendor == "other" {
			s.mustSucceed(t, "usage", "imports", "remove", x.ID)
		}
	}
}

func (s *testCluster) readVersion6(t *testing.T) {
	s.checkJSONContains(t, map[string][]string{
		"price list": {"7100", "7350"}, "price products": {`"Flow Suite"`, "4200.5"}, "leases": {`"ida"`, `"joe"`, `"pod-1"`},
	})
	if policy := s.mustSucceed(t, "policy", "show"); !strings.Contains(policy, "# Agreed with the design team.") {
		t.Errorf("the policy has lost its comment: %s", policy)
	}
	ofVersion10 := func(x listedImport) bool { return x.Source.Vendor == "chi" }
	if imports := slices.DeleteFunc(s.logImports(t), ofVersion10); len(imports) != 1 || imports[0].Source.Vendor != "flex" {
		t.Errorf("got the imports %v, want only the one that was not removed", imports)
	}
	if usage := s.mustSucceed(t, "usage", "-o", "json"); strings.Contains(usage, "mistaken") {
		t.Errorf("the usage includes the removed import: %s", usage)
	}
	if code, _, stderr := s.cli(t, "checkout", "sim", "--variant", "pro", "--user", "kim", "--host", "ws-5"); code == cli.ExitOK {
		t.Errorf("a checkout of the overused edition succeeded: %s", stderr)
	}
	s.mustSucceed(t, "checkout", "sim", "--variant", "basic", "--user", "kim", "--host", "ws-5")
}

type listedImport struct {
	ID     string
	Source struct{ Vendor string }
}

func (s *testCluster) logImports(t *testing.T) []listedImport {
	t.Helper()
	var list struct{ Imports []listedImport }
	if err := json.Unmarshal([]byte(s.mustSucceed(t, "usage", "imports", "list", "-o", "json")), &list); err != nil {
		t.Fatal(err)
	}
	return list.Imports
}

// The archive holds a machine license for the machine with this ID, and the public key that verifies it.
const (
	releasedMachineID      = "0123456789abcdef0123456789abcdef"
	releasedMachineLicense = "machine.lic"
	releasedMachineKey     = "machine.verifier.key"
)

const releasedOverdraft = "max_overdraft:\n  - {feature: weld, seats: 1}\n"

// writeVersion7 stores the kinds of data that log version 7 added. readVersion7 checks that they are still there.
func (s *testCluster) writeVersion7(t *testing.T) {
	key := newKeyPair(t, "tau")
	document := func(day int, version string) string {
		const text = "seatkeeper-license/1\nlicense: T-1\nvendor: tau\ntenant: default\ncluster: any\nissued: 2026-01-%02d\n\n" +
			"feature: weld\nversion: %s\nserial: 1\nexpiry: never\ncount: 1\n"
		return fmt.Sprintf(text, day, version)
	}
	applyVersion := func(day int, version string) {
		order := document(day, version) + "overdraft: 1\nshare: none\nprofile: " + formatProfile(releasedProfile) + "\n"
		file := filepath.Join(t.TempDir(), "weld.lic")
		s.mustSucceed(t, "license", "sign", writeTempFile(t, "order.txt", order), "--key", key.signerFile, "--out", file)
		s.mustSucceed(t, "license", "apply", "--replace", "--trust", key.public, file)
	}
	applyVersion(1, "1")
	s.mustSucceed(t, "policy", "apply", writeTempFile(t, "policy.yaml", releasedPolicy+releasedOverdraft))
	s.mustSucceed(t, "checkout", "weld", "--user", "lea", "--host", "ws-6")
	s.mustSucceed(t, "checkout", "weld", "--user", "max", "--host", "ws-7")
	applyVersion(2, "2") // the paid seat and the overdraft seat move to the new version

	s.mustSucceed(t, "price", "import", writeTempFile(t, "tiers.csv", "product,features,seats,price,vendor\nFlow Basic,imported,3,900,flex\n"))

	s.mustSucceed(t, "license", "sign", writeTempFile(t, "order.txt", document(1, "1")), "--key", key.signerFile,
		"--for", license.MachineCode(releasedMachineID, "tau"), "--out", filepath.Join(s.Dir, releasedMachineLicense))
	if err := os.WriteFile(filepath.Join(s.Dir, releasedMachineKey), []byte(key.public), 0o600); err != nil {
		t.Fatal(err)
	}
}

func (s *testCluster) readVersion7(t *testing.T) {
	s.checkJSONContains(t, map[string][]string{"price products": {`"Flow Suite"`, `"Flow Basic"`}})
	var held []string
	for _, l := range s.leases(t, "weld") {
		held = append(held, fmt.Sprintf("%s has version %s, overdraft %t", l.User, l.Version, l.GetOverdraft()))
	}
	slices.Sort(held)
	if want := []string{"lea has version 2, overdraft false", "max has version 2, overdraft true"}; !slices.Equal(held, want) {
		t.Errorf("got the leases %q, want %q", held, want)
	}
	if code, _, stderr := s.cli(t, "checkout", "weld", "--user", "ned", "--host", "ws-8"); code == cli.ExitOK {
		t.Errorf("a checkout beyond the overdraft succeeded: %s", stderr)
	}

	key := string(readAll(t, filepath.Join(s.Dir, releasedMachineKey)))
	l, err := license.Verify(readAll(t, filepath.Join(s.Dir, releasedMachineLicense)), []string{key})
	if code := license.MachineCode(releasedMachineID, "tau"); err != nil || !slices.Contains(l.Machines, code) {
		t.Errorf("the machine license is for %q, but the machine now has the code %s: %v", l.Machines, code, err)
	}
}

// writeVersion8 stores a license for two named users, and a policy that names three. readVersion8 checks who has a place.
func (s *testCluster) writeVersion8(t *testing.T) {
	const header = "seatkeeper-license/1\nlicense: U-1\nvendor: upsilon\ntenant: default\ncluster: any\nissued: 2026-01-01\n\n"
	key := newKeyPair(t, "upsilon")
	file := filepath.Join(t.TempDir(), "sketch.lic")
	s.mustSucceed(t, "license", "sign", writeTempFile(t, "order.txt", header+namedEntry("sketch", 2)), "--key", key.signerFile, "--out", file)
	s.mustSucceed(t, "license", "apply", "--trust", key.public, file)
	names := "include:\n  - {feature: sketch, user: uma}\n  - {feature: sketch, user: val}\n  - {feature: sketch, user: abe}\n"
	s.mustSucceed(t, "policy", "apply", writeTempFile(t, "policy.yaml", releasedPolicy+releasedOverdraft+names))
	s.mustSucceed(t, "checkout", "sketch", "--user", "uma", "--host", "ws-10")
}

func (s *testCluster) readVersion8(t *testing.T) {
	if held := s.leases(t, "sketch"); len(held) != 1 || held[0].User != "uma" {
		t.Errorf("got the leases %v, want one of uma", held)
	}
	s.expect(t, cli.ExitNotAllowed, "run sketch --user abe -- true", string(lease.NotIncluded), "named")
	s.expect(t, cli.ExitOK, "run sketch --user val -- true")
}

// writeVersion9 revokes a seat. That and the commands of the earlier versions fill the record of changes, which
// readVersion9 checks.
func (s *testCluster) writeVersion9(t *testing.T) {
	s.mustSucceed(t, "checkout", "mesh", "--user", "zoe", "--host", "ws-11")
	s.mustSucceed(t, "kill", "--user", "zoe", "--yes")
}

func (s *testCluster) readVersion9(t *testing.T) {
	s.checkJSONContains(t, map[string][]string{
		"changes --since 2026-01-01 --kind license": {`"Z-1"`, `"U-1"`},
		"changes --since 2026-01-01 --kind policy":  {"sketch"},
		"changes --since 2026-01-01 --kind product": {"Flow Basic"},
		"changes --since 2026-01-01 --kind lease":   {"zoe"},
	})
}

// releasedStorm is a number of denials that exceeds a tenant's smallest share of the history.
const releasedStorm = history.SharePerMiB + 100

// writeVersion10 stores the kinds of data that came with log version 10. readVersion10 checks that they are still there.
func (s *testCluster) writeVersion10(t *testing.T) {
	const profile = "profile: lifespan 1h grace 1m" // a waiting request has no grace period
	byUser := strings.Replace(unsharedEntry("view", 1, profile), "share: none", "share: user max 4", 1)
	s.applyLicense(t, "R-1", strings.Join([]string{unsharedEntry("solve", 2, profile), unsharedEntry("plot", 1, profile, "linger: 1h"), byUser}, "\n"))
	s.checkout(t, "view", "Pia", "ws-12")
	s.checkout(t, "view", "pia@corp", "ws-13")

	s.checkout(t, "plot", "sam", "ws-14")
	s.mustSucceed(t, "kill", "--requeue", "--feature", "plot", "--yes")
	s.mustSucceed(t, "booking", "create", "job-4", "solve=2", "--for", "1h")
	s.mustSucceed(t, "checkout", "solve", "--booking", "job-4", "--user", "rex", "--host", "cn02")
	s.mustSucceed(t, "kill", "--requeue", "--booking", "job-4", "--yes")
	s.mustSucceed(t, "checkout", "solve=2", "--user", "una", "--host", "cn03")
	returning := &pb.CheckoutRequest{Feature: "solve", Booking: "job-4", User: "rex", Host: "cn02", QueueMs: 3_600_000}
	if err := s.tryCheckout(t.Context(), returning); client.ReasonOf(err) != lease.InQueue {
		t.Fatal("the requeued job does not wait: ", err)
	}
	s.mustSucceed(t, "booking", "create", "job-5", "cad", "--for", "1h")
	s.mustSucceed(t, "booking", "cancel", "job-5")

	s.mustSucceed(t, "usage", "import", "--zone", "UTC", writeTempFile(t, "lmgrd.log", ` 8:00:00 (lmgrd) TIMESTAMP 12/3/2026
 9:00:00 (chi) OUT: "spelled" Tom@ws1
 9:10:00 (chi) OUT: "spelled" tom@ws1.corp
10:00:00 (chi) IN: "spelled" Tom@ws1
10:10:00 (chi) IN: "spelled" tom@ws1.corp
`))
	s.mustSucceed(t, "price", "set", "solve", "640", "--from", "2026-01-01")
	s.mustSucceed(t, "price", "remove", "solve")
	const header = "product,features,seats,price,vendor,named\n"
	s.mustSucceed(t, "price", "import", "--from", "2026-01-01", writeTempFile(t, "old.csv", header+"Former,spelled,2,310,chi,no\n"))
	s.mustSucceed(t, "price", "import", "--from", "2026-12-15", writeTempFile(t, "new.csv", header+"Personal,spelled,4,120,chi,yes\n"))
	s.mustSucceed(t, "price", "remove-product", "Former")

	const other = "seatkeeper-license/1\nlicense: R-2\nvendor: %s\ntenant: lab\ncluster: any\nissued: 2026-01-01\n\n"
	s.mustSucceed(t, "license", "apply", s.signDocument(t, writeTempFile(t, "license.txt", fmt.Sprintf(other, s.Vendor.Name)+unsharedEntry("scan", 1))))
	for range releasedStorm {
		if s.tryCheckout(t.Context(), &pb.CheckoutRequest{Tenant: "lab", Feature: "scan", Version: "2", User: "loop", Host: "ws-15"}) == nil {
			t.Fatal("the checkout of an unlicensed version succeeded")
		}
	}
	elapse(t, 10*time.Second) // the node summarizes the imported day in the background
}

func (s *testCluster) readVersion10(t *testing.T) {
	s.readReportsOfVersion10(t)
	s.checkJSONContains(t, map[string][]string{
		"booking list": {`"requeued": 2`}, "queue": {`"rex"`}, "leases --feature plot": {`"sam"`, `"lingering"`}, "leases --feature view": {`"Pia"`, `"pia@corp"`},
	})
	s.expect(t, cli.ExitOK, `checkout view --user CORP\PIA --host ws-16`)
	if s.tryCheckout(t.Context(), &pb.CheckoutRequest{Feature: "plot", User: "sam", Host: "ws-14", Display: ":0"}) == nil {
		t.Error("the former holder could reuse the requeued seat")
	}

	s.mustSucceed(t, "kill", "--user", "una", "--yes")
	s.checkJSONContains(t, map[string][]string{"leases --feature solve": {`"rex"`}, "booking list": {`"requeued": 1`}})
}

// readReportsOfVersion10 checks the prices, products and history, which a restored backup has too.
func (s *testCluster) readReportsOfVersion10(t *testing.T) {
	s.checkJSONContains(t, map[string][]string{
		"price list --all":     {`"value": 640`, `"ended": true`},
		"price products --all": {`"Former"`, `"ended": "20`, `"named": true`},

		"changes --since 2026-01-01 --kind lease":   {`"requeued"`, "sam", "rex"},
		"changes --since 2026-01-01 --kind booking": {`"job-5"`},
		"changes --since 2026-01-01 --kind note":    {"ordered"},

		"usage --since 2026-01-01 --feature solve":                        {`"reason": "requeued"`},
		"usage --since 2026-01-01 --feature spelled --by user":            {`"peak": 2`},
		"usage --since 2026-01-01 --feature spelled --by host":            {`"peak": 2`},
		"usage --since 2026-01-01 --tenant lab --by feature --allow-gaps": {fmt.Sprint(`"denied_attempts": `, releasedStorm), `"denials_only": true`},
	})
	s.expect(t, cli.ExitOK, "price remove-product Personal --erase --dry-run", "is included in reports from 2026-12")
}
