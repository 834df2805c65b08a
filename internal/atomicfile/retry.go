package atomicfile

import (
	"errors"
	"runtime"
	"syscall"
	"time"
)

// Windows returns these errors while another process, such as a virus scanner, has a file open.
const (
	accessDenied     = syscall.Errno(5)
	sharingViolation = syscall.Errno(32)
)

// Retry runs a file operation, and repeats it for about two seconds while Windows refuses it.
func Retry(operation func() error) error {
	for pause := time.Millisecond; ; pause *= 2 {
		err := operation()
		refused := errors.Is(err, accessDenied) || errors.Is(err, sharingViolation)
		if runtime.GOOS != "windows" || !refused || pause > 2*time.Second {
			return err
		}
		time.Sleep(pause)
	}
}
