package files

import (
	"io/fs"
	"os"

	"golang.org/x/sys/windows"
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
	descriptor, err := windows.SecurityDescriptorFromString("O:BAD:P(A;OICI;FA;;;BA)(A;OICI;FA;;;SY)(A;OICI;FRFX;;;BU)")
	if err != nil {
		return err
	}
	owner, _, _ := descriptor.Owner() // the descriptor has both parts
	list, _, _ := descriptor.DACL()
	const parts = windows.OWNER_SECURITY_INFORMATION | windows.DACL_SECURITY_INFORMATION | windows.PROTECTED_DACL_SECURITY_INFORMATION
	return windows.SetNamedSecurityInfo(dir, windows.SE_FILE_OBJECT, parts, owner, nil, list, nil)
}
