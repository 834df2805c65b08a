package admin

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"time"

	"github.com/charmbracelet/x/ansi"
	"github.com/charmbracelet/x/term"
	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// The "status" command has short timeouts, because people often run it when the cluster has no leader. StatusTimeout is
// long enough to give up on one unresponsive node (client.DefaultAttemptTimeout) and wait for an election. If no leader
// responds, "status" asks any node for its local state and waits up to StaleTimeout.
const (
	StatusTimeout = 4 * time.Second
	StaleTimeout  = time.Second
)

func StatusCommand(a *cli.App) *cobra.Command {
	var watch bool
	var every time.Duration
	cmd := &cobra.Command{
		Use:        "status",
		SuggestFor: []string{"features", "pools"},
		Short:      "Show the cluster, its leader, its pools and the seats in use",
		Long: `Shows the cluster's nodes, its leader, its pools and the seats in use. If there
is no leader, it shows one node's own state, which may be out of date.

Exits with 0 if the cluster has a leader, 2 if it has none, 69 if no node
responds, and 1 on any other error.

"seatkeeper help cluster-health" compares this command with similar ones.`,
		Example: `  seatkeeper status
  seatkeeper status --watch`,
		Annotations: cli.Traits(cli.PerTenant),
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return cli.Usagef("`seatkeeper status` takes no arguments: select a tenant with --tenant, " +
					"or look at one feature with `seatkeeper free FEATURE` or `seatkeeper leases --feature FEATURE`")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.Needs(cmd, watch, "with --watch", "interval"); err != nil {
				return err
			}
			if !watch {
				return status(cmd.Context(), a)
			}
			if every < 100*time.Millisecond {
				return cli.Usagef("--interval %s is too short: use 100ms or more", every)
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), cli.StopSignals...)
			defer stop()
			return WatchStatus(ctx, a, every)
		},
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "refresh the output until interrupted")
	cmd.Flags().DurationVar(&every, "interval", 2*time.Second, "refresh interval for --watch")
	return cmd
}

// WatchStatus prints the status repeatedly until ctx is canceled. If a refresh fails, WatchStatus prints the error and
// continues.
func WatchStatus(ctx context.Context, a *cli.App, every time.Duration) error {
	for {
		var out, errOut bytes.Buffer
		next := *a
		next.Stdout, next.Stderr = &out, &errOut
		err := status(ctx, &next)
		if ctx.Err() != nil {
			return nil
		}
		if cli.IsOutOfScope(err) && a.AdoptTenant(ctx) {
			continue
		}
		if err != nil {
			next.Report(err)
		}
		// Fetching the status takes seconds if there is no leader, so clear the screen only after the new output is
		// ready.
		if f, ok := a.Stdout.(*os.File); ok && cli.IsTerminal(f) && a.Cfg.Client.Format == "table" {
			screen := out.String()
			if width, height, err := term.GetSize(f.Fd()); err == nil {
				screen = fitScreen(screen, width, height-1-rowsOf(errOut.String(), width))
			}
			out.Reset()
			out.WriteString("\x1b[H\x1b[2J" + screen)
		}
		_, _ = out.WriteTo(a.Stdout)
		_, _ = errOut.WriteTo(a.Stderr)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(every): // a ticker would fire immediately after a slow refresh
		}
	}
}

// fitScreen truncates text to the lines that fit on a terminal of the given size. Without truncation, the most
// important lines would scroll off the top of the screen.
func fitScreen(text string, width, height int) string {
	if rowsOf(text, width) <= height {
		return text
	}
	const more = "… more below: make the window taller, or use seatkeeper top\n"
	end, left := 0, height-rowsOf(more, width)
	for line := range strings.Lines(text) {
		if left -= rowsOf(line, width); left < 0 {
			break
		}
		end += len(line)
	}
	return text[:end] + more
}

func rowsOf(text string, width int) (rows int) {
	for line := range strings.Lines(text) {
		rows += 1 + max(0, ansi.StringWidth(line)-1)/max(1, width)
	}
	return rows
}

