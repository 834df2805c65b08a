package cli

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestCLIPrintsTheFullMessageOfAnErrorThatWrapsAnExitError(t *testing.T) {
	inner := Exitf(ExitUnreachable, "no leader")
	silent := &ExitError{Code: ExitUnreachable}
	for _, c := range []struct {
		err  error
		want string
	}{
		{inner, "seatkeeper: no leader\n"},
		{fmt.Errorf("cannot join (%w): open port 7801", inner), "seatkeeper: cannot join (no leader): open port 7801\n"},
		{errors.Join(inner, errors.New("cannot clean up")), "seatkeeper: no leader; cannot clean up\n"},
		{errors.Join(silent, errors.New("cannot clean up")), "seatkeeper: cannot clean up\n"},
		{errors.Join(silent, nil), ""},
		{silent, ""},
	} {
		var stderr strings.Builder
		if code := (&App{Stderr: &stderr}).Report(c.err); code != ExitUnreachable || stderr.String() != c.want {
			t.Errorf("got exit code %d and %q, want %d and %q", code, stderr.String(), ExitUnreachable, c.want)
		}
	}
}
