package flexnet_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/flexnet"
)

// FuzzLmArguments passes arbitrary input to the parsers for lmstat and lmremove arguments and for FlexNet server lists.
func FuzzLmArguments(f *testing.F) {
	for _, args := range []string{"-a", "-A -asec -c 7800@a,7801@b -f cad -S acme -t 5", "-i", "-s node-1 -f", "-t x", "-c", "cad ann ws1 :0", "-h cad node-1 7800 12", "-c 1@a:2@b cad ann ws1 -", "SERVER a any 7800\nSERVER b any\n"} {
		f.Add(args)
	}
	f.Fuzz(func(t *testing.T, text string) {
		args := strings.Split(text, " ")
		if v, err := flexnet.ParseLmstat(args); err == nil {
			_ = v.View()
		} else if strings.ContainsAny(err.Error(), "\x00\x1b") {
			t.Errorf("%q", err)
		}
		if h, _, err := flexnet.ParseLmremove(args); err == nil && h.Feature == "" && h.User == "" && h.Host == "" && !strings.Contains(text, "  ") && !strings.HasPrefix(text, " ") {
			t.Errorf("%q was accepted but identifies no holder", args)
		}
		list, rest := flexnet.LmList(args)
		if len(rest) > len(args) {
			t.Errorf("%q: %q", args, rest)
		}
		if l := append(flexnet.LmEntries(list), flexnet.ServerLines([]byte(text))...); slices.Contains(l, "") {
			t.Errorf("%q became %q", text, l)
		}
	})
}
