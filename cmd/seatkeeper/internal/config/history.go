package config

import (
	"github.com/seatkeeper/seatkeeper/cluster/records"
)

// History limits the disk space that a node uses for usage and denial records.
type History struct {
	UsageMiB   int `yaml:"usage_mib"`
	DenialsMiB int `yaml:"denials_mib"`
}

func (h History) validate(bad func(key, format string, args ...any)) {
	check := func(key string, mib int) {
		if mib < 1 || mib > records.MaxHistoryMiB {
			bad(key, "%d is out of range: use 1 to %d", mib, records.MaxHistoryMiB)
		}
	}
	check("history.usage_mib", h.UsageMiB)
	check("history.denials_mib", h.DenialsMiB)
}
