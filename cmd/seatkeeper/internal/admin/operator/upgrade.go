package operator

import (
	"cmp"
	"slices"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// UpgradeState describes the progress of a rolling upgrade.
type UpgradeState struct {
	// LogVersion is the cluster's current log version. Next is the highest log version that any node supports.
	LogVersion uint32        `json:"log_version"`
	Next       uint32        `json:"next_log_version"`
	Done       bool          `json:"done"`
	Nodes      []upgradeNode `json:"nodes"`
}

// upgradeNode is the upgrade status of one node.
type upgradeNode struct {
	ID         string `json:"id"`
	Role       string `json:"role"`
	Version    string `json:"version"`
	LogVersion uint32 `json:"log_version"` // the highest log version that the node supports; 0 if the node is unreachable
	ToDo       string `json:"to_do"`       // empty if no action is needed
}

// upgradeStateOf determines which nodes must be upgraded before the cluster can use the newest log version. The nodes
// are listed in upgrade order, with followers before the leader.
func upgradeStateOf(st *pb.StatusResponse) UpgradeState {
	s := UpgradeState{LogVersion: st.LogVersion, Next: st.LogVersion, Done: true}
	for _, n := range st.Nodes {
		s.Next = max(s.Next, n.LogVersion)
	}
	for _, n := range st.Nodes {
		x := upgradeNode{ID: n.Id, Role: n.Role, Version: n.Version, LogVersion: n.LogVersion}
		switch {
		case n.LogVersion == 0:
			x.ToDo = "start it, or remove it from the members"
		case n.LogVersion < s.Next && n.Role == "leader":
			x.ToDo = "upgrade it last"
		case n.LogVersion < s.Next:
			x.ToDo = "upgrade it"
		}
		s.Done = s.Done && x.ToDo == ""
		s.Nodes = append(s.Nodes, x)
	}
	s.Done = s.Done && s.Next == s.LogVersion
	slices.SortStableFunc(s.Nodes, func(a, b upgradeNode) int {
		return cmp.Compare(order(a), order(b))
	})
	return s
}

func order(n upgradeNode) int {
	switch {
	case n.ToDo == "":
		return 2
	case n.Role == "leader":
		return 1
	}
	return 0
}

func upgradeStateCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "upgrade",
		Short: "Show the progress of a rolling upgrade and which node to upgrade next",
		Long: `Shows the cluster's log version, and each node's release and the highest log
version that it supports. Operations that need a newer log version are rejected
until every member supports it. The cluster's log version then increases
automatically, and you can no longer downgrade to a release that lacks it.`,
		Example:     `  seatkeeper operator upgrade`,
		Annotations: cli.Traits(cli.PerTenant, cli.Query),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithConn(func(c *cli.Conn) error {
				st, err := cli.LeaderStatus(cmd.Context(), c, &pb.StatusRequest{Tenant: a.Cfg.Client.Tenant}, cmp.Or(a.Timeout, cli.StatusTimeout))
				if err != nil {
					return cli.APIError(err)
				}
				s := upgradeStateOf(st)
				if err := a.Print(s, func(t *cli.Table) { drawUpgrade(t, s) }); err != nil {
					return err
				}
				if s.Next > s.LogVersion && a.Tabular() {
					a.Warnf("after the last node is upgraded, you can downgrade only by restoring an earlier backup; " +
						"take one first with `seatkeeper snapshot save before-upgrade.snap`")
				}
				return nil
			})
		},
	}
}

func drawUpgrade(t *cli.Table, s UpgradeState) {
	switch {
	case s.Done:
		t.Text("the cluster is at log version %d, and every node supports it", s.LogVersion)
	case s.Next == s.LogVersion:
		t.Text("the cluster is at log version %d; some nodes are unreachable", s.LogVersion)
	default:
		t.Text("the cluster is at log version %d; it moves to %d once every node supports that version", s.LogVersion, s.Next)
	}
	t.Text("")
	t.Row("NODE", "ROLE", "VERSION", "LOG", "TO DO")
	for _, n := range s.Nodes {
		t.Row(n.ID, n.Role, n.Version, view.LogVersion(n.LogVersion), n.ToDo)
	}
}
