package config

import (
	"fmt"
	"strings"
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
		return 0, fmt.Errorf("%s is out of range: use %s to %s", text, shortDuration(least), shortDuration(most))
	}
	return d, nil
}

// shortDuration omits trailing zero units, so that 1h0m0s becomes 1h.
func shortDuration(d time.Duration) string {
	return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(d.String())
}
