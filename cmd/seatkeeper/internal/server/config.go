package server

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"text/template"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

func ConfigCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "config",
		Short: "Write, check and show the config file",
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(testNotifyCommand(a), configInitCommand(a), configValidateCommand(a), configShowCommand(a))
	return cmd
}

func configInitCommand(a *cli.App) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "init [FILE]",
		Short: "Write a commented config file (default seatkeeper.yaml; - for stdout)",
		Long: `Writes a config file with every key, its default and what it is for. It holds a
fresh gossip key, so it is readable by its owner only; give all nodes the same key.`,
		Args:        cobra.MaximumNArgs(1),
		Annotations: cli.NoSettings(),
		RunE: func(_ *cobra.Command, args []string) error {
			file := "seatkeeper.yaml"
			if len(args) == 1 {
				file = args[0]
			}
			text, err := ConfigTemplate()
			if err != nil {
				return err
			}
			if file == "-" {
				_, err = fmt.Fprint(a.Stdout, text)
				return err
			}
			return writeConfig(a, file, text, force)
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "overwrite FILE")
	return cmd
}

func writeConfig(a *cli.App, file, text string, force bool) error {
	mode := os.O_WRONLY | os.O_CREATE | os.O_EXCL
	if force {
		mode = os.O_WRONLY | os.O_CREATE | os.O_TRUNC
	}
	f, err := os.OpenFile(file, mode, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return cli.Exitf(cli.ExitError1, "%s is there already: choose another name or add --force", file)
	}
	if err != nil {
		return err
	}
	if _, err := f.WriteString(text); err != nil {
		f.Close()
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	fmt.Fprintf(a.Stderr, "wrote %s: set name, join and trusted_keys, then start seatkeeper server --config %s\n", file, file)
	return nil
}

func configValidateCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:         "validate [FILE]",
		Short:       "Check a config file; exit 0 when a server would start with it here, else 78",
		Args:        cobra.MaximumNArgs(1),
		Annotations: cli.NoSettings(),
		RunE: func(_ *cobra.Command, args []string) error {
			l, err := LoadServerConfig(a, args)
			if err != nil {
				return err
			}
			log := hclog.NewNullLogger()
			if _, err := Certificates(l, log); err != nil {
				return err
			}
			if err := ClusterConfig(l, log, nil, nil).ValidateStart(); err != nil {
				return cli.Exitf(cli.ExitConfig, "%w", err)
			}
			fmt.Fprintf(a.Stdout, "%s is valid: node %s of cluster %s\n", l.File, l.Name, l.ClusterName)
			return nil
		},
	}
}

// LoadServerConfig loads and validates a server's config file. The file is named by args, --config or
// SEATKEEPER_CONFIG.
func LoadServerConfig(a *cli.App, args []string) (*config.Loaded, error) {
	file := a.ConfigFile
	if len(args) == 1 {
		file = args[0]
	}
	if file == "" {
		file, _ = a.LookupEnv("SEATKEEPER_CONFIG")
	}
	if file == "" {
		return nil, cli.Usagef("no config file: add --config FILE, or write one with seatkeeper config init")
	}
	l, err := config.Load(file, a.LookupEnv, a.Flags)
	if err != nil {
		return nil, err
	}
	return l, l.Check()
}

func configShowCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "show",
		Short: "Show every setting and where its value comes from",
		Args:  cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			list := a.Cfg.Settings()
			return a.Print(list, func(t *cli.Table) {
				t.Row("KEY", "VALUE", "SOURCE")
				for _, s := range list {
					t.Row(s.Key, s.Value, s.Source)
				}
			})
		},
	}
}

