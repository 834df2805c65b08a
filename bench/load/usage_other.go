//go:build !linux

package load

import (
	"errors"
	"net"
)

// ProcessUsage returns errors.ErrUnsupported, because processes can be sampled only on Linux.
func ProcessUsage(int) (Usage, error) { return Usage{}, errors.ErrUnsupported }

func loopbackBytes() float64 { return 0 }

// LoopbackDialer returns an ordinary dialer, because only Linux has many loopback addresses by default.
func LoopbackDialer(int) *net.Dialer { return &net.Dialer{} }
