//go:build !linux

package cli

import "syscall"

// DieWithParent has no effect outside Linux. If "seatkeeper dev" is killed, its servers must be stopped manually.
func DieWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{} }

// EndWithParent has no effect outside Linux.
func EndWithParent() *syscall.SysProcAttr { return nil }
