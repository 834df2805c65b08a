//go:build !linux

package load

import (
	"errors"
	"net"
)

// ProcessUsage returns errors.ErrUnsupported, because processes can be sampled only on Linux.
func ProcessUsage(int) (Usage, error) { return Usage{}, errors.ErrUnsupported }

func loopbackBytes() float64 { return 0 }

func sampleKernel() kernelUse { return kernelUse{} }

// Freeze returns errors.ErrUnsupported, because processes can be frozen only on Linux.
func Freeze(int) (resume func() error, err error) { return nil, errors.ErrUnsupported }

// NodeHost returns the same address for every node, because only Linux has many loopback addresses by default.
func NodeHost(int) string { return "127.0.0.1" }

// LoopbackDialer returns an ordinary dialer, because only Linux has many loopback addresses by default.
func LoopbackDialer(int) *net.Dialer { return &net.Dialer{} }