var configText = template.Must(template.New("config").Parse(`# Seatkeeper node. Check it with: seatkeeper config validate FILE
# A value can also come from a variable: SEATKEEPER_ and the key in capitals
# (SEATKEEPER_NAME, SEATKEEPER_DATA_DIR, SEATKEEPER_RAFT_ADVERTISE …), a secret also from
# the file that such a variable with _FILE at its end names (SEATKEEPER_GOSSIP_KEY_FILE).

# This node's name: a DNS label, different on every node. It stays once the node is a member.
name: {{.Name}}

# Nodes with different cluster names never join each other.
cluster_name: {{.ClusterName}}

# This node's log, state and identity. Never copy it to another node; a node with an
# empty directory joins as a new one.
data_dir: {{.DataDir}}

# Has no effect. A directory that was written with wal is converted at the start.
# log_store: bolt

# Where clients connect: JSON and gRPC. advertise is what redirects name; it is bind
# unless given.
api:
  bind: {{.API.Bind}}
  # advertise: node-1.example.com:7800

# Where the other nodes connect.
raft:
  bind: {{.Raft.Bind}}
  # advertise: node-1.example.com:7801
  # How long nodes wait for each other before they elect another leader, the same on all of them
  # (100ms to 1s). Where three times what a message between the nodes and its answer take is more
  # than this, set it to that; raise it also where nodes stand still for moments. A failover takes
  # two to four times as long.
  timeout: {{.Raft.Timeout}}

# How nodes find each other, TCP and UDP. The key is the same on all nodes.
gossip:
  bind: {{.Gossip.Bind}}
  # advertise: node-1.example.com:7802
  key: {{.Gossip.Key}}
  # seatkeeper operator gossip rotate-key replaces it. To do that by hand, use keys in place of
  # key: the first one encrypts, all decrypt.
  # keys: [old, new]

# How many nodes must see each other before the first one starts the cluster: 3 for
# three nodes, the same on all of them. 0 only ever joins an existing cluster. The highest
# value among the members is how many of them vote.
bootstrap_expect: {{.BootstrapExpect}}

# Gossip addresses of other nodes; one that answers is enough.
# join: [node-2.example.com:7802, node-3.example.com:7802]

# Public keys of the vendors whose licence files are accepted (seatkeeper license
# keygen prints one). Reloaded on SIGHUP.
# trusted_keys:
#   - acme+1b2c3d4e+AbCd…

# level: trace, debug, info, warn, error (reloaded on SIGHUP); format: text, json.
log:
  level: {{.Log.Level}}
  format: {{.Log.Format}}

# A file for all that this node applies, one JSON object a line, to be read with
# seatkeeper debug log. Nobody waits for it. To rotate it, move it away and send SIGHUP.
# audit:
#   file: /var/log/seatkeeper/applied.jsonl

# How much of usage and of denials this node keeps; 64 MiB are some 300,000 records.
history:
  usage_mib: {{.History.UsageMiB}}
  denials_mib: {{.History.DenialsMiB}}

# A log in the words of FlexNet's debug log, for analysers that read those; rotate it
# with logrotate's copytruncate. The file is DATA_DIR/debug.log unless given.
# debug_log: flexnet
# debug_log_file: /var/log/seatkeeper/debug.log

# TLS 1.3 for clients and between nodes (seatkeeper tls ca create, tls cert create).
# A changed file is read again by itself, and on SIGHUP.
tls:
  # cert: /etc/seatkeeper/node-1.pem
  # key: /etc/seatkeeper/node-1-key.pem
  # ca: /etc/seatkeeper/ca.pem
  # Must clients show a certificate of this CA? none, optional, required.
  client_certs: {{.TLS.ClientCerts}}
  # Holds a client to the user that its certificate names (CN).
  bind_user: {{.TLS.BindUser}}
  # A DNS name that the certificate of every node carries, and no client's.
  peer_name: {{.TLS.PeerName}}

# Access tokens (seatkeeper acl bootstrap, token create). A cluster is open until the
# first one is made; with required: true it serves nobody before that.
acl:
  required: {{.ACL.Required}}

# People sign in to the dashboard by OpenID Connect. The lists are values of roles_claim.
# oidc:
#   issuer: https://id.example.com
#   client_id: seatkeeper
#   client_secret: ""
#   ca: ""
#   scopes: [profile, email]
#   valid_for: 12h
#   name_claim: preferred_username
#   roles_claim: groups
#   admins: [licence-admins]
#   operators: []
#   viewers: [staff]
#   vendors: []
#   tenant_claim: ""
#   all_tenants: []

# A server that other hosts can reach needs TLS, and tokens or client certificates. It
# starts without them only with true.
insecure: {{.Insecure}}

# What clients may ask of this node at once; heartbeats and returns have as much room again of
# their own. All that begins with in_flight is reloaded on SIGHUP.
limits:
  # So many requests of a tenant are served, at once or in turn. Of more some wait as well, and the
  # rest is answered 429 with Retry-After.
  in_flight_per_tenant: {{.Limits.InFlightPerTenant}}
  # Tenants with a number of their own.
  # in_flight_of: {acme: 200}
  # How many of them are worked on at once while another tenant is active too.
  in_flight_shared: {{.Limits.InFlightShared}}
  # The same for checkouts and reads while one of the active tenants asks for little. Where the
  # processors are busy these places rest between requests, unless there are as many as above.
  in_flight_beside_quiet: {{.Limits.InFlightBesideQuiet}}
  # All tenants together that have neither a licence nor a token: names that somebody invented.
  in_flight_strangers: {{.Limits.InFlightStrangers}}
  # One client, once its tenant has all it may have.
  in_flight_per_client: {{.Limits.InFlightPerClient}}
  in_flight_per_connection: {{.Limits.InFlightPerConnection}}
  # All tenants together.
  in_flight: {{.Limits.InFlight}}
  connections: {{.Limits.Connections}}
  # Checkouts that wait for a seat (wait_ms).
  waiting: {{.Limits.Waiting}}
  pipelines: {{.Limits.Pipelines}}

# A restart replays the log since the last snapshot of the state. The next one is written after
# so many entries, or so many bytes of them (of a large state as many as the last snapshot has).
snapshots:
  entries: {{.Snapshots.Entries}}
  bytes: {{.Snapshots.Bytes}}

# The disk of data_dir counts as nearly full while less than both is free. Such a node leaves the
# lead to one with space; only where none has any, new checkouts are refused. Reloaded on SIGHUP.
disk:
  low_percent: {{.Disk.LowPercent}}
  low_mib: {{.Disk.LowMiB}}

# The leader writes a backup into dir by itself and keeps the newest ones; empty: none.
# Best on another disk, and copied elsewhere. seatkeeper snapshot restore takes them.
backups:
  dir: "{{.Backups.Dir}}"
  every: {{.Backups.Every}}
  keep: {{.Backups.Keep}}

# Notices of alarms, lost nodes, full pools and licences that end, the same on all nodes: JSON
# that is posted to url, or is the input of command. seatkeeper config test-notify tries it.
notify:
  url: ""
  command: []

# Spans of calls for a collector that speaks OTLP over gRPC (host:port or a URL); empty:
# none, unless OTEL_EXPORTER_OTLP_ENDPOINT names one. sample_ratio is the part of the calls
# that begin a trace here; callers that bring one decide for themselves.
tracing:
  otlp_endpoint: "{{.Tracing.OTLPEndpoint}}"
  sample_ratio: {{.Tracing.SampleRatio}}
  # Without TLS to the collector.
  insecure: {{.Tracing.Insecure}}

# What seatkeeper's commands on this host use, when --config or SEATKEEPER_CONFIG
# names this file.
client:
  addr: {{.Client.Addr}}
  tenant: {{.Client.Tenant}}

# What seatkeeper agent on this host uses beside client (docs/agent.md).
agent:
  # socket: /run/seatkeeper-agent/agent.sock
  # 0600 (own user), 0660 (with socket_group) or 0666: callers are known by their user id.
  socket_mode: "{{.Agent.SocketMode}}"
  # socket_group: licensed
  # A loopback port for systems without unix sockets; callers show the token in token_file.
  # listen: 127.0.0.1:7805
  # token_file: /var/lib/seatkeeper-agent/token
  # state_dir: /var/lib/seatkeeper-agent
  # The host name of all principals; this machine's unless given.
  # host: ws1
  # keep: seats stay for the agent's next run (as long as lifespan and grace allow); return.
  on_exit: {{.Agent.OnExit}}
  # A seat by the clock lives so long without a renewal, if its caller does not say.
  default_ttl: {{.Agent.DefaultTTL}}
  # How long a program whose connection ended with the agent may take to open another.
  rejoin: {{.Agent.Rejoin}}
  # Users who may name other users (job schedulers); root and the agent's own user may.
  # trusted_users: [slurm]
  sessions: {{.Agent.Sessions}}
  sessions_per_user: {{.Agent.SessionsPerUser}}
  connections: {{.Agent.Connections}}
  connections_per_user: {{.Agent.ConnectionsPerUser}}
  # Calls being answered; those that wait for a seat or a change count as waiting.
  in_flight: {{.Agent.InFlight}}
  in_flight_per_user: {{.Agent.InFlightPerUser}}
  waiting: {{.Agent.Waiting}}
  waiting_per_user: {{.Agent.WaitingPerUser}}

# What seatkeeper mirror uses in addition to client, for one foreign server (docs/mirror.md).
mirror:
  # name: old
  # command: [/opt/flexnet/lmutil, lmstat, -a, -c, 27000@old.example.com]
  # lmstat, rlmstat or list.
  format: {{.Mirror.Format}}
  # Signs the licence for the mirrored pools. Without it, features names installed ones.
  # key: /etc/seatkeeper/site.signer.key
  # features: [solver]
  # prefix: old.
  every: {{.Mirror.Every}}
  # So long after the last report, nothing new is granted.
  stale: {{.Mirror.Stale}}
  # Recognise a job by its user alone.
  any_host: {{.Mirror.AnyHost}}
  # Seats left free for people who ask the foreign server directly.
  headroom_percent: {{.Mirror.Headroom}}
`))

func ConfigTemplate() (string, error) {
	c := config.Default()
	var key [config.GossipKeyBytes]byte
	rand.Read(key[:])
	c.Gossip.Key = base64.StdEncoding.EncodeToString(key[:])
	var b strings.Builder
	err := configText.Execute(&b, c)
	return b.String(), err
}
