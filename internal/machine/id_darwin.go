package machine

import (
	"fmt"
	"syscall"
	"unsafe"
)

const idSource = "the platform UUID"

// systemID calls gethostuuid(2), for which Go has no wrapper. The sysctl kern.uuid would not do, because it identifies
// the kernel's build.
func systemID() (string, error) {
	var id [16]byte
	timeout := syscall.Timespec{Sec: 5}
	_, _, errno := syscall.Syscall(syscall.SYS_GETHOSTUUID, uintptr(unsafe.Pointer(&id)), uintptr(unsafe.Pointer(&timeout)), 0)
	if errno != 0 {
		return "", fmt.Errorf("%s: %w", idSource, errno)
	}
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:]), nil
}
