package slots

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/windows"
)

// sharedDir creates a directory in ProgramData, where every user may add files. It is separate from the directory of the
// machine's saved connection, which an ordinary user must not own.
func sharedDir() string {
	data, err := windows.KnownFolderPath(windows.FOLDERID_ProgramData, 0)
	if err != nil {
		data = `C:\ProgramData`
	}
	dir := filepath.Join(data, "seatkeeper-locks")
	_ = os.Mkdir(dir, 0o777) // if this fails, so does locking
	return dir
}
