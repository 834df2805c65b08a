package seats

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/child"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
)

// findCommand looks up a command as a shell would. The error has exit code 127 if the command does not exist, and 126
// if it is not executable.
func findCommand(name string) (string, error) {
	path, err := exec.LookPath(name)
	switch {
	case err == nil:
		return path, nil
	case errors.Is(err, exec.ErrDot) && runtime.GOOS == "windows":
		// LookPath searches the working directory first, as cmd.exe does.
		return filepath.Abs(path)
	case errors.Is(err, exec.ErrDot):
		// The user has put a relative directory into PATH.
		return "./" + filepath.Clean(path), nil
	case errors.Is(err, exec.ErrNotFound), errors.Is(err, fs.ErrNotExist):
		return "", cli.Exitf(cli.ExitNotFound, "%s: command not found", name)
	}
	return "", cli.Exitf(cli.ExitCannotRun, "%s: cannot be executed: %w", name, errors.Unwrap(err))
}

// startCommand starts the user's command with this process's stdin, stdout and stderr, and with additional environment
// variables. Like a shell, it runs a script that has no "#!" line with /bin/sh.
func startCommand(spec *runSpec, env []string) (*child.Tree, error) {
	start := func(path string, args []string) (*child.Tree, error) {
		cmd := exec.Command(path)
		cmd.Args, cmd.Env = args, append(os.Environ(), env...)
		cmd.Stdin = os.Stdin
		cmd.Stdout = os.Stdout
		cmd.Stderr = os.Stderr
		if spec.OnLost == termOnLoss { // also terminate the command if this process is killed and heartbeats stop
			cmd.SysProcAttr = cli.EndWithParent()
		}
		return child.StartTree(cmd)
	}
	tree, err := start(spec.Path, spec.Args)
	if errors.Is(err, syscall.ENOEXEC) && isText(spec.Path) {
		tree, err = start("/bin/sh", append([]string{"sh", "--", spec.Path}, spec.Args[1:]...))
	}
	if errors.Is(err, fs.ErrNotExist) { // findCommand has found the file itself
		return nil, cli.Exitf(cli.ExitCannotRun, "%s: cannot be executed, because its interpreter does not exist: check its #! line, and that it has Unix line endings", spec.Args[0])
	}
	if err != nil {
		return nil, cli.Exitf(cli.ExitCannotRun, "%s: cannot be executed: %s", spec.Args[0], files.Message(err))
	}
	return tree, nil
}

// isText distinguishes a script from a binary for another machine. As in shells, the test is whether the first line
// contains a NUL byte.
func isText(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	head := make([]byte, 128)
	n, _ := f.Read(head)
	line, _, _ := bytes.Cut(head[:n], []byte("\n"))
	return bytes.IndexByte(line, 0) < 0
}
