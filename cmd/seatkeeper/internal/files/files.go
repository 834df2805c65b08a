package files

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/seatkeeper/seatkeeper/internal/fileio"
	"github.com/seatkeeper/seatkeeper/internal/private"
)

// Message returns the text of a file error without the path, for callers that print the path themselves.
func Message(err error) string { return fileio.WithoutPath(err).Error() }

// WriteNew creates a file with the given text. WriteNew fails if the file exists with other contents.
func WriteNew(name, text string, mode os.FileMode) error {
	f, err := create(name, mode)
	if errors.Is(err, fs.ErrExist) {
		if info, err := os.Stat(name); err == nil && info.Mode().IsRegular() {
			if old, err := fileio.ReadLimited(name, int64(len(text))); err == nil && string(old) == text {
				return nil
			}
		}
		return fmt.Errorf("%s already exists: move it or choose another name with --out", name)
	}
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

func create(name string, mode os.FileMode) (*os.File, error) {
	if mode == 0o600 {
		return private.Create(name, os.O_EXCL, private.Access{})
	}
	return os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
}

// MaxStateBytes limits the size of a state file. A typical state file is about 200 bytes.
const MaxStateBytes = 64 << 10
