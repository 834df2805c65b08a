//go:build !unix

package files

import "io/fs"

// CopyOwner does nothing on this system, where a new file inherits the permissions of its directory.
func CopyOwner(string, fs.FileInfo) error { return nil }
