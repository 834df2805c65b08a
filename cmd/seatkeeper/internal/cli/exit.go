package cli

import (
	"errors"
	"fmt"
	"strings"
)

// Exit codes come from sysexits.h where possible, and otherwise follow the shell's conventions.
const (
	ExitOK          = 0
	ExitError1      = 1
	ExitUsage       = 2  // also returned by "status" when the cluster has no leader
	ExitDiffers     = 3  // only with --exit-code
	ExitUnreachable = 69 // EX_UNAVAILABLE: no node responds, or there is no leader
	ExitNoSeat      = 75 // EX_TEMPFAIL: no free seat, try later
	ExitNotAllowed  = 77 // EX_NOPERM
	ExitConfig      = 78 // EX_CONFIG
	ExitCannotRun   = 126
	ExitNotFound    = 127
	ExitSignal      = 128 // plus the signal number
)

// ExitError is an error with an exit code. If Err is nil, the program exits with Code and prints no message.
type ExitError struct {
	Code int
	Err  error
}

func (e *ExitError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return e.Err.Error()
}

func (e *ExitError) Unwrap() error { return e.Err }

// Message returns the whole text of err, including what callers have wrapped around an ExitError. An ExitError that has
// only a code adds no text.
func Message(err error) string {
	text := err.Error()
	if exit, ok := errors.AsType[*ExitError](err); ok && exit.Err == nil {
		text = strings.Trim(strings.Replace(text, exit.Error(), "", 1), "\n")
	}
	return text
}

func Exitf(code int, format string, args ...any) error {
	return &ExitError{Code: code, Err: fmt.Errorf(format, args...)}
}

func Usagef(format string, args ...any) error { return Exitf(ExitUsage, format, args...) }
