package cli

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"

	"github.com/charmbracelet/x/term"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/internal/fileio"
	"github.com/seatkeeper/seatkeeper/internal/private"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// MaxSettingsInput limits a config file, certificate or key that is read from standard input.
const MaxSettingsInput = 16 << 20

// Open opens a file for reading. The name "-" means standard input, which a command can read only once.
func (a *App) Open(name string) (io.ReadCloser, error) {
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return nil, Exitf(ExitError1, "%s: %s", name, files.Message(err))
		}
		return f, nil
	}
	if a.stdinUsed {
		return nil, Usagef(`"-" was given for two files, but standard input can be read only once: name a file for one of them`)
	}
	a.stdinUsed = true
	return io.NopCloser(a.Stdin), nil
}

// ReadFile reads a file, or standard input for "-". The input must not be larger than limit bytes.
func (a *App) ReadFile(name string, limit int64) ([]byte, error) {
	f, err := a.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := fileio.ReadAtMost(f, limit)
	if err != nil {
		return nil, Exitf(ExitError1, "%s: %s", name, files.Message(err))
	}
	if name == "-" {
		a.stdinData = data
	}
	return data, nil
}

// InputPath returns the path of an input file, for code that opens the file by name or reads it more than once. For
// "-", it copies up to limit bytes of standard input to a private temporary file that exists until the command exits.
func (a *App) InputPath(name string, limit int64) (string, error) {
	if name != "-" {
		return name, nil
	}
	in, err := a.Open(name)
	if err != nil {
		return "", err
	}
	if a.stdinCopy, err = os.CreateTemp("", "seatkeeper-stdin-"); err != nil {
		return "", fmt.Errorf("cannot store standard input: %w", err)
	}
	a.stdinPath = a.stdinCopy.Name()
	if runtime.GOOS == "linux" && os.Remove(a.stdinPath) == nil { // the copy may hold keys, so it must not outlive a crash
		a.stdinPath = fmt.Sprintf("/proc/self/fd/%d", a.stdinCopy.Fd())
	}
	n, err := io.Copy(a.stdinCopy, io.LimitReader(in, limit+1))
	switch {
	case err != nil:
		return "", fmt.Errorf("cannot store standard input: %w", err)
	case n > limit:
		return "", fmt.Errorf("standard input is larger than %d bytes", limit)
	}
	return a.stdinPath, nil
}

// Named replaces the path of the copy of standard input with "-" in a message.
func (a *App) Named(message string) string {
	if a.stdinPath == "" {
		return message
	}
	return strings.ReplaceAll(message, a.stdinPath, "-")
}

func (a *App) removeStdinCopy() {
	if a.stdinCopy != nil {
		_ = a.stdinCopy.Close()
		_ = os.Remove(a.stdinCopy.Name())
	}
}

// Warnf prints a warning on stderr.
func (a *App) Warnf(format string, args ...any) {
	fmt.Fprintln(a.Stderr, "seatkeeper: warning:", connection.Redact(fmt.Sprintf(format, args...)))
}

// KeepPrivate must be called before a secret is written to an output. If that is a file, other users lose their access to it.
// A failure is only a warning, because many secrets cannot be shown again.
func (a *App) KeepPrivate(output io.Writer) {
	if f, ok := output.(*os.File); ok {
		if err := private.Restrict(f); err != nil {
			a.Warnf("the output has a secret, and other users may be able to read its file (%s): restrict access to the file, or replace the secret", files.Message(err))
		}
	}
}

// IsTerminal reports whether a stream is a terminal.
func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(f.Fd())
}

// Interactive reports whether a person can answer a question on standard input.
func (a *App) Interactive() bool { return IsTerminal(a.Stdin) && !a.stdinUsed }

// Attended is like Interactive, but also requires that the person can see the question. Use it for questions that
// scripts do not have to answer.
func (a *App) Attended() bool { return a.Interactive() && IsTerminal(a.Stderr) }

// Confirm asks the user to type yes, and returns an error for any other answer. Call it only if Interactive is true.
func (a *App) Confirm() error {
	fmt.Fprint(a.Stderr, "Type yes to continue: ")
	if answer, _ := bufio.NewReader(a.Stdin).ReadString('\n'); strings.TrimSpace(answer) != "yes" {
		return Exitf(ExitError1, "nothing was changed")
	}
	return nil
}

// MaxLicenseInput limits how many bytes of a license file a command reads. The limit is higher than the license
// parser's limit, so that the parser can reject an oversized file with a more specific error.
const MaxLicenseInput = 64 * license.MaxFileBytes
