//go:build !windows && !darwin

package machine

import (
	"errors"
	"io/fs"
	"os"
)

const idSource = "/etc/machine-id"

func systemID() (string, error) { return readID(idSource, "/var/lib/dbus/machine-id") }

// readID reads the fallback file only if the main file is missing. A container image empties the main file on purpose,
// and may still contain the D-Bus ID of the machine that built it.
func readID(file, fallback string) (string, error) {
	id, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		if other, err := os.ReadFile(fallback); err == nil {
			return string(other), nil
		}
	}
	return string(id), err
}
