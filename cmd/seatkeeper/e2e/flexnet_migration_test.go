//go:build linux

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/consumer"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// A site that migrates from FlexNet imports its license and options files. Its lmutil monitoring scripts must keep
// working, even while nodes are down.
func TestFlexNetFilesAndMonitoringScriptsWorkAfterMigration(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	// TLS and authentication are off, because the test lists two clusters in one license search path, and two clusters cannot
	// share a CA and an access token.
	s := startCluster(t, plain(), withFeatures(unsharedFeature("units", 100, lease.DefaultProfile)))
	installUncountedAndExpired(t, s)
	s.applyLicenseFile(t, s.signFeatures(t, "tokens", "feature: ansa\nversion: 9\ncount: uncounted\ntokens: 30 of units\nexpiry: never\nserial: t1\n"))
	t.Run("files", func(t *testing.T) { testFlexNetFiles(t, s) })
	t.Run("monitoring", func(t *testing.T) { testFlexNetMonitoring(t, s) })
	t.Run("search path", func(t *testing.T) { testFlexNetSearchPath(t, s) })
	t.Run("nodes down", func(t *testing.T) { testFlexNetWithNodesDown(t, s) })
}

func testFlexNetFiles(t *testing.T, s *testCluster) {
	line := "INCREMENT A/B:c " + s.Vendor.Name + " 1.0 permanent "
	file := writeTempFile(t, "site.dat", line+"1\n"+line+"5\n asset_info=7\n")
	options := writeTempFile(t, "site.opt", "GROUPCASEINSENSITIVE ON\nEXCLUDE A/B:c:asset_info=7 USER Eve\nMAX 2 A/B:c USER ALL_USERS\nGROUP g x\n")
	s.expect(t, 0, "license import --strict --id site --options "+options+" --out "+file+".txt "+file)
	s.applyLicenseFile(t, s.signDocument(t, file+".txt"))
	s.expect(t, 0, "policy apply --from-options "+options, "of vendor "+s.Vendor.Name)

	other := writeTempFile(t, "other.opt", "INCLUDEALL USER nobody\nTIMEOUT f1 900\n")
	s.expect(t, 78, "policy apply --from-options "+other, "--vendor NAME")
	s.expect(t, 0, "policy apply --vendor other --from-options "+other)
	s.expect(t, 0, "policy check --vendor other --from-options "+writeTempFile(t, "none.opt", "#"), "would remove: user nobody")
	s.expect(t, 0, "policy apply "+writeTempFile(t, "shown.yaml", s.expect(t, 0, "policy show")))

	s.expect(t, 0, "checkout A/B:c --user eve")
	s.expect(t, 75, "checkout A/B:c:1.0 --user eve")
	s.expect(t, 0, "checkout A/B:c -n 2 --user ann")
	s.expect(t, 75, "checkout A/B:c --user ann")
}

