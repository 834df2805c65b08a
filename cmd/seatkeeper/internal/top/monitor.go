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
		Short: "Show a node's log, live",
		Long: `Shows the newest lines of one node's log and then those to come, until interrupted.
--level debug shows more than the node's own log (log.level) does; lines of the past are
those that the node logged itself. A reader that is too slow is cut, and told how many
lines it missed. Asks for an operator's token where the cluster has tokens.`,
		Args: cobra.NoArgs,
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
	f.StringVar(&level, "level", "info", "least level shown: "+strings.Join(config.LogLevels, ", "))
	f.StringVar(&node, "node", "", "name or id of the node (default: the first address that answers)")
	f.Uint32Var(&recent, "recent", 20, "how many lines of the past come first (at most 10000)")
	f.BoolVar(&follow, "follow", true, "go on with the lines to come")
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
			continue // the error that follows reports the dropped lines
		}
		if err := PrintLogLine(a, m); err != nil {
			return err
		}
	}
}

func PrintLogLine(a *cli.App, m *pb.MonitorResponse) error {
	if a.Cfg.Client.Format == "table" {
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
