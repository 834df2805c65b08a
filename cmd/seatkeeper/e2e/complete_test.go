//go:build linux

package e2e

import (
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

func testCompletion(t *testing.T, ready dev.Ready) {
	for typed, want := range map[string]string{
		"run ":              "cad mesh solver :4",
		"run cad,s":         "cad,solver :4",
		"run cad -- ":       ":0", // the shell's default completion
		"checkout cad m":    "mesh :4",
		"preview c":         "cad :4",
		"leases --feature ": "cad mesh solver :4",
	} {
		out := runAt(ready, t, cli.ExitOK, append([]string{"__complete"}, strings.Split(typed, " ")...)...)
		if got := strings.Join(strings.Fields(out), " "); got != want {
			t.Errorf("%q is completed with %q, not %q", typed, got, want)
		}
	}
}
