package view

import (
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestBookingsNameTheVariantAfterAllOtherColumns(t *testing.T) {
	for variant, want := range map[string][2]string{"": {"ENDS IN", "0s"}, "pro": {"ENDS IN LABEL VARIANT", "0s - pro"}} {
		var out strings.Builder
		table := cli.NewTable(&out)
		DrawBookings(table, []*pb.Booking{{Id: "job", Items: []*pb.BookedItem{{Feature: "cad", Count: 1, Variant: variant}}}})
		if err := table.Flush(); err != nil {
			t.Fatal(err)
		}
		for i, line := range strings.Split(strings.TrimSpace(out.String()), "\n") {
			if !strings.HasSuffix(strings.Join(strings.Fields(line), " "), want[i]) {
				t.Errorf("the line %q does not end with %q", line, want[i])
			}
		}
	}
}
