//go:build linux

package e2e

import (
	"os"
	"syscall"
	"testing"
)

func TestOverwrittenUsageDatabaseExportKeepsItsOwnerAndGroup(t *testing.T) {
	skipIfShort(t)
	if os.Geteuid() != 0 {
		t.Skip("only root can give a file to another user")
	}
	t.Parallel()
	const owner, group = 472, 473
	file := writeTempFile(t, "usage.db", "")
	if err := os.Chown(file, owner, group); err != nil {
		t.Fatal(err)
	}
	startCluster(t, withNodes(1)).mustSucceed(t, "usage", "database", file, "--force")
	info, err := os.Stat(file)
	if err != nil {
		t.Fatal(err)
	}
	if stat := info.Sys().(*syscall.Stat_t); stat.Uid != owner || stat.Gid != group || info.Size() == 0 {
		t.Errorf("the copy has %d bytes and belongs to %d:%d", info.Size(), stat.Uid, stat.Gid)
	}
}