func status(ctx context.Context, a *cli.App) error {
	timeout := cmp.Or(a.Timeout, StatusTimeout)
	c, err := cli.DialCluster(a.Cfg.Client, timeout)
	if err != nil {
		return err
	}
	defer c.Close()
	req := &pb.StatusRequest{Tenant: a.Cfg.Client.Tenant}
	answer, err := LeaderStatus(ctx, c, req, timeout)
	var noLeader error
	if err = cli.APIError(err); cli.IsUnreachable(err) {
		// A node that cannot reach a leader can still report its local state.
		ctx, cancel := context.WithTimeout(ctx, StaleTimeout)
		defer cancel()
		stale, staleErr := c.Cluster.Status(ctx, &pb.StatusRequest{Tenant: req.Tenant, Stale: true})
		if staleErr != nil {
			return err
		}
		answer, err = stale, nil
		noLeader = cli.Exitf(cli.ExitUsage, "no leader: this is one node's own state and may be out of date; checkouts fail until the cluster has a quorum again")
	}
	if err != nil {
		return err
	}
	if len(answer.Pools) == 0 && noLeader == nil {
		a.WarnOfUnknownName(ctx, c, "")
	}
	if err := a.Print(answer, func(t *cli.Table) { drawStatus(t, answer) }); err != nil {
		return err
	}
	if a.Tabular() {
		for _, warning := range statusWarnings(answer) {
			a.Warnf("%s", warning)
		}
	}
	return noLeader
}

// LeaderStatus requests the status from the leader. If a node loses leadership while handling the request, its response
// names no leader, and LeaderStatus retries.
func LeaderStatus(ctx context.Context, c *cli.Conn, req *pb.StatusRequest, timeout time.Duration) (*pb.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		answer, err := c.Cluster.Status(ctx, req)
		if err != nil || answer.Leader != "" {
			return answer, err
		}
		select {
		case <-ctx.Done():
			return nil, &client.Error{Reason: client.NotLeader, Message: "the cluster has no leader", Cause: ctx.Err()}
		case <-tick.C:
		}
	}
}

func drawStatus(t *cli.Table, s *pb.StatusResponse) {
	leader := s.Leader
	if leader == "" {
		leader = "none"
	}
	counts := fmt.Sprintf("sessions %d  leases %d", s.Sessions, s.Leases)
	if s.Vendor != "" { // sessions are not counted by vendor
		counts = fmt.Sprintf("vendor %s  leases %d", s.Vendor, s.Leases)
	}
	t.Text("cluster %s  leader %s  epoch %d  term %d  log version %d  %s", s.ClusterId, leader, s.Epoch, s.Term, s.LogVersion, counts)
	t.Text("")
	t.Secondary("STATE", "LOG")
	t.Row("NODE", "ADDRESS", "ROLE", "APPLIED", "STATE", "VERSION", "LOG")
	for _, n := range s.Nodes {
		hash := n.StateHash
		if len(hash) > 12 {
			hash = hash[:12]
		}
		t.Row(n.Id, n.Address, n.Role, n.AppliedIndex, hash, n.Version, logVersion(n.LogVersion))
	}
	t.Text("")
	DrawPools(t, s.Pools)
	drawReserved(t, s.Pools)
	for _, alarm := range s.Alarms {
		t.Text("alarm: %s", alarm)
	}
}

func MembersCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:         "members",
		Short:       "List the nodes with their addresses and gossip status",
		Example:     `  seatkeeper members`,
		Annotations: cli.Traits(cli.Query),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			answer, err := a.Peers(cmd.Context())
			if err != nil {
				return err
			}
			return a.Print(answer, func(t *cli.Table) {
				t.Secondary("LOG", "ID")
				t.Row("NODE", "ADDRESS", "STATUS", "ROLE", "VOTER", "ID", "VERSION", "LOG", "TIE-BREAKER")
				for _, p := range answer.Peers {
					t.Row(p.Name, p.ApiAddress, p.Health, p.State, cli.YesNo(p.Voter), p.Id, p.Version, logVersion(p.LogVersion), cli.YesNo(p.TieBreaker))
				}
			})
		},
	}
}

func OperatorCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "operator",
		Short: "Manage cluster membership, upgrades and recovery",
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	raft := &cobra.Command{
		Use:   "raft",
		Short: "Manage the Raft members and leadership",
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	raft.AddCommand(listPeersCommand(a), addPeerCommand(a), replacePeerCommand(a), removePeerCommand(a), retirePeerCommand(a), admitPeerCommand(a),
		transferLeaderCommand(a))
	cmd.AddCommand(raft, autopilotCommand(a), gossipCommand(a), upgradeStateCommand(a), recoverCommand(a), liftFenceCommand(a), confirmDateCommand(a))
	return cmd
}

func listPeersCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:         "list-peers",
		Short:       "List the members of the Raft cluster",
		Example:     `  seatkeeper operator raft list-peers`,
		Annotations: cli.Traits(cli.Query),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			answer, err := a.Peers(cmd.Context())
			if err != nil {
				return err
			}
			return a.Print(answer, func(t *cli.Table) { drawPeers(t, answer.Peers) })
		},
	}
}

// drawPeers prints the same columns as Consul, so that existing operator scripts can parse them.
func drawPeers(t *cli.Table, peers []*pb.Peer) {
	var last uint64
	for _, p := range peers {
		last = max(last, p.AppliedIndex)
	}
	t.Secondary("RaftProtocol", "Commit Index")
	t.Row("Node", "ID", "Address", "State", "Voter", "RaftProtocol", "Commit Index", "Trails Leader By")
	for _, p := range peers {
		trails, commit := "", ""
		if p.AppliedIndex > 0 {
			commit = fmt.Sprint(p.AppliedIndex)
			trails = fmt.Sprintf("%d commits", last-p.AppliedIndex)
		}
		if p.State == "leader" {
			trails = ""
		}
		t.Row(p.Name, p.Id, p.Address, p.State, p.Voter, 3, commit, trails)
	}
}

func removePeerCommand(a *cli.App) *cobra.Command {
	var discardHistory bool
	var id string
	cmd := &cobra.Command{
		Use:   "remove-peer ID",
		Short: "Remove a permanently failed node from the Raft cluster",
		Long: `Removes a permanently failed member from the Raft cluster. Identify it by its
ID, or by its name if that is unique. Dead voters are never removed
automatically. The command refuses to remove a running member, so stop the
member first.

A removed node joins again when it is started. To remove a running node, or to
keep a node out, use retire-peer.`,
		Example:           `  seatkeeper operator raft remove-peer node-3`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: completePeers(a, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cli.ArgOrFlag(args, 0, "id", &id); err != nil {
				return err
			}
			if id == "" {
				return cli.Usagef("no member given: run `seatkeeper operator raft list-peers` to see the member IDs")
			}
			c, err := a.Dial(0)
			if err != nil {
				return err
			}
			defer c.Close()
			answer, err := removePeer(cmd.Context(), c, id, discardHistory)
			if err != nil {
				return memberError(err)
			}
			fmt.Fprintf(a.Stderr, "the node joins again if it is started; to keep it out, run `seatkeeper operator raft retire-peer %s`\n", answer.Id)
			return a.Print(answer, func(t *cli.Table) { t.Text("%s is no longer a member", answer.Id) })
		},
	}
	cmd.Flags().StringVar(&id, "id", "", "ID of the member (an alternative to the argument, as in Consul)")
	cmd.Flags().BoolVar(&discardHistory, "discard-history", false, "remove the member even if it has the last copy of some usage history")
	_ = cmd.RegisterFlagCompletionFunc("id", completePeers(a, 1))
	return cmd
}

func transferLeaderCommand(a *cli.App) *cobra.Command {
	var to string
	cmd := &cobra.Command{
		Use:   "transfer-leader [ID]",
		Short: "Transfer leadership to another node, identified by ID or name",
		Example: `  seatkeeper operator raft transfer-leader
  seatkeeper operator raft transfer-leader node-2`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: completePeers(a, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cli.ArgOrFlag(args, 0, "id", &to); err != nil {
				return err
			}
			c, err := a.Dial(0)
			if err != nil {
				return err
			}
			defer c.Close()
			answer, err := transferLeader(cmd.Context(), c, to, a.RequestTimeout())
			if err != nil {
				return memberError(err)
			}
			return a.Print(answer, func(t *cli.Table) { t.Text("leader is now %s", answer.Leader) })
		},
	}
	cmd.Flags().StringVar(&to, "id", "", "ID of the new leader, as in Consul (default: the most up-to-date follower)")
	_ = cmd.RegisterFlagCompletionFunc("id", completePeers(a, 1))
	return cmd
}
