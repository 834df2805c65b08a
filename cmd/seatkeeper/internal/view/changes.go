package view

import (
	"fmt"
	"strings"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// DrawChanges prints one row for each edition that a license changes or omits.
func DrawChanges(t *cli.Table, changes []*pb.EditionChange) {
	t.Row("FEATURE", "BEFORE", "AFTER", "FROM", "IN USE")
	for _, c := range changes {
		name := c.Feature
		if c.Variant != "" {
			name += fmt.Sprintf(" (edition %q)", c.Variant)
		}
		if c.Suite {
			name += " (suite)"
		}
		after := editionSeatsText(c.After)
		if c.Omitted {
			after = "not renewed: " + after
		}
		from := "now"
		if c.From != "" {
			from = DayIn(c.From, c.Tz)
		}
		t.Row(name, editionSeatsText(c.Before), after, from, c.InUse)
	}
}

func editionSeatsText(s *pb.EditionSeats) string {
	if s.GetSeats() == 0 {
		return "no seats"
	}
	seats := cli.Plural(s.Seats, "seat")
	if s.Uncounted {
		seats = "uncounted"
	}
	switch {
	case s.Named == 0:
	case s.Uncounted:
		seats = fmt.Sprintf("uncounted floating and %s", cli.Plural(s.Named, "named seat"))
	case s.Named < s.Seats:
		seats = fmt.Sprintf("%d floating and %s", s.Seats-s.Named, cli.Plural(s.Named, "named seat"))
	default:
		seats = cli.Plural(s.Named, "named seat")
	}
	parts := []string{seats, "version " + strings.Join(s.Versions, " and ")}
	if s.Paid > 0 {
		parts = append(parts, fmt.Sprintf("%d shared with other features", s.Paid))
	}
	for _, end := range s.Ends {
		text := "until " + ExpiryOf(end.At, end.Tz)
		if end.Seats < s.Seats && !s.Uncounted {
			text = fmt.Sprintf("%d %s", end.Seats, text)
		}
		parts = append(parts, text)
	}
	if len(s.Ends) == 0 {
		parts = append(parts, "permanent")
	}
	return strings.Join(parts, ", ")
}
