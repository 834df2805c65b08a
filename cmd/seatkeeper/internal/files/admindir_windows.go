package files

import (
	"io/fs"
	"os"

	"golang.org/x/sys/windows"

	"github.com/seatkeeper/seatkeeper/internal/private"
)

// ReserveForAdmins makes dir a directory that only administrators can write, and that all users can read. It also takes
// ownership, because a user who created the directory could otherwise change its access list again.
func ReserveForAdmins(dir string) error {
	if !windows.GetCurrentProcessToken().IsElevated() {
		return fs.ErrPermission
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return private.Protect(dir, private.Access{Managed: true, Reader: private.AllUsers})
}
