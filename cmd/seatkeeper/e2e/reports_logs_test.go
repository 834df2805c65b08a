//go:build linux

package e2e

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/consumer"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// All nodes must report the same usage, denials and debug log, with each event exactly once, even though the leader is killed and
// another node is restarted during the test.
func TestAllNodesReportTheSameUsageHistoryAfterALeaderKill(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withLogs(), withFrequentSnapshots(), withFeatures(unsharedFeature("cad", 10, lease.DefaultProfile), unsharedFeature("mesh", 1, lease.DefaultProfile)))
	churn := func(n int) {
		for i := range n {
			s.mustCheckoutAs(t, "cad", "user"+strconv.Itoa(i%7))()
		}
	}
	ann := s.mustCheckoutAs(t, "cad", "ann")
	bob := s.mustCheckoutAs(t, "mesh", "bob")
	churn(600) // enough to trigger a snapshot
	for _, user := range []string{"eve", "kim"} {
		if _, err := s.tryCheckoutAs(t, "mesh", user); client.ReasonOf(err) != "no_seats" {
			t.Fatalf("%s asks for the last seat: %v", user, err)
		}
	}

	killed := s.leader(t)
	killed.Signal(os.Kill)
	<-killed.Exited
	eventually(t, "another leader", func() error {
		_, err := s.conn.Cluster.Status(t.Context(), &pb.StatusRequest{})
		return err
	})
	bob()
	eve := s.mustCheckoutAs(t, "mesh", "eve") // eve gets a seat after her earlier denial
	checkLmstatWithNodeDown(t, s, killed)
	churn(20)
	if err := killed.Start(); err != nil {
		t.Fatal(err)
	}
	for _, n := range s.Nodes {
		if n != killed {
			n.Signal(cli.TerminateSignal)
			<-n.Exited
			if err := n.Start(); err != nil {
				t.Fatal(err)
			}
			break
		}
	}
	eventually(t, "all three nodes", func() error {
		for _, n := range s.status(t).Nodes {
			if n.Role == "unreachable" {
				return fmt.Errorf("%s is down", n.Id)
			}
		}
		return nil
	})
	churn(10)
	eve()
	ann()
	s.waitForSameState(t)

	const used = 600 + 20 + 10 + 3
	var first []string
	for i, n := range s.Nodes {
		told := []string{
			s.get(t, n, "/v1/usage?page_size=1000"), s.get(t, n, "/v1/denials"),
			s.get(t, n, "/v1/usage/sums?by=user"), debugLogEvents(t, filepath.Join(n.Dir, "debug.log"), used),
		}
		if got := strings.Count(told[0], `"lease_id"`); got != used {
			t.Errorf("%s has %d usage records, want %d", n.Name, got, used)
		}
		if !strings.Contains(told[1], `"truncated":false`) || strings.Count(told[1], `"reason":"no_seats"`) != 2 || strings.Count(told[1], `"served":""`) != 1 {
			t.Errorf("%s reports unexpected denials: %s", n.Name, told[1])
		}
		if i == 0 {
			first = told
			continue
		}
		for k := range told {
			if told[k] != first[k] {
				t.Errorf("%s and %s report different results:\n%.2000s\n%.2000s", n.Name, s.Nodes[0].Name, told[k], first[k])
			}
		}
	}
	if code, out, stderr := s.cli(t, "denials", "--true", "-o", "csv"); code != cli.ExitOK || strings.Count(out, "\n") != 2 || !strings.Contains(out, "kim") {
		t.Errorf("true denials: %d %s%s", code, out, stderr)
	}
	verifyAuditLogs(t, s)
}

