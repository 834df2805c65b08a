package reports

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// coverageNotes describes how well the history covers the period of a report.
type coverageNotes struct {
	// warnings qualify the figures. remarks name the times in which there was nothing to record.
	warnings, remarks []string
	incomplete        bool
}

// describeCoverage turns the coverage of a response into sentences.
func (r *report) describeCoverage(response covered) (notes coverageNotes) {
	coverage, hasStart := response.GetCoverage(), !r.from.IsZero() || r.impliedStart
	var outages []*pb.HistoryGap
	explained := false // whether a gap explains why the response is truncated
	for _, gap := range coverage.GetGaps() {
		lack := "no data " + r.gapText(gap)
		if gap.DenialsOnly {
			lack = "no denials " + r.gapText(gap)
		}
		switch gap.Reason {
		case "outage":
			outages = append(outages, gap)
		case "not_started":
			if r.ofChanges {
				notes.remarks = append(notes.remarks, "No changes were recorded "+r.gapText(&pb.HistoryGap{To: gap.To})+".")
			} else if gap.To == apiTime(r.to) {
				notes.remarks = append(notes.remarks, "The cluster did not exist yet in this period.")
			} else if !r.from.IsZero() {
				notes.remarks = append(notes.remarks, "The history begins at "+r.gapTime(gap.To)+", with the start of the cluster or of an imported debug log.")
			}
		case "not_logged":
			notes.remarks = append(notes.remarks, "The report has "+lack+", because no imported debug log covers that time.")
		case "expired":
			explained = true
			if hasStart {
				notes.addGap(lack + ", because the retention settings deleted the records.")
			} else {
				notes.remarks = append(notes.remarks, "The report has "+lack+", because the retention settings deleted the records.")
			}
		default:
			explained = true
			text := lack + ", because this node does not have the records."
			if gap.DenialsOnly {
				text = "denials are missing " + r.gapText(gap) + ", because they were beyond the tenant's share of the history, or this node does not have the records."
			}
			notes.addGap(text)
		}
	}
	if response.GetTruncated() && !explained {
		notes.addGap("the period has too many records for this report, so the oldest were left out.")
	}
	if coverage.GetNamesMerged() {
		notes.addGap("a day had too many names on this cluster, so some are counted as (other). The totals of each feature are exact.")
	}
	if from := coverage.GetNamesFrom(); from != "" {
		notes.warnings = append(notes.warnings, "Expired names: the report has users and hosts from "+r.gapTime(from)+
			" on. Earlier usage appears as (expired), and is not in any number of users.")
	}
	notes.warnings = append(notes.warnings, r.externalTexts(coverage.GetExternalGaps())...)
	if len(outages) > 0 {
		notes.remarks = append(notes.remarks, r.outageText(outages))
	}
	if coverage.GetRounded() {
		notes.warnings = append(notes.warnings, "Rounded: only daily summaries remain for a part of this period, so each of those UTC days counts as a whole.")
	}
	if until := coverage.GetSampleUntil(); until != "" {
		notes.warnings = append(notes.warnings, "Sample data: the history before "+r.gapTime(until)+" was generated, and is not real usage.")
	}
	return notes
}

func (n *coverageNotes) addGap(text string) {
	n.warnings, n.incomplete = append(n.warnings, "Incomplete: "+text), true
}

func (r *report) gapTime(s string) string { return r.localTime(s, time.DateTime+" MST") }

func (r *report) gapText(gap *pb.HistoryGap) string {
	to := cmp.Or(r.gapTime(gap.To), "now")
	if gap.From == "" {
		return "before " + to
	}
	return "from " + r.gapTime(gap.From) + " to " + to
}

// externalTexts describes the periods in which a mirrored server's usage or denials are unknown, in one sentence for each.
func (r *report) externalTexts(gaps []*pb.ExternalGap) (texts []string) {
	describe := func(gaps []*pb.ExternalGap) (subject, period string) {
		const listed = 3
		var names []string
		last := gaps[0].To
		for _, g := range gaps {
			name := g.Vendor + " on " + cmp.Or(g.Server, "the server of mirror "+g.Mirror)
			if g.Feature != "" {
				name = g.Feature + " of " + name
			}
			last = max(last, g.To)
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
		subject = strings.Join(names[:min(len(names), listed)], ", ")
		if len(names) > listed {
			subject += fmt.Sprintf(" and %d more", len(names)-listed)
		}
		if slices.ContainsFunc(gaps, func(g *pb.ExternalGap) bool { return g.From != gaps[0].From || g.To != last }) {
			return cli.Printable(subject), "at times between " + r.gapTime(gaps[0].From) + " and " + r.gapTime(last)
		}
		return cli.Printable(subject), r.gapText(&pb.HistoryGap{From: gaps[0].From, To: last})
	}
	if stale := slices.DeleteFunc(slices.Clone(gaps), func(g *pb.ExternalGap) bool { return !g.Stale }); len(stale) > 0 {
		subject, period := describe(stale)
		texts = append(texts, "Gap: the use of "+subject+" is unknown "+period+", because the mirror had no current report.")
	}
	if len(gaps) > 0 && !r.withoutDenials {
		subject, period := describe(gaps)
		texts = append(texts, "Lower bound: the denials of "+subject+" are unknown "+period+
			`. For a FlexNet server, add them with "seatkeeper usage import". A mirror with mirror.debug_logs may still be importing them.`)
	}
	return texts
}

func (r *report) outageText(outages []*pb.HistoryGap) string {
	if len(outages) == 1 {
		return "The cluster was not serving " + r.gapText(outages[0]) + "."
	}
	var total time.Duration
	for _, gap := range outages {
		from, errFrom := time.Parse(time.RFC3339, gap.From)
		to, errTo := time.Parse(time.RFC3339, gap.To)
		if errFrom == nil && errTo == nil {
			total += to.Sub(from)
		}
	}
	return fmt.Sprintf("The cluster was not serving %d times, for %v in total; -o json lists the outages.", len(outages), total.Round(time.Second))
}

// gapsSpan reports whether gaps in the usage records take up a whole period.
func gapsSpan(coverage *pb.Coverage, from, to string) bool {
	reached, _ := time.Parse(time.RFC3339, from)
	end, _ := time.Parse(time.RFC3339, to)
	for _, gap := range coverage.GetGaps() {
		gapFrom, _ := time.Parse(time.RFC3339, gap.From) // an open start becomes the zero time
		gapTo, _ := time.Parse(time.RFC3339, cmp.Or(gap.To, to))
		if !gap.DenialsOnly && !gapFrom.After(reached) && gapTo.After(reached) {
			reached = gapTo
		}
	}
	return !reached.Before(end)
}

var errIncomplete = errors.New("the export is incomplete; add --allow-gaps to accept the gaps that are listed above")

// finish states what a report lacks, after its rows have been printed. It returns an error for an incomplete export,
// because a program that reads the export would not see the notes.
func (r *report) finish(response covered) error {
	notes := r.describeCoverage(response)
	if r.isTable() {
		err := printRows(r.a, nil, nil, notes.warnings...)
		printNotes(r.a, notes.remarks)
		return err
	}
	printNotes(r.a, append(notes.warnings, notes.remarks...))
	if notes.incomplete && !r.allowGaps {
		return &cli.ExitError{Code: cli.ExitError1, Err: errIncomplete}
	}
	return nil
}
