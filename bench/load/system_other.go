//go:build !linux

package load

import (
	"errors"
	"runtime"
	"time"
)

func system(string) (kernel, fileSystem string, memory uint64) { return runtime.GOOS, "", 0 }

var errPin = errors.New("CPU pinning is supported only on Linux: omit the flag")

// Pin returns an error, because CPU pinning is supported only on Linux.
func Pin([]int) error { return errPin }

// GiveWay does nothing on this platform.
func GiveWay() error { return nil }

// PinThread returns an error, because CPU pinning is supported only on Linux.
func PinThread([]int) (undo func(), err error) { return nil, errPin }

// CPU returns 0, because CPU time is measured only on Linux.
func CPU() time.Duration { return 0 }
