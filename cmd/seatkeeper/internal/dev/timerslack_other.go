//go:build !linux

package dev

func setTimerSlack() (undo func()) { return func() {} }
