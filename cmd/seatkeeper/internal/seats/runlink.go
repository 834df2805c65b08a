package seats

import (
	"context"
	"encoding/gob"
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/child"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/oneprocessor"
)

// "seatkeeper run" consists of two processes, because the seats must outlive the process that the caller waits for:
//
//	run ── supervisor ── command ── descendants
//
// The supervisor is a second copy of this binary. It holds the seats, starts the command and follows its descendants
// (supervisor.go). The "run" process only forwards its signals and reports the result. All three share one process
// group, so the terminal and job control treat them as one job.
//
// This file has the two pipes between the processes. "run" sends a runSpec and then signal numbers. The supervisor sends
// runReports. The supervisor learns that "run" was killed when its pipe is closed.

// supervisorFlag is the first argument of a supervisor. The descriptors of the two pipes follow it.
const supervisorFlag = "--run-supervisor"

// The supervisor starts from init, so that "run" works in every binary that links this package, including tests.
// On Windows it starts from main, because Go calls no handler of console events until all packages are initialized.
func init() {
	if runtime.GOOS != "windows" {
		SuperviseIfAsked()
	}
}

// SuperviseIfAsked does not return if this process was started as a supervisor.
func SuperviseIfAsked() {
	if len(os.Args) != 4 || os.Args[1] != supervisorFlag {
		return
	}
	in, err1 := strconv.ParseUint(os.Args[2], 10, 32)
	out, err2 := strconv.ParseUint(os.Args[3], 10, 32)
	if err1 == nil && err2 == nil {
		os.Exit(supervise(child.PassedFile(uintptr(in)), child.PassedFile(uintptr(out))))
	}
}

// runReport is a message from the supervisor. A report is a ping, a pause or the result.
type runReport struct {
	// Ping asks "run" to prove that it is alive by sending pong.
	Ping bool
	// Pause lists the processes that are paused now, so that "run" can resume them if the supervisor crashes.
	Pause *child.Pause

	// Code is the exit code for "run". Reason, Detail and Message describe an error that "run" must print.
	Code                    int
	Reason, Detail, Message string
	// Signal is the signal that ended the command, or 0. If "run" has received that signal, it dies of it.
	Signal syscall.Signal
	// Detached is true if the supervisor keeps running, because descendants of the command are left.
	Detached bool
}

// These messages from "run" are not the numbers of any signal.
const (
	pong         = syscall.Signal(-1) // the response to a ping
	runContinued = syscall.Signal(-2) // "run" has received SIGCONT
)

func errorReport(err error) runReport {
	r := runReport{Code: cli.ExitError1, Message: cli.Message(err)}
	if e, ok := errors.AsType[*cli.ExitError](err); ok {
		r.Code = e.Code
	}
	if e, ok := errors.AsType[*cli.Refused](err); ok {
		r.Reason = e.Reason
		r.Detail = e.Detail
		r.Message = e.Message
	}
	return r
}

func (r runReport) err() error {
	switch {
	case r.Reason != "":
		return &cli.ExitError{Code: r.Code, Err: &cli.Refused{Reason: r.Reason, Detail: r.Detail, Message: r.Message}}
	case r.Message != "":
		return cli.Exitf(r.Code, "%s", r.Message)
	case r.Code != cli.ExitOK:
		return &cli.ExitError{Code: r.Code}
	}
	return nil
}

