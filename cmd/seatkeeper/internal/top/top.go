package top

import (
	"context"
	"fmt"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// topMaxLeases is the maximum number of leases that top fetches and sorts per refresh. Searches run on the server,
	// so a search can also find leases that top has not fetched.
	topMaxLeases = 20_000
	// topMinInterval is the minimum time between two refreshes.
	topMinInterval = 200 * time.Millisecond
)

// topKeys is the help text for the key bindings.
const topKeys = `  up, down, PgUp, PgDn   move the cursor
  g, G                   go to the first or last row
  /                      search as you type (Esc clears the search)
  s, S                   sort by the next column, or reverse the order
  K                      revoke the selected lease (asks for confirmation)
  ?                      show help
  q                      quit`

func TopCommand(a *cli.App) *cobra.Command {
	var every time.Duration
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Watch pools and leases in a full-screen view, and revoke leases",
		Long: `Show the pools and who holds their seats. The view keeps updating if the leader changes.

` + topKeys + `

This command needs a terminal. In scripts, use "seatkeeper status" or "seatkeeper leases".
Set NO_COLOR to disable colors.`,
		Example: `  seatkeeper top
  seatkeeper top --interval 5s`,
		Annotations: cli.Traits(cli.PerTenant, cli.OwnTimeouts, cli.TextOnly),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !cli.IsTerminal(a.Stdout) || !cli.IsTerminal(a.Stdin) {
				return cli.Exitf(cli.ExitError1, "top needs a terminal; use seatkeeper status --watch or seatkeeper leases -o json")
			}
			if every < topMinInterval {
				return cli.Usagef("--interval %s: must be at least %s", every, topMinInterval)
			}
			return top(cmd.Context(), a, every)
		},
	}
	cmd.Flags().DurationVar(&every, "interval", time.Second, "refresh interval")
	return cmd
}

func top(ctx context.Context, a *cli.App, every time.Duration) error {
	a.AdoptTenant(ctx)
	c, err := cli.DialCluster(a.Cfg.Client, cli.StatusTimeout)
	if err != nil {
		return err
	}
	defer c.Close()
	m := NewModel(ctx, &Cluster{Conn: c, tenant: a.Cfg.Client.Tenant}, every)
	_, err = tea.NewProgram(m, tea.WithContext(ctx), tea.WithInput(a.Stdin), tea.WithOutput(a.Stdout)).Run()
	if err != nil {
		return fmt.Errorf("top: %w", err)
	}
	return nil
}

// Source provides the cluster operations that top needs.
type Source interface {
	// Look returns the current status and the leases that match search. Look fails if no node responds.
	Look(ctx context.Context, search string) (Frame, error)
	// Kill revokes a lease and all leases that share its seats, and returns the revoked leases. The result is empty if
	// the lease has already expired or been released.
	Kill(ctx context.Context, l *pb.LeaseEntry) ([]*pb.LeaseEntry, error)
}

// Frame holds the data that top fetches from the cluster in one refresh.
type Frame struct {
	Status *pb.StatusResponse
	Leases []*pb.LeaseEntry
	// Stale is true if no leader responded. The data then comes from one node's local state and may be out of date.
	Stale bool
	// The more field is true if the cluster has more leases than top fetched.
	more bool
}

// Cluster is a Source that reads from a real cluster.
type Cluster struct {
	Conn   *cli.Conn
	tenant string
}

func (s *Cluster) Look(ctx context.Context, search string) (Frame, error) {
	var f Frame
	var err error
	f.Status, err = cli.LeaderStatus(ctx, s.Conn, &pb.StatusRequest{Tenant: s.tenant}, cli.StatusTimeout)
	if cli.IsUnreachable(cli.APIError(err)) {
		f.Stale = true
		ctx, cancel := context.WithTimeout(ctx, cli.StaleTimeout)
		defer cancel()
		stale, staleErr := s.Conn.Cluster.Status(ctx, &pb.StatusRequest{Tenant: s.tenant, Stale: true})
		if staleErr == nil {
			f.Status, err = stale, nil
		}
	}
	if err != nil {
		return f, cli.APIError(err)
	}
	req := &pb.LeasesRequest{Tenant: s.tenant, Search: search, Stale: f.Stale}
	for page, err := range cli.Pages(ctx, s.Conn.Cluster.Leases, req, &req.PageToken) {
		if err != nil {
			return f, cli.APIError(err)
		}
		f.Leases = append(f.Leases, page.Leases...)
		f.more = page.NextPageToken != ""
		if len(f.Leases) >= topMaxLeases {
			break
		}
	}
	return f, nil
}

func (s *Cluster) Kill(ctx context.Context, l *pb.LeaseEntry) ([]*pb.LeaseEntry, error) {
	answer, err := s.Conn.Cluster.Kill(ctx, &pb.KillRequest{Tenant: l.Tenant, LeaseIds: []uint64{l.Id}, Handles: []uint32{l.Handle}})
	return answer.GetKilled(), cli.APIError(err)
}
