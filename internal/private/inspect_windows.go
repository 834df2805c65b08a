package private

import (
	"errors"
	"fmt"
	"unsafe"

	"golang.org/x/sys/windows"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

// ErrForeign is the error of CheckOwner for a file that another user may have planted.
var ErrForeign = errors.New("neither the administrators nor this user own it")

// CheckOwner returns an error unless the administrators, the system or the caller own a file or directory. Any user can
// create directories in the root of a drive and in ProgramData, so a file's path alone does not make it trustworthy.
func CheckOwner(path string) error {
	descriptor, err := windows.GetNamedSecurityInfo(path, windows.SE_FILE_OBJECT, windows.OWNER_SECURITY_INFORMATION)
	if err != nil {
		return err
	}
	return checkOwner(descriptor)
}

func checkOwner(descriptor *windows.SECURITY_DESCRIPTOR) error {
	owner, _, err := descriptor.Owner()
	if err != nil {
		return err
	}
	caller, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return err
	}

	if owner == nil {
		return ErrForeign
	}
	if owner.IsWellKnown(windows.WinBuiltinAdministratorsSid) || owner.IsWellKnown(windows.WinLocalSystemSid) || owner.Equals(caller.User.Sid) {
		return nil
	}
	return fmt.Errorf("%w (its owner is %s)", ErrForeign, accountName(owner))
}

// broadGroups matches the groups with members who are not administrators: Everyone, Network, Interactive, Anonymous,
// Authenticated Users, Users, Guests, Domain Users and Domain Guests.
var broadGroups = lazyregexp.New(`^S-1-(1-0|5-(2|4|7|11|32-54[56]|21-\d+-\d+-\d+-51[34]))$`)

// contentRights allow an account to read or change a file, or to change its access list.
const contentRights = windows.FILE_READ_DATA | windows.FILE_WRITE_DATA | windows.FILE_APPEND_DATA | windows.WRITE_DAC | windows.WRITE_OWNER |
	windows.GENERIC_READ | windows.GENERIC_WRITE | windows.GENERIC_ALL

// OpenTo returns the name of a group of ordinary users that may read or change a file or directory, or "" if there is none.
func OpenTo(path string) (group string, err error) {
	descriptor, err := windows.GetNamedSecurityInfo(path, windows.SE_FILE_OBJECT, windows.DACL_SECURITY_INFORMATION)
	if err != nil {
		return "", err
	}
	return openTo(descriptor)
}

func openTo(descriptor *windows.SECURITY_DESCRIPTOR) (string, error) {
	list, _, _ := descriptor.DACL()
	if list == nil { // a missing list admits everyone
		return "Everyone", nil
	}

	for i := range uint32(list.AceCount) {
		var entry *windows.ACCESS_ALLOWED_ACE
		if err := windows.GetAce(list, i, &entry); err != nil {
			return "", err
		}
		if entry.Header.AceType != windows.ACCESS_ALLOWED_ACE_TYPE || entry.Mask&contentRights == 0 {
			continue
		}
		account := (*windows.SID)(unsafe.Pointer(&entry.SidStart))
		if broadGroups().MatchString(account.String()) {
			return accountName(account), nil
		}
	}
	return "", nil
}

func accountName(account *windows.SID) string {
	if name, _, _, err := account.LookupAccount(""); err == nil {
		return name
	}
	return account.String()
}
