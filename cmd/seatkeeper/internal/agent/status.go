package agent

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// maxAgentAnswer limits how many bytes are read from the agent's response. The status of 4,096 sessions with one lease
// each is about two megabytes.
const maxAgentAnswer = 64 << 20

// agentStatus holds the fields of the agent's GET /v1/status response that the table shows.
type agentStatus struct {
	Agent struct {
		Version, Host, Since string
		PID                  int
		OnExit               string `json:"on_exit"`
		Sessions, Resuming   int
		Leases, Lost         int
		MaxSessions          int `json:"max_sessions"`
	}
	Sessions []struct {
		Session struct {
			ID, Kind, State, User, Host string
			PID                         int
			TTLRemainingMS              int64 `json:"ttl_remaining_ms"`
		}
		Valid  bool
		Leases []agentLease
		Lost   []agentLease
	}
}

type agentLease struct {
	ID           string
	Feature      string
	Count        int
	FencingToken string `json:"fencing_token"`
	State        string
	RemainingMS  int64 `json:"remaining_ms"`
	Reason       string
}

func agentStatusCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show the local agent's sessions and whether their seats are valid",
		Long: `Shows the status of the agent on this machine. Root and the agent's own user see
all sessions. Other users see only their own.

Exits with 0 if the agent responds and with 69 if it does not.`,
		Example:     `  seatkeeper agent status`,
		Annotations: cli.Traits(cli.Offline, cli.LocalRequest),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.Needs(cmd, false, "when you start the agent", "socket-mode", "socket-group", "host", "on-exit"); err != nil {
				return err
			}
			httpc, base, sign, err := agentClient(a)
			if err != nil {
				return err
			}
			req, err := http.NewRequestWithContext(cmd.Context(), http.MethodGet, base+"/v1/status", nil)
			if err != nil {
				return err
			}
			sign(req)
			resp, err := httpc.Do(req)
			switch {
			case isRefusedConn(err):
				return cli.Exitf(cli.ExitUnreachable, "no agent is listening on %s: start `seatkeeper agent`, or give its path with --socket", agentAddress(a))
			case err != nil:
				return cli.Exitf(cli.ExitUnreachable, "the agent on %s does not respond: %w", agentAddress(a), err)
			}
			defer resp.Body.Close()
			data, err := io.ReadAll(io.LimitReader(resp.Body, maxAgentAnswer))
			if err != nil {
				return cli.Exitf(cli.ExitUnreachable, "the agent on %s does not respond: %w", agentAddress(a), err)
			}
			if resp.StatusCode != http.StatusOK {
				var p struct{ Message string }
				_ = json.Unmarshal(data, &p)
				return cli.Exitf(cli.ExitError1, "the agent returned %s: %s", resp.Status, p.Message)
			}
			var st agentStatus
			if err := json.Unmarshal(data, &st); err != nil {
				return cli.Exitf(cli.ExitError1, "cannot parse the agent's response: %w", err)
			}
			return a.Print(json.RawMessage(data), func(t *cli.Table) { drawAgent(t, &st) })
		},
	}
}

func agentAddress(a *cli.App) string {
	if path := a.Cfg.Agent.SocketPath(a.LookupEnv); path != "" && (a.Cfg.Agent.Listen == "" || a.Cfg.Origin["agent.socket"] != "") {
		return path
	}
	return a.Cfg.Agent.Listen
}

func drawAgent(t *cli.Table, st *agentStatus) {
	g := st.Agent
	t.Text("agent %s, pid %d on %s, since %s; %d of %d sessions, %s, %d lost, %d resuming; on exit: %s",
		g.Version, g.PID, g.Host, g.Since, g.Sessions, g.MaxSessions, cli.Plural(g.Leases, "lease"), g.Lost, g.Resuming, g.OnExit)
	if len(st.Sessions) == 0 {
		return
	}
	t.Row("SESSION", "KIND", "PID", "USER", "FEATURE", "COUNT", "LEASE", "TOKEN", "STATE", "LEFT")
	for _, s := range st.Sessions {
		pid := ""
		if s.Session.PID != 0 {
			pid = fmt.Sprint(s.Session.PID)
		}
		row := func(l agentLease, state, left string) {
			t.Row(s.Session.ID, s.Session.Kind, pid, s.Session.User, l.Feature, fmt.Sprint(l.Count), l.ID, l.FencingToken, state, left)
		}
		for _, l := range s.Leases {
			row(l, l.State, (time.Duration(l.RemainingMS) * time.Millisecond).Round(time.Second).String())
		}
		for _, l := range s.Lost {
			state := "lost"
			if l.Reason != "" {
				state += ": " + l.Reason
			}
			if s.Session.State != "ready" {
				state = s.Session.State
			}
			row(l, state, "")
		}
		if len(s.Leases)+len(s.Lost) == 0 {
			t.Row(s.Session.ID, s.Session.Kind, pid, s.Session.User, "", "", "", "", s.Session.State, "")
		}
	}
}
