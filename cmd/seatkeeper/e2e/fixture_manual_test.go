//go:build linux

package e2e

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

func sectionOf(t *testing.T, document, title string) string {
	t.Helper()
	text, err := os.ReadFile("../../../" + document)
	if err != nil {
		t.Fatal(err)
	}
	_, page, found := strings.Cut(string(text), "\n## "+title+"\n")
	if !found {
		t.Fatalf("%s has no section %q", document, title)
	}
	page, _, _ = strings.Cut(page, "\n## ")
	return page
}

func shellBlocks(page string) []string {
	var blocks []string
	for _, m := range regexp.MustCompile("(?s)\n( *)```sh\n(.*?)\n *```").FindAllStringSubmatch(page, -1) {
		blocks = append(blocks, strings.ReplaceAll("\n"+m[2], "\n"+m[1], "\n")) // remove the block's indentation
	}
	return blocks
}

// indentedBlocks returns the code blocks of a Markdown page that are indented by four spaces, without the indentation.
func indentedBlocks(page string) (blocks []string) {
	for _, m := range regexp.MustCompile(`(?m)(?:^    .*\n)+`).FindAllString(page, -1) {
		blocks = append(blocks, regexp.MustCompile(`(?m)^    `).ReplaceAllString(m, ""))
	}
	return blocks
}

// installBlocks returns the shell blocks in a section of docs/deploy/install-by-hand.md.
func installBlocks(t *testing.T, title string) []string {
	t.Helper()
	return shellBlocks(sectionOf(t, "docs/deploy/install-by-hand.md", title))
}

// containerBlocks returns the shell blocks in a section of docs/deploy/containers.md.
func containerBlocks(t *testing.T, title string) []string {
	t.Helper()
	return shellBlocks(sectionOf(t, "docs/deploy/containers.md", title))
}

// shell is a bash process that runs commands from the manual.
type shell struct {
	t   *testing.T
	in  io.Writer
	out *bufio.Reader
	err lockedBuffer
}

// startShell starts a shell. The shell and its child processes are terminated when the test ends.
func startShell(t *testing.T, env ...string) *shell {
	t.Helper()
	bash, err := exec.LookPath("bash")
	if err != nil {
		t.Skip("bash is missing")
	}
	s := &shell{t: t}
	cmd := exec.Command(bash, "--norc")
	cmd.Env = append(dev.WithoutSettings(os.Environ()), append(env, "PATH="+filepath.Dir(programUnderTest(t))+":"+os.Getenv("PATH"))...)
	cmd.Stderr = &s.err
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if s.in, err = cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	s.out = bufio.NewReader(out)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM)
		_ = cli.WaitFor(context.Background(), "the exit of the shell's processes", dev.DevStopTimeout, func(context.Context) error {
			if syscall.Kill(-cmd.Process.Pid, 0) != nil {
				return nil
			}
			_, _ = io.Copy(io.Discard, out) // returns once every process that writes to the shell's output has exited
			_, _ = syscall.Wait4(cmd.Process.Pid, nil, syscall.WNOHANG, nil)
			return errNotYet
		})
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
	})
	return s
}

// execute runs commands in the shell and returns their output.
func (s *shell) execute(lines string) string {
	s.t.Helper()
	const mark = "<that was it>"
	if _, err := fmt.Fprintf(s.in, "%s\necho; echo '%s'\n", lines, mark); err != nil {
		s.t.Fatal(err)
	}
	var text strings.Builder
	for {
		line, err := s.out.ReadString('\n')
		if err != nil {
			s.t.Fatalf("after %s: %v\n%s%s", lines, err, text.String(), s.err.String())
		}
		if strings.TrimSpace(line) == mark {
			return text.String()
		}
		text.WriteString(line)
	}
}

// docRunner runs shell blocks from the manual as written. All blocks run in the same directory, and each block sees the
// variables that earlier blocks exported.
type docRunner struct {
	t     *testing.T
	dir   string
	bin   string // the directory of mock programs
	state string
}

func newDocRunner(t *testing.T, dir string) *docRunner {
	t.Helper()
	f := &docRunner{t: t, dir: dir, bin: t.TempDir(), state: filepath.Join(t.TempDir(), "exported")}
	return f
}

// mockProgram puts a shell script into the PATH in place of a program.
func (f *docRunner) mockProgram(name, script string) {
	f.t.Helper()
	if err := os.WriteFile(filepath.Join(f.bin, name), []byte("#!/bin/sh\n"+script+"\n"), 0o755); err != nil {
		f.t.Fatal(err)
	}
}

func (f *docRunner) run(block string) string {
	f.t.Helper()
	script := "set -eu\n" + block + "\nexport -p > " + f.state + "\nset | grep -E '^(SEATKEEPER_[A-Z]*|VERSION|VENDOR_KEY|NODES)=' >> " + f.state + " || true\n"
	if _, err := os.Stat(f.state); err == nil {
		script = ". " + f.state + "\n" + script
	}
	cmd := exec.Command("sh", "-c", script)
	cmd.Dir = f.dir
	cmd.Env = append(dev.WithoutSettings(os.Environ()), "PATH="+f.bin+":"+filepath.Dir(programUnderTest(f.t))+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	if err != nil {
		f.t.Fatalf("the documented commands fail: %v\n%s\n%s", err, block, out)
	}
	return string(out)
}
