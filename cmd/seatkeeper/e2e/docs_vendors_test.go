//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// The test writes every file in docs/integrate/vendors.md and runs every command. It uses its own port, and replaces "go mod
// tidy", which needs the network, with commands that resolve the imports from the module cache.
func TestCommandsInTheGuideForVendorsWorkAsDocumented(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join(root, "docs/integrate/vendors.md"))
	if err != nil {
		t.Fatal(err)
	}
	// Skip the guide's sections on Python and C, on trials and on tests in any language, which need the native library.
	// TestExampleProgramsOfTheVendorGuideBuildAndRun in sdk/conformance runs those sections.
	page = regexp.MustCompile(`(?s)\n## Programs in Python and C\n.*?\n## Test in any language\n.*?\n## `).ReplaceAll(page, []byte("\n## "))
	dir, port := t.TempDir(), reservePorts(t)
	site := dev.Ready{Addresses: []string{loopback(port)}}
	ours := strings.NewReplacer("seatkeeper dev ", fmt.Sprintf("seatkeeper dev --port %d ", port), client.DefaultAddress, loopback(port),
		"/path/to/seatkeeper", strconv.Quote(root),
		"go mod tidy", "cat "+strconv.Quote(filepath.Join(root, "go.sum"))+" >go.sum && go list -mod=mod -deps -test . >/dev/null")
	sh := startShell(t, "SEATKEEPER_ADDR="+loopback(port), "GOFLAGS=-buildvcs=false -vet=off "+os.Getenv("GOFLAGS"))
	succeeds := func(line string) {
		t.Helper()
		if out := sh.execute(line + "\necho exit code $?"); !strings.Contains(out, "exit code 0\n") {
			t.Fatalf("%s\n%s%s", line, out, sh.err.String())
		}
	}
	prints := func(line, want string) {
		t.Helper()
		succeeds(strings.TrimSuffix(line, "&") + " >printed 2>&1 &")
		eventually(t, line+" to print "+want, func() error {
			if out, _ := os.ReadFile(filepath.Join(dir, "printed")); !strings.Contains(string(out), want) {
				return errors.New(string(out))
			}
			return os.Remove(filepath.Join(dir, "printed"))
		})
	}
	succeeds("cd " + strconv.Quote(dir))
	needs := map[string]string{"python3": "python3 -c 'import cryptography'"}
	blocks := regexp.MustCompile("(?s)(?:Write `([^`]+)`[^\n]*\n\n)?```\\w+\n(.*?)\n```").FindAllStringSubmatch(string(page), -1)
	if len(blocks) != 11 {
		t.Fatalf("%d blocks, want 11", len(blocks))
	}
	for _, block := range blocks {
		if name := block[1]; name != "" {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(block[2]+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			continue
		}
		for line := range strings.SplitSeq(ours.Replace(block[2]), "\n") {
			switch need := needs[strings.Fields(line)[0]]; {
			case need != "" && exec.Command("sh", "-c", need).Run() != nil:
				t.Logf("not installed, so not tried: %s", line)
			case strings.HasPrefix(line, "seatkeeper dev"):
				prints(line, "SEATKEEPER_ADDR")
			case strings.HasSuffix(line, "./draw"):
				for _, signal := range []string{"INT", "TERM"} {
					prints("XDG_CONFIG_HOME=$PWD/config "+line, "licensed to Janée & Söhne")
					running := inUse(statusAt(site, t), "draw")
					succeeds("kill -" + signal + " $! && wait $!")
					eventually(t, "the seat to be released after SIG"+signal, func() error {
						if after := inUse(statusAt(site, t), "draw"); running != 1 || after != 0 {
							return fmt.Errorf("%d in use while it ran, %d now", running, after)
						}
						return nil
					})
				}
			default:
				succeeds(line)
			}
		}
	}
}
