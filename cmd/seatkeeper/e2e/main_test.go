//go:build linux

package e2e

import (
	"cmp"
	"errors"
	"log"
	"os"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/root"
)

// TestMain lets the test binary also act as the program under test. Scripts and test clusters run it under the name seatkeeper.
func TestMain(m *testing.M) {
	testscript.Main(withOwnCache{m}, map[string]func(){"seatkeeper": func() { os.Exit(root.Main("")) }})
}

// withOwnCache keeps the member lists that clients save out of the real user's cache directory. Each test's cluster has its
// own CA, and therefore its own lists.
type withOwnCache struct{ *testing.M }

func (m withOwnCache) Run() int {
	dir, err := os.MkdirTemp("", "seatkeeper-cache-")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	if real, err := os.UserCacheDir(); err == nil {
		_ = os.Setenv("GOCACHE", cmp.Or(os.Getenv("GOCACHE"), filepath.Join(real, "go-build"))) // some tests build programs
	}
	_ = os.Setenv("XDG_CACHE_HOME", dir)
	return m.M.Run()
}

// waitTimeout limits every wait in these tests.
const waitTimeout = clitest.Timeout

var (
	writeTempFile = clitest.WriteFile

	errNotYet = errors.New("not yet")
)

// skipIfShort skips a slow test under -short.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow: make test-e2e runs it")
	}
}

// The test runs each testscript file in testdata, which lists commands and their expected output.
func TestCLIScriptsProduceExpectedOutput(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir: "testdata",
		Setup: func(env *testscript.Env) error {
			// Keep the developer's environment out of the scripts.
			env.Setenv("HOME", env.WorkDir)
			env.Setenv("USER", "tester")
			env.Setenv("GORACE", os.Getenv("GORACE")) // controls how the race detector exits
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
