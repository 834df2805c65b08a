// Package private creates files and directories for secrets, which other users of the host cannot read.
//
// On Unix, they get a mode. Windows ignores modes, and lets all users read most directories outside a profile. There,
// they get an access list in the same call that creates them, so that no other user can open them first.
package private

import (
	"errors"
	"io/fs"
	"os"

	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
)

// Access says who may use a file on Windows, besides the administrators and the system. The zero value admits the user
// who creates the file. Unix ignores it.
type Access struct {
	// Managed makes the administrators own the file, and gives its creator no access of their own. It needs elevation.
	Managed bool
	// Reader may read, and Writer may also change, create and delete files. Each is a security identifier, or empty.
	Reader, Writer string
}

// Write is like atomicfile.Write with atomicfile.SingleWriter, for a file with a secret.
func Write(path string, data []byte, access Access) error {
	// atomicfile reuses this file. One that a crash has left behind may have another access list.
	temporary := path + ".tmp"
	if err := atomicfile.Remove(temporary); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := Create(temporary, os.O_EXCL, access)
	if err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}

	return atomicfile.Write(path, data, atomicfile.SingleWriter)
}

// Restrict makes an open file private that somebody else has created, such as a shell. It ignores pipes and devices.
func Restrict(f *os.File) error {
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return nil
	}
	return restrict(f, info)
}
