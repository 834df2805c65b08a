package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// testTimeout limits one run of a test binary. The longest search, 5,000 simulations,
// takes several minutes.
const testTimeout = 30 * time.Minute

// A runner runs test binaries that contain the mutants.
type runner struct {
	root, tmp, overlay string
	binaries           map[string]string  // by package
	verified           map[[2]string]bool // packages and patterns that pass without a mutant
}

// testMutants prints one line for each mutant and fails unless all of them are caught.
func testMutants(ctx context.Context, out io.Writer, root string, list []mutant) error {
	files, err := mutate(root, list)
	if err != nil {
		return err
	}
	r := runner{root: root, binaries: map[string]string{}, verified: map[[2]string]bool{}}
	if r.tmp, err = os.MkdirTemp("", "mutants"); err != nil {
		return err
	}
	defer os.RemoveAll(r.tmp)
	if r.overlay, err = writeOverlay(root, r.tmp, files); err != nil {
		return err
	}
	list = slices.DeleteFunc(slices.Clone(list), func(m mutant) bool { return len(m.tests) == 0 })
	began := time.Now()
	for _, m := range list {
		for _, t := range m.tests {
			if err := r.prepare(ctx, t); err != nil {
				return err
			}
		}
	}
	fmt.Fprintf(out, "The tests compile, and pass without a mutant (%.0fs).\n", time.Since(began).Seconds())

	var failed []string
	for _, m := range list {
		start := time.Now()
		evidence, err := r.catch(ctx, m)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			failed = append(failed, m.name)
			fmt.Fprintf(out, "FAIL    %-22s %4.0fs  %s: %v\n", m.name, time.Since(start).Seconds(), m.what, err)
			continue
		}
		fmt.Fprintf(out, "caught  %-22s %4.0fs  %.110s\n", m.name, time.Since(start).Seconds(), evidence)
	}
	if len(failed) > 0 {
		return fmt.Errorf("%d of %d mutants were not caught: %s", len(failed), len(list), strings.Join(failed, ","))
	}
	fmt.Fprintf(out, "Caught %d of %d mutants in %.0fs.\n", len(list), len(list), time.Since(began).Seconds())
	return nil
}

// prepare builds the test binary and verifies that the test passes without a mutant.
// Otherwise its failure with a mutant would prove nothing.
func (r *runner) prepare(ctx context.Context, t test) error {
	if r.binaries[t.pkg] == "" {
		// Windows needs the extension, and other systems ignore it.
		binary := filepath.Join(r.tmp, fmt.Sprintf("test%d.exe", len(r.binaries)))
		if err := compile(ctx, r.root, "test", "-c", "-vet=off", "-overlay", r.overlay, "-o", binary, "./"+t.pkg); err != nil {
			return err
		}
		r.binaries[t.pkg] = binary
	}
	key := [2]string{t.pkg, t.run}
	if r.verified[key] {
		return nil
	}
	output, err := r.run(ctx, "", test{pkg: t.pkg, run: t.run, args: []string{"-test.v"}})
	if err != nil {
		return fmt.Errorf("%s in %s fails without a mutant: %w\n%s", t.run, t.pkg, err, output)
	}
	if !strings.Contains(output, "--- PASS") {
		return fmt.Errorf("no test in %s that matches %s was run", t.pkg, t.run)
	}
	r.verified[key] = true
	return nil
}

// failure matches the name of a failed test and the first line of its output.
var failure = regexp.MustCompile(`--- FAIL: (\S+).*\n(?:\s*--- FAIL.*\n)*\s*(?:\S+\.go:\d+: )?(.*)`)

// catch runs the tests of a mutant and returns the first failure. A timeout, or a process
// that exits without a failed test, does not count as a catch.
func (r *runner) catch(ctx context.Context, m mutant) (evidence string, err error) {
	for _, t := range m.tests {
		output, err := r.run(ctx, m.name, t)
		if err == nil {
			return "", fmt.Errorf("%s in %s still passes", t.run, t.pkg)
		}
		match := failure.FindStringSubmatch(output)
		var exit *exec.ExitError
		if !errors.As(err, &exit) || match == nil || !strings.Contains(output, t.want) {
			return "", fmt.Errorf("%s in %s did not fail in the expected way: %w\n%.4000s", t.run, t.pkg, err, output)
		}
		if evidence == "" {
			evidence = match[1] + ": " + match[2]
		}
	}
	return evidence, nil
}

func (r *runner) run(ctx context.Context, mutant string, t test) (string, error) {
	args := append([]string{"-test.run", t.run, "-test.failfast", "-test.timeout", testTimeout.String()}, t.args...)
	cmd := exec.CommandContext(ctx, r.binaries[t.pkg], args...)
	cmd.Dir = filepath.Join(r.root, t.pkg)
	cmd.Env = slices.Concat(cmd.Environ(), t.env, []string{selector + "=" + mutant})
	output, err := cmd.CombinedOutput()
	return string(output), err
}
