package debuglog

import (
	"testing"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const morning = " 8:00:00 (lmgrd) TIMESTAMP 2/10/2025\n"

func TestUnsupportedLinesAreNotTrueDenials(t *testing.T) {
	s := newSite(t, march)
	s.load(Options{}, morning+` 8:25:00 (acme) UNSUPPORTED: "cad" (PORT_AT_HOST_PLUS   ) eve@ws5  (License server system does not support this feature. (-18,327))
 9:00:00 (acme) OUT: "cad" ann@ws1
10:00:00 (acme) IN: "cad" ann@ws1
`)
	s.wantSums("", "cad 1 60m 1 0/0")
	all := must(s.reports.Denials(t.Context(), &pb.DenialsRequest{})).Denials
	unmet := must(s.reports.Denials(t.Context(), &pb.DenialsRequest{OnlyTrue: true})).Denials
	s.want("1 no_feature 0", len(all), all[0].Reason, len(unmet))
	totals := must(s.reports.Denials(t.Context(), &pb.DenialsRequest{Totals: true})).Totals.ByFeature
	s.want("1 acme 0", len(totals), totals[0].Vendor, totals[0].TrueDenials)
}
