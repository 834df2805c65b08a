//go:build unix

package seats

import (
	"fmt"
	"strings"
	"testing"
)

func TestDisplayVariablesNameTheAddressesThatProgramsUse(t *testing.T) {
	const local = "[{unix /tmp/.X11-unix/X1} {unix @/tmp/.X11-unix/X1}]"
	for env, want := range map[string]string{
		"DISPLAY=:1":                  local,
		"DISPLAY=unix:1.2":            local,
		"DISPLAY=unix/:1":             local,
		"DISPLAY=localhost:10.0":      "[{tcp localhost:6010}]",
		"DISPLAY=tcp/ws1.example:2":   "[{tcp ws1.example:6002}]",
		"DISPLAY=[::1]:3":             "[{tcp [::1]:6003}]",
		"DISPLAY=::1:3":               "[{tcp [::1]:6003}]",
		"DISPLAY= WAYLAND_DISPLAY=":   "[]",
		"DISPLAY=1":                   "[]",
		"DISPLAY=needs-to-be-defined": "[]",
		"WAYLAND_DISPLAY=/run/w XDG_RUNTIME_DIR=/other":      "[{unix /run/w}]",
		"WAYLAND_DISPLAY=w XDG_RUNTIME_DIR=/run DISPLAY=h:0": "[{unix /run/w} {tcp h:6000}]",
	} {
		if got := fmt.Sprint(displaysOf(strings.Fields(env))); got != want {
			t.Errorf("%s: got %s, want %s", env, got, want)
		}
	}
}
