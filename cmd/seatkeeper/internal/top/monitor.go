package top

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func MonitorCommand(a *cli.App) *cobra.Command {
	var level, node string
	var recent uint32
	var follow bool
	cmd := &cobra.Command{
		Use:   "monitor",
		Short: "Stream a node's log",
		Long: `Print the most recent lines of one node's log, then stream new lines until interrupted.

--level can be more verbose than the node's own log.level. This affects only new lines,
because past lines are limited to what the node logged. If the client reads too slowly,
the node disconnects it and reports how many lines it missed.

If authentication is enabled, this command needs an access token with the operator role.`,
		Example: `  seatkeeper monitor --level debug
  seatkeeper monitor --node node-2 --recent 100 --follow=false`,
		Aliases:     []string{"logs"},
		Annotations: cli.Traits(cli.OwnTimeouts),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !slices.Contains(config.LogLevels, level) {
				return cli.Usagef("--level %q: use one of %s", level, strings.Join(config.LogLevels, ", "))
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), cli.StopSignals...)
			defer stop()
			address, err := a.NodeNamed(ctx, node)
			if err != nil {
				return err
			}
			return monitor(ctx, a, address, &pb.MonitorRequest{Level: level, Recent: recent, Follow: follow})
		},
	}
	f := cmd.Flags()
	f.StringVar(&level, "level", "info", "minimum log level to show: "+strings.Join(config.LogLevels, ", "))
	f.StringVar(&node, "node", "", "name or ID of the node (default: the first reachable address)")
	f.Uint32Var(&recent, "recent", 20, "number of recent lines to print first (at most 10000)")
	f.BoolVar(&follow, "follow", true, "keep streaming new lines")
	return cmd
}

func monitor(ctx context.Context, a *cli.App, address string, r *pb.MonitorRequest) error {
	l, err := cli.LinkNode(a.Cfg.Client, address)
	if err != nil {
		return err
	}
	defer l.Close()
	stream, err := pb.NewDiagnosisClient(l.Cc).Monitor(l.With(ctx), r)
	if err != nil {
		return cli.LinkError(err)
	}
	for {
		m, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF), ctx.Err() != nil && status.Code(err) == codes.Canceled:
			return nil
		case err != nil:
			return cli.LinkError(err)
		case m.Dropped > 0:
			continue // the stream ends with an error that says how many lines were dropped
		}
		if err := PrintLogLine(a, m); err != nil {
			return err
		}
	}
}

func PrintLogLine(a *cli.App, m *pb.MonitorResponse) error {
	if a.Tabular() {
		// A log entry can span several lines, for example if it has a stack trace.
		lines := strings.Split(strings.ReplaceAll(m.Line, "\t", "    "), "\n")
		for i := range lines {
			lines[i] = cli.Printable(lines[i])
		}
		_, err := fmt.Fprintln(a.Stdout, strings.Join(lines, "\n"))
		return err
	}
	text, err := json.Marshal(struct {
		Line string `json:"line"`
	}{m.Line})
	if err == nil {
		_, err = fmt.Fprintln(a.Stdout, string(text))
	}
	return err
}