// runSupervised is the main function of the "run" process. It returns the command's exit code as an error, or dies of
// the signal that ended the command.
func runSupervised(ctx context.Context, a *cli.App, spec *runSpec) error {
	caught := catchSignals()
	defer signal.Stop(caught)
	continued := make(chan os.Signal, 1)
	notifyContinued(continued)
	defer signal.Stop(continued)
	var env []string
	env, spec.Processors = oneprocessor.Environment()
	supervisor, to, from, err := startSupervisor(a, env)
	if err != nil {
		return cli.Exitf(cli.ExitError1, "cannot start the process that holds the seats: %w", err)
	}
	defer to.Close()
	defer from.Close()

	// A write fails only if the supervisor has exited, which the reader of the other pipe notices.
	send := gob.NewEncoder(to)
	_ = send.Encode(spec)
	reports := decodeAll[runReport](gob.NewDecoder(from))
	var received []os.Signal
	var result runReport
	paused := &child.Pause{}
	for canceled, done := ctx.Done(), false; !done; {
		select {
		case s := <-caught:
			if !slices.Contains(received, s) {
				received = append(received, s)
			}
			_ = send.Encode(s.(syscall.Signal))
		case <-continued:
			_ = send.Encode(runContinued)
		case <-canceled:
			canceled = nil
			_ = send.Encode(syscall.SIGTERM)
		case r, ok := <-reports:
			switch {
			case !ok:
				paused.Resume()
				result, done = crashReport(supervisor), true
			case r.Ping:
				_ = send.Encode(pong)
			case r.Pause != nil:
				paused = r.Pause
			case r.Detached:
				result, done = r, true
				go supervisor.Wait()
			default:
				result, done = r, true
				_ = supervisor.Wait()
			}
		}
	}
	if slices.Contains(cli.PassedSignals, os.Signal(result.Signal)) &&
		(slices.Contains(received, os.Signal(result.Signal)) || awaitSignal(caught, result.Signal)) {
		cli.DieOf(result.Signal)
	}
	return result.err()
}

// signalSpread is how long after one process of a group another may notice a signal that was sent to the whole group.
const signalSpread = 250 * time.Millisecond

// awaitSignal reports whether a signal arrives within signalSpread. It discards other signals.
func awaitSignal(caught <-chan os.Signal, want os.Signal) bool {
	for timeout := time.After(signalSpread); ; {
		select {
		case s := <-caught:
			if s == want {
				return true
			}
		case <-timeout:
			return false
		}
	}
}

// crashReport returns the result for a supervisor that has exited without reporting one.
func crashReport(supervisor *exec.Cmd) runReport {
	state, err := supervisor.Process.Wait() // supervisor.Wait could wait for descendants that keep its output open
	if err != nil {
		return errorReport(err)
	}
	r := runReport{Code: cli.ExitError1, Message: "the process that holds the seats has died (" + state.String() +
		"): the seats are no longer renewed, and the command may still be running"}
	if status, ok := state.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		r.Code, r.Signal = cli.ExitSignal+int(status.Signal()), status.Signal()
	}
	return r
}

// startSupervisor starts the supervisor and returns the pipes to it and from it.
func startSupervisor(a *cli.App, env []string) (cmd *exec.Cmd, to, from *os.File, err error) {
	binary, err := os.Executable()
	if err != nil {
		binary = os.Args[0] // /proc is not mounted
	}
	in, to, err := os.Pipe()
	if err != nil {
		return nil, nil, nil, err
	}
	defer in.Close()
	from, out, err := os.Pipe()
	if err != nil {
		to.Close()
		return nil, nil, nil, err
	}
	defer out.Close()
	cmd = exec.Command(binary, supervisorFlag)
	cmd.Env = env
	cmd.Stdin = a.Stdin
	cmd.Stdout = a.Stdout
	cmd.Stderr = a.Stderr
	if err := child.StartWithFiles(cmd, in, out); err != nil {
		to.Close()
		from.Close()
		return nil, nil, nil, err
	}
	return cmd, to, from, nil
}

// decodeAll returns a channel with the messages from a pipe. The channel is closed when the pipe is.
func decodeAll[T any](d *gob.Decoder) <-chan T {
	messages := make(chan T)
	go func() {
		defer close(messages)
		for {
			var m T
			if d.Decode(&m) != nil {
				return
			}
			messages <- m
		}
	}()
	return messages
}

// runLink is the supervisor's connection to the "run" process.
type runLink struct {
	// signals receives the signals that were sent to "run", to the supervisor or to both.
	signals chan jobSignal
	// continued receives the SIGCONT of the supervisor, and runContinued a value for that of "run".
	continued    chan os.Signal
	runContinued chan struct{}
	// closed is closed when "run" has exited or was killed.
	closed  chan struct{}
	pongs   chan struct{}
	reports *gob.Encoder
}

