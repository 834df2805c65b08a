package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// DrawBookings fills a table with one row for each booked feature.
func DrawBookings(t *cli.Table, list []*pb.Booking) {
	labeled := slices.ContainsFunc(list, func(b *pb.Booking) bool { return b.Label != "" })
	hasVariants := slices.ContainsFunc(list, func(b *pb.Booking) bool {
		return slices.ContainsFunc(b.Items, func(it *pb.BookedItem) bool { return it.Variant != "" })
	})
	row := func(label, variant string, cells ...any) {
		if labeled || hasVariants { // a script must not find a variant in the label's position
			cells = append(cells, label)
		}
		if hasVariants {
			cells = append(cells, variant)
		}
		t.Row(cells...)
	}
	t.Secondary("SINCE", "VERSION")
	if !slices.ContainsFunc(list, func(b *pb.Booking) bool { return b.Label == "" }) {
		t.Secondary("SINCE", "VERSION", "JOB") // a narrow terminal keeps the label instead of a long generated ID
	}
	row("LABEL", "VARIANT", "JOB", "FEATURE", "VERSION", "BOOKED", "USED", "FOR", "SINCE", "ENDS IN")
	for _, b := range list {
		who := []string{cmp.Or(b.User, b.Job.GetUser()), cmp.Or(b.Host, b.Job.GetHost()), cmp.Or(b.Project, b.Job.GetProject())}
		who = slices.DeleteFunc(who, func(s string) bool { return s == "" })
		for _, it := range b.Items {
			row(b.Label, it.Variant, b.Id, it.Feature, it.Version, it.Count-it.Requeued, it.Used, strings.Join(who, " "), b.Since, cli.Millis(b.RemainingMs))
		}
	}
}

// VariantsText lists the variants that items request, with a dash for an item that accepts any. It returns "" if all do.
func VariantsText(items []*pb.Item) string {
	if !slices.ContainsFunc(items, func(it *pb.Item) bool { return it.Accept.GetVariant() != "" }) {
		return ""
	}
	var parts []string
	for _, it := range items {
		parts = append(parts, cmp.Or(it.Accept.GetVariant(), "-"))
	}
	return strings.Join(parts, ", ")
}

func ItemsText(items []*pb.Item) string {
	var parts []string
	for _, it := range items {
		text := ItemWord(it.Feature, it.Version)
		if it.Count > 1 {
			text += fmt.Sprintf(" x%d", it.Count)
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ", ")
}

// ItemWord formats a feature and version as a command-line argument. ParseItems can parse the argument correctly even
// if the end of the feature name looks like a version.
func ItemWord(feature, version string) string {
	if name, _ := lease.SplitItem(feature); name == feature && version == "" {
		return feature
	}
	return feature + ":" + version
}
