package reports

import (
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// payersOf returns the rows of the report that pay for a row. There are none for a purchase, and none if a filter has left
// them out.
func (v *renewal) payersOf(p *pb.RenewalPool) (payers []*pb.RenewalPool) {
	if p.PaidBy == "" {
		return nil
	}
	for _, other := range v.Pools {
		if other != p && other.Tenant == p.Tenant && (other.Feature == p.PaidBy || slices.Contains(other.Features, p.Feature)) {
			payers = append(payers, other)
		}
	}
	return payers
}

// drawPurchases draws one row for each purchase. In a pipe and with -o wide, the features that the purchases pay for follow
// in tables of their own, because scripts may read their rows.
func (v *renewal) drawPurchases(t *cli.Table) {
	var purchases, included []*pb.RenewalPool
	for _, p := range v.Pools {
		if len(v.payersOf(p)) == 0 {
			purchases = append(purchases, p)
		} else {
			included = append(included, p)
		}
	}
	v.drawVendors(t, purchases)
	v.drawWarningsOfFeatures(t)
	drawPayers(t, purchases)
	switch {
	case len(included) == 0:
	case v.a.Width > 0:
		t.Text("\nAdd -o wide to see the %s that these rows pay for.", cli.Plural(len(included), "feature"))
	default:
		t.Text("\nThe rows above pay for the following features.")
		v.drawVendors(t, included)
		drawPayers(t, included)
	}
}

// drawWarningsOfFeatures draws the warnings of the rows that others pay for, unless a paying row has the same warning.
func (v *renewal) drawWarningsOfFeatures(t *cli.Table) {
	for _, p := range v.Pools {
		warnings := slices.Clone(p.Warnings)
		for _, payer := range v.payersOf(p) {
			warnings = slices.DeleteFunc(warnings, func(text string) bool { return slices.Contains(payer.Warnings, text) })
		}
		name := p.Feature
		if p.Server != "" {
			name += " on " + p.Server
		}
		if p.PaidBy != "" && len(warnings) > 0 {
			drawNote(t, "Warning for %s: %s", name, strings.Join(warnings, " "))
		}
	}
}

// drawPayers says what pays for each of the rows that is not a purchase.
func drawPayers(t *cli.Table, pools []*pb.RenewalPool) {
	var paid []string
	for _, p := range pools {
		if p.PaidBy != "" {
			paid = append(paid, p.Feature+" by "+p.PaidBy)
		}
	}
	if len(paid) > 0 {
		drawNote(t, "Paid for by license tokens, a suite, a package or a product, whose row has the recommendation: %s.", strings.Join(slices.Compact(paid), ", "))
	}
}
