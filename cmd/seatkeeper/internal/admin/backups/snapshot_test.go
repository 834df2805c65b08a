package backups_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
)

func TestFailedSnapshotSaveLeavesNoFiles(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: make test-e2e runs it")
	}
	dir := t.TempDir()
	file := filepath.Join(dir, "b")
	code, _, stderr := clitest.Run(t, map[string]string{"SEATKEEPER_ADDR": "127.0.0.1:1"}, "snapshot", "save", file, "--timeout", "1s")
	if code != cli.ExitUnreachable || strings.Count(stderr, "\n") != 1 {
		t.Errorf("%d, %s", code, stderr)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("files were left behind: %v", left)
	}
}
