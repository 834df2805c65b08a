package apierror

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/seatkeeper/seatkeeper/internal/doctest"
)

func TestTheErrorReferenceIsCurrent(t *testing.T) {
	var rows [][]string
	for _, reason := range slices.Sorted(maps.Keys(Forms)) {
		form := Forms[reason]
		flexNet := "–"
		if n := reason.FlexNetNumber(); n != 0 {
			flexNet = fmt.Sprint(n)
		}
		rows = append(rows, []string{"`" + string(reason) + "`", fmt.Sprint(form.HTTP), "`" + CodeName(form.Code) + "`", flexNet, form.Meaning, form.Advice})
	}
	doctest.Table(t, "../../docs/reference/errors.md", "reasons", []string{"Reason", "HTTP", "gRPC", "FlexNet", "Meaning", "What to do"}, rows)
}
