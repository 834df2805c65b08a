//go:build !windows

package files

// ReserveForAdmins does nothing on this system, where ordinary users cannot write to the system's directories.
func ReserveForAdmins(string) error { return nil }
