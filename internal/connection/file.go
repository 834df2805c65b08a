package connection

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"

	"github.com/seatkeeper/seatkeeper/internal/account"
	"github.com/seatkeeper/seatkeeper/internal/fileio"
	"github.com/seatkeeper/seatkeeper/internal/plaintext"
)

const fileName = "connection.txt"

// maxFileBytes limits a file. It allows for the longest string in UTF-16, and for comments.
const maxFileBytes = 4 * MaxBytes

// A Lookup reads an environment variable, like os.LookupEnv.
type Lookup func(name string) (string, bool)

func (l Lookup) get(name string) string {
	value, _ := l(name)
	return value
}

// UserFile returns the path of the current user's saved connection, or "" if the user has no home directory. It also works
// in an empty environment. It ignores XDG_CONFIG_HOME, which a program that starts from an icon may not see.
func UserFile(env Lookup) string {
	if dir := env.get("APPDATA"); runtime.GOOS == "windows" && dir != "" {
		return filepath.Join(dir, "seatkeeper", fileName)
	}
	home := env.get("HOME")
	if home == "" || runtime.GOOS == "windows" {
		home = account.Current().Home
	}
	if home == "" {
		return ""
	}
	dir := ".config"
	switch runtime.GOOS {
	case "windows":
		dir = `AppData\Roaming`
	case "darwin":
		dir = "Library/Application Support"
	}
	return filepath.Join(home, dir, "seatkeeper", fileName)
}

// MachineFile returns the path of the connection that is saved for all users.
func MachineFile(env Lookup) string {
	switch runtime.GOOS {
	case "windows":
		return filepath.Join(cmp.Or(env.get("ProgramData"), `C:\ProgramData`), "seatkeeper", fileName)
	case "darwin":
		return "/Library/Application Support/seatkeeper/" + fileName
	}
	return "/etc/seatkeeper-client/" + fileName // ordinary users cannot enter /etc/seatkeeper on a node
}

// Find returns the connection string in the first of the files that exists, and that file's path. Both are empty if there is no
// such file. A file in a directory that the user may not enter counts as missing, as after su without a new HOME.
func Find(paths ...string) (text, path string, err error) {
	for _, path := range paths {
		_, err := os.Stat(path)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR) || path == "" {
			continue
		}
		data, err := ReadSmall(path)
		var s String
		if err == nil {
			s, err = ParseFile(data)
		}
		if err != nil {
			return "", "", fmt.Errorf("the saved connection in %s cannot be used: %w", path, err)
		}
		return s.Encode(), path, nil
	}
	return "", "", nil
}

// ParseFile decodes the connection string in a file. Lines that begin with # are comments.
func ParseFile(data []byte) (String, error) {
	var parts []string
	for line := range strings.Lines(plaintext.LineFeeds(plaintext.Value(data))) {
		if !strings.HasPrefix(strings.TrimSpace(line), "#") {
			parts = append(parts, line)
		}
	}
	return Parse(parts...)
}

// ReadSmall reads a file that holds a connection string or an access token. Errors do not repeat the path.
func ReadSmall(path string) ([]byte, error) {
	data, err := fileio.ReadLimited(path, maxFileBytes)
	return data, fileio.WithoutPath(err)
}
