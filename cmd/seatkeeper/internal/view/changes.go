package view

import (
	"fmt"
	"strings"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// DrawChanges prints the calendar of what a license changes.
func DrawChanges(t *cli.Table, changes []*pb.EditionChange) {
	t.Secondary("IN USE")
	t.Row("FEATURE", "FROM", "WITHOUT THE FILE", "WITH THE FILE", "SEATS NOW", "IN USE")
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
		} else if c.Loses {
			after = "fewer: " + after
		}
		from := "now"
		if c.From != "" {
			from = DayIn(c.From, c.Tz)
		}
		t.Row(name, from, editionSeatsText(c.Without), after, SeatsOf(c.Before.GetUncounted(), c.Before.GetSeats()), c.InUse)
	}
}

func editionSeatsText(s *pb.EditionSeats) string {
	if s == nil { // an older leader does not count the seats without the file
		return "unknown"
	}
	if s.Seats == 0 {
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
	var versions []string
	for i, version := range s.Versions {
		text := "version " + version
		if len(s.Versions) > 1 && i < len(s.ByVersion) && !s.Uncounted {
			text = fmt.Sprintf("%d of %s", s.ByVersion[i], text)
		}
		versions = append(versions, text)
	}
	parts := []string{seats, strings.Join(versions, " and ")}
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
	if s.EndAtExpiry {
		parts = append(parts, "end-at-expiry")
	}
	return strings.Join(parts, ", ")
}
