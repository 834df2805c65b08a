//go:build linux

package e2e

import (
	"bytes"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/backupfile"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// yearOfUse returns a debug log of the last year. The names of the people who worked until 40 days ago begin with "leaver".
func yearOfUse() string {
	var log strings.Builder
	for age := 365; age > 1; age-- {
		fmt.Fprintf(&log, " 8:00:00 (lmgrd) TIMESTAMP %s\n", time.Now().UTC().AddDate(0, 0, -age).Format("1/2/2006"))
		name := "stayer"
		if age >= 40 {
			name = "leaver"
		}
		for _, event := range []string{" 9:00:00 (flex) OUT", "17:00:00 (flex) IN"} {
			for i := range 4 {
				fmt.Fprintf(&log, "%s: \"fem\" %s%d@%[2]s-desk%[3]d\n", event, name, (age+i)%50)
			}
		}
	}
	return log.String()
}

// historyInBackup returns the usage history of a backup file as text.
func historyInBackup(t *testing.T, path string) string {
	t.Helper()
	var text strings.Builder
	file, err := backupfile.Open(bytes.NewReader(readAll(t, path)))
	if err == nil {
		err = file.Finish(func(c *history.Chunk) error {
			text.WriteString(c.String())
			return nil
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return text.String()
}

func TestExpiredNamesLeaveEveryNodeAndNewBackups(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	h := &historyTest{testCluster: startCluster(t)}
	log := writeTempFile(t, "lmgrd.log", yearOfUse())
	h.mustRun(t, h.Nodes, "usage", "import", log, "--zone", "UTC")
	h.mustRun(t, h.Nodes, "price", "import", writeTempFile(t, "products.csv", "product,features,seats,price\nFEM,fem,14,4000\n"))
	figures := func(n *dev.Node) string {
		var report pb.RenewalResponse
		_, out, _ := run(t, h.adminEnv(n), "usage", "renewal", "--feature", "FEM", "--since", "370d", "-o", "json")
		mustJSON(t, out, &report)
		row := report.Pools[0]
		return fmt.Sprint(row.Peak, row.Checkouts, row.SeatHours, row.ObservedDays, row.GetRecommended(), row.GetAnnualSaving(), row.Warnings)
	}
	before := figures(h.leader(t))
	oldBackup := filepath.Join(t.TempDir(), "old.backup")
	h.mustRun(t, h.Nodes, "snapshot", "save", oldBackup)
	if !strings.Contains(historyInBackup(t, oldBackup), "leaver") || !strings.HasSuffix(before, " 4 40000 []") {
		t.Fatalf("the first backup lacks the names, or the advice is wrong: %s", before)
	}

	expire := func(n *dev.Node) {
		stopNode(n)
		h.adaptConfig(t, n, func(c *config.Config) { c.History.NameDays = 30 })
		startNode(t, n)
		eventually(t, "the expiry of the names on "+n.Name, func() error {
			if !bytes.Contains(readAll(t, n.LogPath()), []byte("removed the expired names")) {
				return errNotYet
			}
			return nil
		})
	}
	// The last node offers the names to the first, and is down while they expire on the second.
	expire(h.Nodes[0])
	h.waitForSameState(t)
	stopNode(h.Nodes[2])
	expire(h.Nodes[1])
	expire(h.Nodes[2])
	h.waitForSameState(t)

	h.mustRun(t, h.Nodes, "snapshot", "restore", oldBackup, "--history-only")
	if out := h.mustRun(t, h.Nodes, "usage", "import", log, "--zone", "UTC", "--replace"); !strings.Contains(out, "history.name_days): ") {
		t.Errorf("the import does not say how many lines were too old:\n%s", out)
	}
	for _, n := range h.Nodes {
		if got := figures(n); got != before {
			t.Errorf("%s reports %s, want %s", n.Name, got, before)
		}
		if out := h.mustRun(t, []*dev.Node{n}, "usage", "--by", "user", "--since", "370d"); !strings.Contains(out, "Expired names:") || !strings.Contains(out, "stayer") {
			t.Errorf("the totals by user on %s:\n%s", n.Name, out)
		}
	}

	newBackup := filepath.Join(t.TempDir(), "new.backup")
	h.mustRun(t, h.Nodes, "snapshot", "save", newBackup)
	if text := historyInBackup(t, newBackup); strings.Contains(text, "leaver") || !strings.Contains(text, "stayer") {
		t.Error("the new backup has an expired name, or lacks the others")
	}
	for _, n := range h.Nodes {
		stopNode(n)
		files, _ := filepath.Glob(filepath.Join(n.Dir, "history", "*")) // the pattern is valid
		var data []byte
		for _, path := range files {
			data = append(data, readAll(t, path)...)
		}
		if count := bytes.Count(data, []byte("leaver")); count > 0 || !bytes.Contains(data, []byte("stayer")) {
			t.Errorf("the files %v have %d expired names, or lack the others", files, count)
		}
	}
}

func TestDownloadsOfPersonalDataAreLogged(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t)
	for message, c := range map[string]struct {
		role    string
		command []string
	}{
		"sending a backup":          {"admin", []string{"snapshot", "save"}},
		"sending the usage history": {"viewer", []string{"usage", "database"}},
	} {
		token := s.newToken(t, "--role", c.role, "--description", message)
		var list pb.TokenListResponse
		mustJSON(t, s.mustSucceed(t, "token", "list", "-o", "json"), &list)
		id := ""
		for _, x := range list.Tokens {
			if x.Description == message {
				id = x.Id
			}
		}
		s.waitForSameState(t)
		runExpecting(t, cli.ExitOK, s.envWithToken(token, s.follower(t)), append(c.command, filepath.Join(t.TempDir(), "copy"))...)

		var logs []byte
		for _, n := range s.Nodes {
			logs = append(logs, readAll(t, n.LogPath())...)
		}
		lines := regexp.MustCompile(message+`: by=token:`+id+` from=127\.`).FindAll(logs, -1)
		if len(lines) != 1 || bytes.Contains(logs, []byte(token)) {
			t.Errorf("%d lines say %q with the access token's ID and the address, or the log has its secret", len(lines), message)
		}
	}
}
