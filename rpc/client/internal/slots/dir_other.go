//go:build !windows

package slots

// sharedDir ignores TMPDIR, which differs between users.
func sharedDir() string { return "/tmp" }
