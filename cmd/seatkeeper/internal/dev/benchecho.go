package dev

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// benchEchoCommand returns a hidden command that echoes Raft messages, so that benchmarks can measure a round trip. The
// command runs until its standard input is closed.
func benchEchoCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{Use: "raft-echo", Hidden: true, Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error {
		ctx, stop := context.WithCancel(cmd.Context())
		go func() {
			_, _ = io.Copy(io.Discard, os.Stdin)
			stop()
		}()
		return transport.ServeRaftEcho(ctx, func(address string) { fmt.Fprintln(a.Stdout, address) })
	}}
}

// echo is a running "bench raft-echo" process and the connection to it.
type echo struct {
	*transport.RaftEcho
	process *exec.Cmd
	open    io.Closer // the process's standard input
}

func startEcho(ctx context.Context) (*echo, error) {
	binary, err := os.Executable()
	if err != nil {
		return nil, err
	}
	e := &echo{process: exec.CommandContext(ctx, binary, "bench", "raft-echo")}
	e.process.Env = WithoutSettings(os.Environ())
	if e.open, err = e.process.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := e.process.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := e.process.Start(); err != nil {
		return nil, err
	}
	address, err := bufio.NewReader(out).ReadString('\n')
	if err == nil {
		e.RaftEcho, err = transport.DialRaftEcho(strings.TrimSpace(address))
	}
	if err != nil {
		e.end()
		return nil, fmt.Errorf("cannot measure the Raft round-trip time: %w", err)
	}
	return e, nil
}

func (e *echo) Close() {
	e.RaftEcho.Close()
	e.end()
}

func (e *echo) end() {
	_ = e.open.Close()
	_ = e.process.Wait()
}
