package seats

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"sync"
	"syscall"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
)

// signalRelay catches this process's signals. Before the child process starts, a signal cancels the current
// operation. While the child is running, signals are forwarded to it.
type signalRelay struct {
	caught chan os.Signal
	done   chan struct{}
	cancel context.CancelFunc
	attr   *syscall.SysProcAttr // process attributes for the child

	mu     sync.Mutex
	target *os.Process
	// The first field holds a signal that arrived before the child process started, or nil.
	first os.Signal
}

// RelaySignals starts catching signals. The returned context is canceled if a signal arrives before the child starts.
func RelaySignals(ctx context.Context) (context.Context, *signalRelay) {
	ctx, cancel := context.WithCancel(ctx)
	r := &signalRelay{caught: make(chan os.Signal, 16), done: make(chan struct{}), cancel: cancel}
	for _, s := range cli.PassedSignals {
		if !signal.Ignored(s) { // nohup and background jobs ignore some signals, and the child should ignore them too
			signal.Notify(r.caught, s)
		}
	}
	go func() {
		for {
			select {
			case s := <-r.caught:
				r.pass(s)
			case <-r.done:
				return
			}
		}
	}()
	return ctx, r
}

func (r *signalRelay) Stop() {
	signal.Stop(r.caught)
	close(r.done)
	r.cancel()
}

func (r *signalRelay) pass(s os.Signal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.target == nil:
		if cli.EndsProcess(s) {
			r.first = s
			r.cancel()
		}
	case !cli.FromTerminal(s):
		// Signaling fails only if the child has just exited, and Wait reports that exit.
		_ = r.target.Signal(s)
	}
}

func (r *signalRelay) send(s os.Signal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.target != nil {
		_ = r.target.Signal(s)
	}
}

// The start method starts the child process, unless a signal has already interrupted the command.
func (r *signalRelay) start(cmd *exec.Cmd) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.first != nil {
		return interrupted(r.first)
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	r.target = cmd.Process
	return nil
}

// orElse returns an error with the signal's exit code if a signal interrupted the command. If no signal arrived, orElse
// returns the given error unchanged.
func (r *signalRelay) orElse(err error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.first != nil {
		return interrupted(r.first)
	}
	return err
}

func interrupted(s os.Signal) error {
	return &cli.ExitError{Code: cli.ExitSignal + cli.SignalNumber(s)}
}

// findCommand looks up a command as a shell would. The error has exit code 127 if the command does not exist, and 126
// if it is not executable.
func findCommand(name string) (string, error) {
	path, err := exec.LookPath(name)
	switch {
	case err == nil:
		return path, nil
	case errors.Is(err, exec.ErrNotFound), errors.Is(err, fs.ErrNotExist):
		return "", cli.Exitf(cli.ExitNotFound, "%s: command not found", name)
	}
	return "", cli.Exitf(cli.ExitCannotRun, "%s: cannot be executed: %w", name, errors.Unwrap(err))
}

// runCommandUnder runs the child with this process's stdin, stdout and stderr, and returns its exit code as an error.
// The child stays in this process group, so that terminal job control affects both processes.
func runCommandUnder(a *cli.App, signals *signalRelay, path string, args, env []string) error {
	cmd := exec.Command(path, args[1:]...)
	cmd.Args[0] = args[0]
	cmd.Stdin, cmd.Stdout, cmd.Stderr = a.Stdin, a.Stdout, a.Stderr
	cmd.Env = append(os.Environ(), env...)
	cmd.SysProcAttr = signals.attr
	runtime.LockOSThread() // Pdeathsig fires when the thread that started the child exits
	defer runtime.UnlockOSThread()
	if err := signals.start(cmd); err != nil {
		var e *cli.ExitError
		if errors.As(err, &e) {
			return err
		}
		return cli.Exitf(cli.ExitCannotRun, "%s: cannot be executed: %s", args[0], files.Message(err))
	}
	err := cmd.Wait()
	var exit *exec.ExitError
	switch {
	case err == nil:
		return nil
	case !errors.As(err, &exit):
		return cli.Exitf(cli.ExitError1, "waiting for %s: %w", args[0], err)
	}
	if n, signaled := cli.SignalOf(exit.ProcessState); signaled {
		return &cli.ExitError{Code: cli.ExitSignal + n}
	}
	return &cli.ExitError{Code: exit.ExitCode()}
}