func verifyAuditLogs(t *testing.T, s *testCluster) {
	t.Helper()
	args := []string{"audit", "verify"}
	for _, n := range s.Nodes {
		args = append(args, auditFile(n))
	}
	if code, out, stderr := s.cli(t, args...); code != cli.ExitOK {
		t.Errorf("audit verify: %d %s%s", code, out, stderr)
	}
	data, err := os.ReadFile(auditFile(s.Nodes[0]))
	if err != nil {
		t.Fatal(err)
	}
	forged := filepath.Join(t.TempDir(), "forged.jsonl")
	if err := os.WriteFile(forged, bytes.Replace(data, []byte(`"user":"ann"`), []byte(`"user":"abe"`), 1), 0o600); err != nil {
		t.Fatal(err)
	}
	if code, out, stderr := s.cli(t, "audit", "verify", forged); code != cli.ExitError1 || !strings.Contains(stderr, "was modified") {
		t.Errorf("audit verify of a forged log: %d %s%s", code, out, stderr)
	}
}

// checkLmstatWithNodeDown parses the output of "lmstat -a" as monitoring tools do, while one node is down.
func checkLmstatWithNodeDown(t *testing.T, s *testCluster, down *dev.Node) {
	t.Helper()
	var out string
	eventually(t, "lmstat -a with "+down.Name+" down", func() error {
		var code int
		var stderr string
		if code, out, stderr = s.cli(t, "lmutil", "lmstat", "-a", "-c", flexNetServerList(s)); code != cli.ExitOK {
			return fmt.Errorf("exit code %d: %s%s", code, out, stderr)
		}
		c, err := consumer.Read(out)
		if err != nil {
			return err
		}
		if up := c.Servers[down.Name]; up || len(c.Servers) != 3 {
			return fmt.Errorf("servers %v", c.Servers)
		}
		if len(c.Features) != 2 || c.Features[0].Used != 1 || c.Features[1].Used != 1 {
			return fmt.Errorf("features %+v", c.Features)
		}
		return nil
	})
	if code, _, _ := s.cli(t, "lmutil", "lmremove", "cad", "nobody", "x", "-"); code != 256-41 {
		t.Errorf("lmremove of an unknown user exits with %d", code)
	}
}

// flexNetServerList returns the nodes as a port@host list, which is the format of FlexNet's -c option.
func flexNetServerList(s *testCluster) string {
	var list []string
	for _, n := range s.Nodes {
		host, port, _ := strings.Cut(n.API, ":")
		list = append(list, port+"@"+host)
	}
	return strings.Join(list, ",")
}

var flexLine = regexp.MustCompile(`^(\d{1,2}):(\d\d):(\d\d) \((\w+)\) (OUT|IN|DENIED|QUEUED|DEQUEUED|TIMESTAMP)(?:: (.+)| (\d{1,2}/\d{1,2}/\d{4}))$`)

// debugLogEvents waits until a debug log records the given number of leases, and validates it as log analyzers do. It returns all
// lines except for the TIMESTAMP lines.
func debugLogEvents(t *testing.T, path string, leases int) string {
	t.Helper()
	var moves strings.Builder
	eventually(t, fmt.Sprintf("%d leases in %s", leases, path), func() error {
		moves.Reset()
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		open, outs, ins := map[string]int{}, 0, 0
		var day, last time.Time
		for in := bufio.NewScanner(bytes.NewReader(data)); in.Scan(); {
			m := flexLine.FindStringSubmatch(in.Text())
			if m == nil {
				return fmt.Errorf("log analyzers cannot parse %q", in.Text())
			}
			if m[7] != "" {
				if day, err = time.Parse("1/2/2006", m[7]); err != nil {
					return err
				}
			}
			clock, err := time.ParseDuration(m[1] + "h" + m[2] + "m" + m[3] + "s")
			if at := day.Add(clock); err != nil || day.IsZero() || at.Before(last) {
				return fmt.Errorf("time goes back at %q", in.Text())
			} else {
				last = at
			}
			switch m[5] {
			case "TIMESTAMP":
				continue
			case "OUT":
				open[m[6]]++
				outs++
			case "IN":
				open[m[6]]--
				ins++
			}
			if open[m[6]] < 0 {
				return fmt.Errorf("IN without OUT: %q", in.Text())
			}
			moves.WriteString(in.Text() + "\n")
		}
		if outs != leases || ins != leases {
			return fmt.Errorf("%d OUT and %d IN", outs, ins)
		}
		return nil
	})
	return moves.String()
}
