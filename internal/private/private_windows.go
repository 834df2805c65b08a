package private

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"unsafe"

	"golang.org/x/sys/windows"
)

// AllUsers is the security identifier of the group of this host's users, which includes the accounts of services.
const AllUsers = "S-1-5-32-545"

// Create opens a file for writing. The flag os.O_EXCL or os.O_TRUNC says what happens to an existing file.
func Create(path string, flag int, access Access) (*os.File, error) {
	name, attributes, err := access.forCreating(path, false)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	disposition := uint32(windows.CREATE_ALWAYS)
	if flag&os.O_EXCL != 0 {
		disposition = windows.CREATE_NEW
	}

	const share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE // as in os.OpenFile
	handle, err := windows.CreateFile(name, windows.GENERIC_WRITE|windows.FILE_READ_ATTRIBUTES, share, attributes, disposition, windows.FILE_ATTRIBUTE_NORMAL, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(handle), path), nil
}

// Mkdir creates a directory. Its files inherit the access list.
func Mkdir(dir string, access Access) error {
	name, attributes, err := access.forCreating(dir, true)
	if err == nil {
		err = windows.CreateDirectory(name, attributes)
	}
	if err != nil {
		return &fs.PathError{Op: "mkdir", Path: dir, Err: err}
	}
	return nil
}

// MkdirAll creates a directory for state files, and its parents. It protects a directory in the default location, because
// the user's profile may be open to others. Any other directory keeps its rights.
func MkdirAll(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}

	config, err := os.UserConfigDir()
	below, _ := filepath.Rel(filepath.Join(config, "seatkeeper"), dir)
	if err != nil || !filepath.IsLocal(below) {
		return nil
	}
	if group, _ := OpenTo(dir); group != "" {
		_ = Protect(dir, Access{}) // a file server may refuse, which must not cost the program its seat
	}
	return nil
}

// restrict uses the file's path, because a shell's handle lacks the right to change the access list.
func restrict(f *os.File, _ fs.FileInfo) error {
	name := make([]uint16, windows.MAX_LONG_PATH)
	if _, err := windows.GetFinalPathNameByHandle(windows.Handle(f.Fd()), &name[0], uint32(len(name)), 0); err != nil {
		return err
	}

	path := windows.UTF16ToString(name)
	if group, err := OpenTo(path); err != nil || group == "" {
		return err
	}
	if err := CheckOwner(path); err != nil {
		return err
	}
	return protect(path, Access{}, false)
}

// Protect replaces the access list of an existing directory, and of the files that inherit it.
func Protect(dir string, access Access) error { return protect(dir, access, true) }

func protect(path string, access Access, dir bool) error {
	descriptor, err := access.descriptor(dir)
	if err != nil {
		return err
	}

	owner, _, _ := descriptor.Owner() // the descriptor is valid
	list, _, _ := descriptor.DACL()
	parts := windows.SECURITY_INFORMATION(windows.DACL_SECURITY_INFORMATION | windows.PROTECTED_DACL_SECURITY_INFORMATION)
	if owner != nil {
		parts |= windows.OWNER_SECURITY_INFORMATION
	}
	return windows.SetNamedSecurityInfo(path, windows.SE_FILE_OBJECT, parts, owner, nil, list, nil)
}

var errNoAccessLists = errors.New("its file system has no access lists, so use an NTFS or ReFS volume")

// CheckVolume returns an error if the file system of a path has no access lists. Create and Mkdir succeed there, so that
// a key can be saved on a USB stick.
func CheckVolume(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()

	var features uint32
	if err := windows.GetVolumeInformationByHandle(windows.Handle(f.Fd()), nil, 0, nil, nil, &features, nil, 0); err != nil {
		return err
	}
	if features&windows.FILE_PERSISTENT_ACLS == 0 {
		return errNoAccessLists
	}
	return nil
}

func (a Access) forCreating(path string, dir bool) (*uint16, *windows.SecurityAttributes, error) {
	name, err := windows.UTF16PtrFromString(path)
	if err != nil {
		return nil, nil, err
	}
	attributes := &windows.SecurityAttributes{}
	attributes.Length = uint32(unsafe.Sizeof(*attributes))
	attributes.SecurityDescriptor, err = a.descriptor(dir)
	return name, attributes, err
}

// descriptor returns an access list that inherits nothing from the parent directory.
func (a Access) descriptor(dir bool) (*windows.SECURITY_DESCRIPTOR, error) {
	const (
		administrators, system, owner = "BA", "SY", "S-1-3-4"
		full, modify, read            = "FA", "0x1301bf", "0x1200a9" // the rights that icacls calls F, M and RX
	)
	inheritance := ""
	if dir {
		inheritance = "OICI"
	}
	allow := func(rights, account string) string {
		if account == "" {
			return ""
		}
		return "(A;" + inheritance + ";" + rights + ";;;" + account + ")"
	}

	list := "D:P" + allow(full, administrators) + allow(full, system) + allow(modify, a.Writer) + allow(read, a.Reader)
	if a.Managed {
		return windows.SecurityDescriptorFromString("O:" + administrators + list)
	}

	// A file server may know the caller under another identifier, so it chooses the owner. The caller is named too, because
	// the administrators own what an elevated process creates.
	caller, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return nil, err
	}
	return windows.SecurityDescriptorFromString(list + allow(full, owner) + allow(full, caller.User.Sid.String()))
}
