package root_test

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/root"
	"github.com/seatkeeper/seatkeeper/internal/porttest"
)

// This test binary links all commands, so it initializes the same packages as the seatkeeper binary.
func TestPackageInitializationAllocatesLittle(t *testing.T) {
	const maxOwn, maxTotal = 700, 9000
	cmd := exec.Command(os.Args[0], "-test.run=^$")
	cmd.Env = append(os.Environ(), "GODEBUG=inittrace=1")
	trace, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, trace)
	}
	var own, total int
	var largest strings.Builder
	for line := range strings.Lines(string(trace)) {
		var pkg string
		var at, took float64
		var size, allocations int
		if _, err := fmt.Sscanf(line, "init %s @%f ms, %f ms clock, %d bytes, %d allocs", &pkg, &at, &took, &size, &allocations); err != nil {
			continue
		}
		if strings.HasSuffix(pkg, "test") {
			continue
		}
		total += allocations
		if strings.HasPrefix(pkg, "github.com/seatkeeper/") && !strings.Contains(pkg, "/proto/") {
			own += allocations
		}
		if allocations >= 50 {
			largest.WriteString(line)
		}
	}
	if own == 0 || own > maxOwn || total > maxTotal {
		t.Errorf("initialization makes %d allocations (limit %d), %d of them in Seatkeeper's own code (limit %d). Defer work until its first use:\n%s",
			total, maxTotal, own, maxOwn, &largest)
	}
}

func TestRunCommandBehavesTheSameWhetherOrNotOtherCommandsAreRegistered(t *testing.T) {
	if cmd, _, _ := root.CommandFor(&cli.App{}, []string{"run"}).Find([]string{"server"}); cmd.Name() == "server" {
		t.Error("the tree for run contains other commands")
	}

	// At the default address, "run" would check out a seat from a server that the developer has started.
	env := map[string]string{"SEATKEEPER_ADDR": porttest.Unused(t)}
	lookupEnv := func(name string) (string, bool) {
		value, ok := env[name]
		return value, ok
	}
	for _, line := range []string{
		"run", "run --help", "run --version", "run cad", "run status", "run cad solve -x", "run cad --wiat 1m -- true",
		"run cad --wait 1m --wait 2m -- true", "run cad --json -- true", "run cad --timeout 0s -- true", "run cad -- no-such-program",
	} {
		args := strings.Fields(line)
		execute := func(tree func(*cli.App) *cobra.Command) string {
			var out strings.Builder
			a := &cli.App{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out, LookupEnv: lookupEnv}
			code := a.RunLine(t.Context(), tree(a), args)
			return fmt.Sprintf("%sexit code %d", &out, code)
		}
		got := execute(func(a *cli.App) *cobra.Command { return root.CommandFor(a, args) })
		if want := execute(root.Command); got != want {
			t.Errorf("seatkeeper %s:\n%s\nwith the whole tree:\n%s", line, got, want)
		}
	}
}

// On Windows, cobra exits if Explorer has started the program, unless its MousetrapHelpText is empty.
func TestShortcutWithArgumentsIsNotTakenForADoubleClick(t *testing.T) {
	if os.Getenv("AS_SHORTCUT") != "" {
		os.Args = []string{"seatkeeper", "run", "--help"}
		if code := root.Main(""); code != 0 || cobra.MousetrapHelpText != "" {
			t.Errorf("exit code %d, and Explorer would get %q", code, cobra.MousetrapHelpText)
		}
		return
	}

	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), "AS_SHORTCUT=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