// jobSignal is a signal for the job.
type jobSignal struct {
	number syscall.Signal
	// fromTerminal is true if the terminal has already sent the signal to the whole process group. The command must not
	// get it again, because many programs exit immediately on a second Ctrl-C.
	fromTerminal bool
}

// acceptLink reads the runSpec and starts receiving signals.
func acceptLink(in, out *os.File) (*runLink, *runSpec, error) {
	caught := catchSignals()
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a closed stderr must not stop the heartbeats
	if runtime.GOOS == "windows" {
		// This is how Go reports that the console is closing. Windows terminates the process about five seconds later.
		signal.Notify(caught, syscall.SIGTERM)
	}

	d, spec := gob.NewDecoder(in), new(runSpec)
	if err := d.Decode(spec); err != nil {
		return nil, nil, err
	}
	l := &runLink{signals: make(chan jobSignal, 64), closed: make(chan struct{}), pongs: make(chan struct{}, 1), reports: gob.NewEncoder(out),
		continued: make(chan os.Signal, 1), runContinued: make(chan struct{}, 1)}
	notifyContinued(l.continued)
	go l.receive(caught, decodeAll[syscall.Signal](d))
	return l, spec, nil
}

// duplicateWindow is how long the supervisor waits for the second copy of a signal that both processes have received.
const duplicateWindow = 2 * time.Second

// receive merges the supervisor's own signals with those that "run" forwards. A signal to the process group arrives on
// both paths and counts once. That also tells Ctrl-C from "kill -INT", which reaches only one of the processes.
func (l *runLink) receive(caught <-chan os.Signal, forwarded <-chan syscall.Signal) {
	type arrival struct {
		number    syscall.Signal
		forwarded bool
	}
	unpaired := map[arrival][]time.Time{}
	deliver := func(a arrival) {
		other := arrival{a.number, !a.forwarded}
		for _, key := range []arrival{a, other} {
			unpaired[key] = slices.DeleteFunc(unpaired[key], func(at time.Time) bool { return time.Since(at) > duplicateWindow })
		}
		if len(unpaired[other]) > 0 {
			unpaired[other] = unpaired[other][1:]
			return
		}
		unpaired[a] = append(unpaired[a], time.Now())
		select {
		case l.signals <- jobSignal{a.number, !a.forwarded && cli.MayBeFromTerminal(a.number)}:
		default: // the supervisor is releasing the seats and no longer reads signals
		}
	}
	// held receives forwarded signals that may be from the terminal, after the supervisor's own copy has had time to arrive.
	held := make(chan syscall.Signal)
	for {
		select {
		case s := <-caught:
			deliver(arrival{s.(syscall.Signal), false})
		case s := <-held:
			deliver(arrival{s, true})
		case s, ok := <-forwarded:
			switch {
			case !ok:
				forwarded = nil
				close(l.closed)
			case s == pong:
				l.pongs <- struct{}{}
			case s == runContinued:
				select {
				case l.runContinued <- struct{}{}:
				default:
				}
			case cli.MayBeFromTerminal(s):
				time.AfterFunc(signalSpread, func() { held <- s })
			default:
				deliver(arrival{s, true})
			}
		}
	}
}

const pongTimeout = 2 * time.Second

// runIsAlive reports whether the "run" process responds. Looking at l.closed is not enough, because a process that has
// been sent SIGKILL takes a moment to close its files.
func (l *runLink) runIsAlive() bool {
	l.report(runReport{Ping: true})
	select {
	case <-l.pongs:
		return true
	case <-l.closed:
		return false
	case <-time.After(pongTimeout):
		return true // "run" is stopped
	}
}

// report sends a message to "run", unless that process is gone.
func (l *runLink) report(r runReport) { _ = l.reports.Encode(r) }
