package config

import (
	"github.com/seatkeeper/seatkeeper/cluster/history"
)

// History limits the age and the size of a node's usage history.
type History struct {
	RecordDays  int `yaml:"record_days"`
	SummaryDays int `yaml:"summary_days"`
	UsageMiB    int `yaml:"usage_mib"`
	DenialsMiB  int `yaml:"denials_mib"`
	NameDays    int `yaml:"name_days"`
}

func defaultHistory() History {
	return History{RecordDays: history.DefaultRecordDays, SummaryDays: history.DefaultSummaryDays,
		UsageMiB: history.DefaultUsageMiB, DenialsMiB: history.DefaultDenialsMiB}
}

func (h History) validate(bad func(key, format string, args ...any)) {
	check := func(key string, n, most int) {
		if n < 1 || n > most {
			bad(key, "%d is out of range: use 1 to %d", n, most)
		}
	}
	check("history.record_days", h.RecordDays, history.MaxDays)
	check("history.summary_days", h.SummaryDays, history.MaxDays)
	check("history.usage_mib", h.UsageMiB, history.MaxMiB)
	check("history.denials_mib", h.DenialsMiB, history.MaxMiB)
	if h.NameDays < 0 || h.NameDays > history.MaxDays {
		bad("history.name_days", "%d is out of range: use 1 to %d, or 0 to keep names as long as the summaries", h.NameDays, history.MaxDays)
	}
	if h.SummaryDays > 0 && h.RecordDays > h.SummaryDays && h.RecordDays <= history.MaxDays {
		bad("history.record_days", "%d is more than history.summary_days (%d): keep the summaries at least as long as the records", h.RecordDays, h.SummaryDays)
	}
}