func testFlexNetMonitoring(t *testing.T, s *testCluster) {
	s.expect(t, 0, "checkout ansa:7.1 --user müller --host cn01 --display :0")
	s.expect(t, 0, "checkout ansa --user tina --host cn02")
	out := s.expect(t, 0, "lmutil lmstat -a -i", "m_ller cn01 :0 (v7.1) ", "m_ller cn01 :0 units:ansa (v", "relic:  (Error: 4 licenses, unsupported", "\nNOTE:")
	usage, _, _ := strings.Cut(out, "NOTE:")
	if _, err := consumer.Read(usage); err != nil {
		t.Error(err)
	}
	for _, c := range []struct{ who, script, want string }{
		{"a load sensor adds up user lines", `awk '/^Users of/ {on = $3 == "units:"} on && /, start / {n += / licenses$/ ? $(NF-1) : 1} END {print n}'`, "60"},
		{"a graph subtracts reservations", `awk '/^Users of units/ {n = $11} /RESERVATION/ {n -= $1} END {print n}'`, "60"},
		{"a script reads users up to a blank line", `sed -n '/^  "units"/,$p' | sed '1,3d;/^$/,$d' | awk '{print $1}' | sort | xargs`, "m_ller tina"},
		{"a check alarms at full pools", `awk '/Total of/ && $11 >= $6 {print $3}'`, ""},
		{"a logger keys lines by handle", `sed -n 's/.* \([0-9]*\)), start.*/\1/p' | sort | uniq -d`, ""},
		{"Perl splits the header at single blanks", `perl -ne 'print join "/", (split /\s/)[12, 6] if /^Users of units/'`, "60/100"},
		{"Perl finds what tokens pay for", `perl -lane '$n{$F[3]} += $F[11] if $F[7] eq "start"; END {print $n{"units:ansa"}}'`, "60"},
		{"Perl reads paragraphs", `perl -00 -ne '$n += () = /\nUsers of|\nLicense server status/g; END {print $n}'`, "0"},
		{"Perl counts servers above the vendors", `perl -ne 'last if /^Vendor/; $n++ if /: license server UP/; END {print $n}'`, "3"},
		{"Python wants ASCII names and long handles", `python3 -c 'import re, sys
print(*sorted(re.findall(r"(?am)^ +(\w+) cn\d+ \S+ \(v[\d.]+\) \(\S+/\d+ \d{3,}\), start \w+ \d+/\d+ \d+:\d\d$", sys.stdin.read())))'`, "m_ller tina"},
		{"Python looks up the pools of -a in the table of -i", `python3 -c 'import sys
usage, table = ([line.split() for line in part.splitlines()] for part in sys.stdin.read().split("NOTE:"))
seats = {(w[0], "v" + w[1] + ","): w[2] for w in table if len(w) == 5}
print({w[0][1:-1]: seats[w[0][1:-1], w[1]] for w in usage if len(w) == 6 and w[2] == "vendor:"}["units"])'`, "100"},
	} {
		script := exec.Command("sh", "-c", c.script)
		script.Stdin = strings.NewReader(out)
		if got, err := script.CombinedOutput(); err != nil || strings.TrimSpace(string(got)) != c.want {
			t.Errorf("%s: %q (%v), want %q of\n%s", c.who, got, err, c.want, out)
		}
	}
	if totals := s.expect(t, 0, "lmutil lmstat -f units --no-user-info", "60 licenses in use"); strings.Contains(totals, "tina") {
		t.Error(totals)
	}
	s.expect(t, 0, "lmutil lmdiag units -n", "\nThis license can be checked out\n")
	s.expect(t, 0, "lmutil lmremove units m_ller cn01 :0", "ansa: removed m_ller")
	s.expect(t, 0, "lmutil lmremove -h units node-1 1 "+regexp.MustCompile(`tina .* units:ansa .* (\d+)\)`).FindStringSubmatch(out)[1], "ansa: removed tina")

	stale := s.signFeatures(t, "tokens", "feature: old\nversion: 1\ncount: 1\nexpiry: never\nserial: t1\n")
	s.expect(t, 256-13, "lmutil lmreread -c "+stale, "license apply")
	s.expect(t, 0, "lmutil lmreread -c "+writeTempFile(t, "net.lic", "SERVER "+strings.Replace(s.Nodes[0].API, ":", " ANY ", 1)), "license import")
	s.pool(t, "ansa")
}

func testFlexNetSearchPath(t *testing.T, s *testCluster) {
	second := startCluster(t, plain(), withNodes(1), withFeatures(briefSeat)).Address()
	path := second + ":/no/such.lic:" + strings.ReplaceAll(flexNetServerList(s), ",", ":")
	out := s.expect(t, 0, "lmutil lmstat -a -c "+path, "Users of cad:", "Users of units:", "(-1,359)\nLicense path: /no/such.lic")
	if strings.Count(out, "License server status:") != 2 {
		t.Errorf("want one report for each cluster:\n%s", out)
	}
	s.expect(t, 0, "lmutil lmstat -f units -c "+path)
	s.expect(t, 255, "lmutil lmstat -c /no/such.lic")

	s.expect(t, 0, "checkout cad --addr "+second)
	s.expect(t, 256-41, "lmutil lmremove -h cad elsewhere 1 101 -c "+path)
}

