// Command mutants runs the mutation tests. A mutant is a deliberate bug, written as a
// source replacement in table.go, that a test must catch.
//
//	mutants test [a,b]   verify that the tests catch each mutant, or the named ones
//	mutants build FILE   build a server that contains all mutants, for the chaos harness
//	mutants list         print the name and description of each mutant
//
// Run it in the root of the repository. It does not modify the source files: the
// replacements reach the compiler through "go build -overlay".
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
)

// A mutant is a deliberate bug and the tests that must catch it.
type mutant struct {
	name  string
	what  string // a one-line description of the bug
	edits []edit
	// Each of the tests must fail. A mutant without tests must be used by the chaos harness.
	tests []test
}

// An edit replaces text in a function body. The old text must occur exactly once in the file.
type edit struct {
	file, old, new string
}

// A test selects the Go tests that must pass without a mutant and fail with it.
type test struct {
	pkg string // directory of the package
	run string // pattern for "go test -run"
	// args and env widen a random search. They apply only to the run with the mutant.
	args, env []string
	// want, if set, is text that the failure must contain.
	want string
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := command(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

func command(ctx context.Context, args []string) error {
	switch {
	case len(args) == 1 && args[0] == "list":
		for _, m := range mutants {
			fmt.Printf("%-22s %s\n", m.name, m.what)
		}
		return nil
	case len(args) == 2 && args[0] == "build":
		return buildServer(ctx, args[1])
	case len(args) > 0 && args[0] == "test":
		list, err := choose(mutants, strings.Join(args[1:], ","))
		if err != nil {
			return err
		}
		return testMutants(ctx, os.Stdout, ".", list)
	}
	return errors.New("usage: mutants test [a,b] | build FILE | list")
}

// choose returns the mutants in a comma-separated list of names, or all if it is empty.
func choose(all []mutant, names string) ([]mutant, error) {
	if names == "" {
		return all, nil
	}
	var list []mutant
	for _, name := range slices.Compact(slices.Sorted(strings.SplitSeq(names, ","))) {
		i := slices.IndexFunc(all, func(m mutant) bool { return m.name == name })
		if i < 0 {
			return nil, fmt.Errorf("unknown mutant %q; \"go run ./tools/mutants list\" prints the names", name)
		}
		if len(all[i].tests) == 0 {
			return nil, fmt.Errorf("only the chaos harness catches %s; run \"make jepsen-mutants\"", name)
		}
		list = append(list, all[i])
	}
	return list, nil
}

func buildServer(ctx context.Context, output string) error {
	files, err := mutate(".", mutants)
	if err != nil {
		return err
	}
	if err := addSnapshotSetting(".", files); err != nil {
		return err
	}
	tmp, err := os.MkdirTemp("", "mutants")
	if err != nil {
		return err
	}
	defer os.RemoveAll(tmp)
	overlay, err := writeOverlay(".", tmp, files)
	if err != nil {
		return err
	}
	return compile(ctx, ".", "build", "-overlay", overlay, "-o", output, "./cmd/seatkeeper")
}

// compile runs a go command in root.
func compile(ctx context.Context, root string, args ...string) error {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("the mutated source does not compile: %w\n%s", err, out)
	}
	return nil
}
