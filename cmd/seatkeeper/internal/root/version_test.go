package root_test

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/root"
)

func TestVersionShowsTheDateOfTheCommit(t *testing.T) {
	cli.CommittedOn = "2027-01-08"
	t.Cleanup(func() { cli.CommittedOn = "" })
	run := func(args ...string) string {
		t.Helper()
		var out bytes.Buffer
		a := &cli.App{Stdout: &out, Stderr: t.Output(), LookupEnv: func(string) (string, bool) { return "", false }}
		if code := a.RunLine(t.Context(), root.Command(a), args); code != 0 {
			t.Fatalf("%v: exit code %d", args, code)
		}
		return out.String()
	}

	var fields map[string]string
	if err := json.Unmarshal([]byte(run("version", "-o", "json")), &fields); err != nil || fields["commit_date"] != "2027-01-08" {
		t.Errorf("the JSON has %v (%v)", fields, err)
	}

	for _, arg := range []string{"version", "--version"} {
		line := run(arg)
		if !strings.HasPrefix(line, "seatkeeper "+fields["version"]+" (go") || !strings.HasSuffix(line, ", committed 2027-01-08)\n") {
			t.Errorf("%s prints %q", arg, line)
		}
	}
}