func testFlexNetWithNodesDown(t *testing.T, s *testCluster) {
	servers := regexp.MustCompile(`License server status: .*\n`).FindString(s.expect(t, 0, "lmutil lmstat"))
	for _, n := range s.Nodes {
		n.Kill()
	}
	for _, n := range s.Nodes[:2] {
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "the same server list from nodes that restarted while the third was down", func() error {
		_, out, _ := s.cli(t, "lmutil", "lmstat")
		if !strings.Contains(out, servers) || !strings.Contains(out, "MASTER") {
			return fmt.Errorf("want %s%s", servers, out)
		}
		return nil
	})
	if s.leader(t) == s.Nodes[0] {
		s.Nodes[1].Kill()
	} else {
		s.Nodes[0].Kill()
	}
	s.expect(t, 256-97, "lmutil lmstat -a", servers)
	began := time.Now()
	s.expect(t, 0, "lmutil lmstat -i", "\nunits ")
	t.Logf("lmstat -i without a leader took %v", time.Since(began))
}

const flexFile = `SERVER lic1 ANY 27000
VENDOR sample
Feature drill sample 2026.0 31-dec-2097 4 BORROW=48 SIGN="00"
INCREMENT drill sample 2026.0 31-dec-2097 2 BORROW=48 SIGN="01"
PACKAGE shop sample 1.0 COMPONENTS="lathe \
	press:1.0:2" OPTIONS=SUITE SIGN="02"
INCREMENT shop sample 1.0 permanent 1 SIGN="03"
WHATEVER this is
`

// The test imports a FlexNet license file, signs it with the site's own key, applies it and checks out its features,
// using the commands that the help text names.
func TestAFlexNetFileIsImportedSignedAndUsed(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withFeatures(sampleFeature("cad", 1, shortProfile)))
	folder := t.TempDir()
	file, document := filepath.Join(folder, "license.dat"), filepath.Join(folder, "site.txt")
	if err := os.WriteFile(file, []byte(strings.ReplaceAll(flexFile, "sample", s.Vendor.Name)), 0o600); err != nil {
		t.Fatal(err)
	}
	code, _, account := s.cli(t, "license", "import", file, "--id", "site-1", "--out", document)
	if code != 0 || !strings.Contains(account, "license.dat:8:1: WHATEVER this: unknown") || !strings.Contains(account, "7 lines: 4 imported, 2 not needed, 0 replaced by others, 0 rejected, 1 unknown") {
		t.Errorf("import report (exit code %d):\n%s", code, account)
	}
	if code, _, _ := s.cli(t, "license", "import", file, "--id", "site-1", "--strict", "--out", document+"2"); code != 1 {
		t.Errorf("--strict exited with %d", code)
	}
	s.applyLicenseFile(t, s.signDocument(t, document))
	if p := s.pool(t, "drill"); p.Total != 6 || p.BorrowHours != 48 {
		t.Errorf("drill: %v", p)
	}
	code, list, _ := s.cli(t, "license", "list", "-o", "json")
	var answer struct {
		Licenses []struct {
			ID       string `json:"id"`
			Features []struct {
				Feature     string `json:"feature"`
				BorrowHours int    `json:"borrow_hours"`
				Package     *struct {
					Suite      bool             `json:"suite"`
					Components []map[string]any `json:"components"`
				} `json:"package"`
			} `json:"features"`
		} `json:"licenses"`
	}
	if err := json.Unmarshal([]byte(list), &answer); err != nil || code != 0 {
		t.Fatalf("list (%d): %v", code, err)
	}
	found := map[string]bool{}
	for _, l := range answer.Licenses {
		for _, f := range l.Features {
			if f.Feature == "shop" && f.Package != nil && f.Package.Suite && len(f.Package.Components) == 2 || f.Feature == "drill" && f.BorrowHours == 48 {
				found[f.Feature] = true
			}
		}
	}
	if !found["shop"] || !found["drill"] {
		t.Errorf("list: %s", list)
	}
	_, ann := s.newSDKSession(t, "ann", nil, client.SessionConfig{})
	mustCheckout(t, ann, "lathe", 1)
	mustCheckout(t, ann, "press", 2)
	mustCheckout(t, ann, "drill", 6)
	if n := s.inUse(t, "shop"); n != 1 {
		t.Errorf("%d of shop in use", n)
	}
}
