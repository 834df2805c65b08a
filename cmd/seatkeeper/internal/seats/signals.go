package seats

import (
	"context"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// catchSignals returns a channel that receives the signals that "run" forwards. Pass the channel to signal.Stop when
// you are done.
func catchSignals() chan os.Signal {
	caught := make(chan os.Signal, 16)
	for _, s := range cli.PassedSignals {
		if !signal.Ignored(s) { // nohup and background jobs ignore some signals, and the child should ignore them too
			signal.Notify(caught, s)
		}
	}
	return caught
}

// signalCanceler cancels a context when a signal arrives, so that a command can clean up before it exits.
type signalCanceler struct {
	caught chan os.Signal
	cancel context.CancelFunc
	first  atomic.Int32 // the number of the signal, or 0
}

func cancelOnSignal(ctx context.Context) (context.Context, *signalCanceler) {
	ctx, cancel := context.WithCancel(ctx)
	c := &signalCanceler{caught: catchSignals(), cancel: cancel}
	go func() {
		for ctx.Err() == nil {
			select {
			case s := <-c.caught:
				if cli.EndsProcess(s) {
					c.first.Store(int32(s.(syscall.Signal)))
					cancel()
				}
			case <-ctx.Done():
			}
		}
	}()
	return ctx, c
}

func (c *signalCanceler) Stop() {
	signal.Stop(c.caught)
	c.cancel()
}

// orElse returns an error with the signal's exit code if a signal interrupted the command, and otherwise the given
// error. After SIGINT, the process dies of the signal instead, so that Ctrl-C also stops a calling script.
func (c *signalCanceler) orElse(err error) error {
	s := syscall.Signal(c.first.Load())
	if s == 0 {
		return err
	}
	if s == syscall.SIGINT {
		cli.DieOf(s)
	}
	return &cli.ExitError{Code: cli.ExitSignal + int(s)}
}
