package setup

import (
	"context"

	"golang.org/x/sys/windows"
)

// fullName returns this host's name with its domain, or "" if that is unknown. On Windows, a DNS lookup does not add the domain.
func fullName(context.Context, string) string {
	var name [256]uint16 // a DNS name has at most 255 characters
	size := uint32(len(name))
	if windows.GetComputerNameEx(windows.ComputerNamePhysicalDnsFullyQualified, &name[0], &size) != nil {
		return ""
	}
	return windows.UTF16ToString(name[:])
}
