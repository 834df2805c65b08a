package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

func TestAnImportedDebugLogReachesEveryNode(t *testing.T) {
	inFull(t)
	t.Parallel()
	s := startSecure(t, nil)
	h := &historyCluster{story: &story{Cluster: s.Cluster, t: t}, settings: config.Client{CACert: filepath.Join(s.pki, "ca.pem"),
		ClientCert: filepath.Join(s.pki, "ann.pem"), ClientKey: filepath.Join(s.pki, "ann-key.pem")}}
	t.Cleanup(func() { h.conn.Close() })
	h.awaitFirstStart(t)
	day := time.Now().UTC().AddDate(0, 0, -30)
	log := write(t, "lmgrd.log", fmt.Sprintf(` 8:00:00 (lmgrd) TIMESTAMP %s
 9:00:00 (flex) OUT: "fem" ann@ws1  (2 licenses)
 9:30:00 (flex) DENIED: "fem" eve@ws5  (Licensed number of users already reached. (-4,342))
 9:45:00 (flex) OUT: fem
10:00:00 (flex) IN: "fem" ann@ws1  (2 licenses)
`, day.Format("1/2/2006")))
	followers := h.followers(t)
	up, down := followers[:1], followers[1]
	admin := h.settings.Token
	withToken := func(role string) {
		h.settings.Token = admin
		_, secret, _ := h.try(t, up, "token", "create", "--role", role, "--tenant", "lab")
		h.settings.Token = strings.TrimSpace(secret)
	}
	stopNode(down)
	withToken("viewer")
	if code, _, stderr := h.try(t, up, "usage", "import", "--tenant", "lab", log); code == cli.ExitOK || !strings.Contains(stderr, "viewer") {
		t.Errorf("a viewer's import exits with %d: %s", code, stderr)
	}
	withToken("mirror")
	for _, want := range []string{"lmgrd.log:4: not understood", "had been imported before: 3"} {
		if out := h.must(t, up, "usage", "import", "--tenant", "lab", log, "--zone", "UTC"); !strings.Contains(out, want) || !strings.Contains(out, down.Name) {
			t.Errorf("the summary lacks %q or the node that is down:\n%s", want, out)
		} else {
			t.Log(out)
		}
	}
	h.settings.Token = admin
	check := func(n *dev.Node) error {
		_, out, stderr := h.try(t, []*dev.Node{n}, "usage", "renewal", "--tenant", "lab", "-o", "csv")
		if want := "\nlab,flex,fem,,,,2,2,,1,1," + day.Format(time.DateOnly) + "T10:00:00"; !strings.Contains(out, want) || !strings.Contains(out, ",1,2.00,no") {
			return fmt.Errorf("the renewal report of %s:\n%s%s", n.Name, out, stderr)
		}
		return nil
	}
	if err := check(up[0]); err != nil {
		t.Error(err)
	}
	t.Log(h.must(t, up, "usage", "renewal", "--tenant", "lab"), h.must(t, up, "usage"), h.must(t, up, "denials"))
	startNode(t, down)
	eventually(t, "the import on the node that was down", func() error { return check(down) })
}
