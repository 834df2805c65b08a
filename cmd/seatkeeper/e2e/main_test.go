package e2e

import (
	"errors"
	"os"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/root"
)

// TestMain makes this test binary also the program under test: scripts and clusters of
// real processes run it under the name seatkeeper.
func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){"seatkeeper": func() { os.Exit(root.Main("")) }})
}

// patience bounds every wait in these tests.
const patience = clitest.Timeout

var (
	run   = clitest.Run
	write = clitest.WriteFile

	errNotYet = errors.New("not yet")
)

// inFull skips a slow test under -short.
func inFull(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow: make test-e2e runs it")
	}
}

func TestTranscripts(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir: "testdata",
		Setup: func(env *testscript.Env) error {
			// Nothing of the developer's shell reaches a script.
			env.Setenv("HOME", env.WorkDir)
			env.Setenv("USER", "tester")
			env.Setenv("GORACE", os.Getenv("GORACE")) // how the race detector ends
			return nil
		},
	})
}

func readAll(t testing.TB, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return data
}
