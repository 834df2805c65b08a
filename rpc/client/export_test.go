package client

import (
	"time"

	"github.com/seatkeeper/seatkeeper/lease/license"
)

// WithMachine simulates a machine with the given ID, wall clock and directory of lock files.
func WithMachine(id string, wall func() time.Time, locks string) Option {
	code := func(vendor string) (string, error) { return license.MachineCode(id, vendor), nil }
	return func(o *checkoutOptions) { o.config.machine = thisMachine{code, wall, locks} }
}

// ConfigOf returns the configuration that an option sets.
func ConfigOf(option Option) Config {
	var o checkoutOptions
	option(&o)
	return o.config
}
