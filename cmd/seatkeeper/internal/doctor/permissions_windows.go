package doctor

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/internal/hint"
	"github.com/seatkeeper/seatkeeper/internal/private"
)

// checkPermissions reports a failure if the access list admits a group of ordinary users.
func (d *Doctor) checkPermissions(check, file, why string, _ fs.FileMode) {
	switch group, err := private.OpenTo(file); {
	case err != nil:
		d.warn(check, "", fmt.Sprintf("cannot read the access list of %s: %v", file, err), "run this command in an elevated prompt")
	case group != "":
		path := hint.Word(file)
		d.Fail(check, "", fmt.Sprintf("%s is open to the group %s, and %s", file, group, why),
			fmt.Sprintf(`run icacls %s /inheritance:d and then icacls %[1]s /remove "%s", and replace the secret if other people have accounts on this host`, path, group))
	default:
		d.ok(check, "", "%s has a safe access list", file)
	}
}

// checkOtherSecrets checks what inherits a drive's access list after it has been copied or restored.
func (d *Doctor) checkOtherSecrets() {
	check := func(path, why string) {
		if info, err := os.Stat(path); err == nil {
			d.checkPermissions("config/mode", path, why, info.Mode())
		}
	}
	check(filepath.Join(filepath.Dir(d.Server.File), filepath.Base(config.AdminFile)), "it contains an admin token")
	check(d.Server.DataDir, "it contains the cluster's state and keys")
	if dir := d.Server.BackupDir(); !d.Server.InDataDir(dir) {
		check(dir, "its backups contain the cluster's keys")
	}
	if file := d.Server.Audit.File; !d.Server.InDataDir(file) {
		check(file, "it contains personal data")
	}
}
