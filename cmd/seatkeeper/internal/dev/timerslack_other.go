//go:build !linux

package dev

func lendTimerSlack() (undo func()) { return func() {} }
