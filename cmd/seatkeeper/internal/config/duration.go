package config

import (
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/timetext"
)

// durationIn parses a duration setting and checks its range.
func durationIn(text string, least, most time.Duration) (time.Duration, error) {
	d, err := timetext.ParseDuration(text)
	if err != nil {
		return 0, err
	}
	if d < least || d > most {
		return 0, fmt.Errorf("%s is out of range: use %s to %s", text, timetext.FormatDuration(least), timetext.FormatDuration(most))
	}
	return d, nil
}
