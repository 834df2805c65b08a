package status

import (
	"strings"
	"testing"
)

// If the status does not fit on the screen, its last lines are cut off, so that the line that names the leader stays visible.
func TestWatchStatusKeepsTheFirstLinesOnASmallScreen(t *testing.T) {
	text := "leader node-1\n" + strings.Repeat("x", 25) + "\n" + strings.Repeat("pool\n", 30)
	for _, size := range [][2]int{{80, 40}, {80, 24}, {10, 24}, {20, 12}} {
		got := fitScreen(text, size[0], size[1])
		if rows := rowsOf(got, size[0]); rows > size[1] || !strings.HasPrefix(got, "leader") || strings.Contains(got, "more below") != (size[1] < 32) {
			t.Errorf("%d rows on a terminal of %v:\n%s", rows, size, got)
		}
	}
}
