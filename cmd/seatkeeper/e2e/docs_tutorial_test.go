//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// runPageCommands starts a development cluster as "make dev" does, and runs commands from the manual in a second shell. It
// changes only their ports, directory and process ID. It returns their output, with an extra line for each command that failed.
func runPageCommands(t *testing.T, commands string) string {
	t.Helper()
	for _, tool := range []string{"bash", "curl", "openssl"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skip("the page needs ", tool)
		}
	}
	dir, devPort := t.TempDir(), reservePorts(t)
	// The manual recommends this Raft timeout for a busy machine. An election would change what the commands print.
	const patient = "SEATKEEPER_RAFT_TIMEOUT=1s"
	startShell(t, patient).execute(fmt.Sprintf("seatkeeper dev --port %d --data-dir %[2]q/dev >%[2]q/dev.log 2>&1 &", devPort, dir))
	eventually(t, "make dev to be ready", func() error {
		if out, _ := os.ReadFile(filepath.Join(dir, "dev.log")); !strings.Contains(string(out), "SEATKEEPER_ADDR") {
			return errors.New(string(out))
		}
		return nil
	})
	commands = regexp.MustCompile(`\b78\d\d\b`).ReplaceAllStringFunc(commands, func(text string) string {
		port, _ := strconv.Atoi(text)
		return strconv.Itoa(port - 7800 + devPort)
	})
	firstNode := regexp.MustCompile(fmt.Sprintf(`:%d +(\d+) `, devPort)).FindSubmatch(readAll(t, filepath.Join(dir, "dev.log")))
	commands = strings.ReplaceAll(commands, "kill -9 PID", "kill -9 "+string(firstNode[1]))
	commands = strings.ReplaceAll(commands, "/tmp/tutorial", filepath.Join(dir, "tutorial"))
	script := writeTempFile(t, "typed.sh", "trap 'echo \"exit code $? of $BASH_COMMAND\"' ERR\n"+commands)
	return startShell(t, patient).execute(fmt.Sprintf("bash %q 2>&1", script))
}

// wantPrinted checks the number of failed commands, and that the output contains the texts in the given order.
func wantPrinted(t *testing.T, printed string, failures int, texts ...string) {
	t.Helper()
	if got := strings.Count(printed, "exit code "); got != failures {
		t.Fatalf("%d commands failed, want %d:\n%s", got, failures, printed)
	}
	rest := printed
	for _, text := range texts {
		var found bool
		if _, rest, found = strings.Cut(rest, text); !found {
			t.Fatalf("%q is not printed where the page says:\n%s", text, printed)
		}
	}
}

func TestReadmeCommandsPrintDocumentedOutput(t *testing.T) {
	t.Parallel()
	page := string(readAll(t, "../../../README.md"))
	_, rest, _ := strings.Cut(page, "```console\n")
	transcript, _, _ := strings.Cut(rest, "```")
	var commands, shown strings.Builder
	for line := range strings.Lines(transcript) {
		if command, ok := strings.CutPrefix(line, "$ "); ok {
			commands.WriteString(command)
		} else {
			shown.WriteString(line)
		}
	}
	printed := runPageCommands(t, commands.String())
	if shown.Len() == 0 || !slices.Equal(strings.Fields(printed), strings.Fields(shown.String())) {
		t.Errorf("the README shows\n%s\nbut its commands print\n%s", &shown, printed)
	}

	_, rest, _ = strings.Cut(page, "```go\n")
	example, _, _ := strings.Cut(rest, "```")
	if example == "" || !strings.Contains(string(readAll(t, "../../../rpc/client/example_test.go")), example) {
		t.Errorf("the README's Go code is not the compiled example:\n%s", example)
	}
}

func TestTutorialCommandsWorkAsDocumented(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	var blocks strings.Builder
	for _, m := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(readAll(t, "../../../docs/start/tutorial.md")), -1) {
		blocks.WriteString(m[1])
	}
	commands, ok := strings.CutPrefix(blocks.String(), "make dev\n")
	if !ok {
		t.Fatal("the tutorial does not begin with make dev")
	}
	wantPrinted(t, runPageCommands(t, commands), 1, "HANDLE", "SEATKEEPER_FENCING_TOKEN=", `"heartbeat_ms"`, `"reason":"removed_by_admin"`,
		"max_reached", fmt.Sprintf("exit code %d of seatkeeper run", cli.ExitError1), "eve", "cluster.backup", "acme-1", "unreachable")
}
