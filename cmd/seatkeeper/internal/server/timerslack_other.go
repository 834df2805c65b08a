//go:build !linux

package server

func setTimerSlack() {}
