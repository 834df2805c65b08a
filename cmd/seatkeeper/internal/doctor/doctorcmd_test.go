package doctor

import (
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

func TestDoctorSummaryLineHasCorrectPlurals(t *testing.T) {
	for want, r := range map[string]*Report{
		"0 failed, 1 warning, 0 ok; 1 node answered\n":   {Warnings: 1, Reached: 1},
		"0 failed, 0 warnings, 0 ok; 3 nodes answered\n": {Reached: 3},
	} {
		var out strings.Builder
		table := cli.NewTable(&out)
		drawReport(table, r)
		if err := table.Flush(); err != nil || out.String() != want {
			t.Errorf("got %q (%v), want %q", out.String(), err, want)
		}
	}
}
