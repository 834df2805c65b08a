package server

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"text/template"

	"github.com/goccy/go-yaml"
	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

func ConfigCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "config",
		Short: "Create, validate and show the configuration",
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
		Long: `Writes a config file that lists the settings with their defaults and
descriptions. The file contains a newly generated gossip key, so only its owner
can read it. Use the same gossip key on all nodes.`,
		Example:     `  seatkeeper config init node-1.yaml`,
		Annotations: cli.Traits(cli.Offline, cli.OwnSettings, cli.NoConfig),
		Args:        cobra.MaximumNArgs(1),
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
				return printConfig(a, []byte(text))
			}
			return writeConfig(a, file, text, force)
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "overwrite FILE")
	return cmd
}

// printConfig writes a config file to stdout. A JSON document is also a valid config file, but has no comments.
func printConfig(a *cli.App, text []byte) error {
	if a.Flags["client.format"] != "json" {
		_, err := a.Stdout.Write(text)
		return err
	}
	converted, err := yaml.YAMLToJSON(text)
	if err != nil {
		return err
	}
	return a.Print(json.RawMessage(converted), nil)
}

func writeConfig(a *cli.App, file, text string, force bool) error {
	mode := os.O_WRONLY | os.O_CREATE | os.O_EXCL
	if force {
		mode = os.O_WRONLY | os.O_CREATE | os.O_TRUNC
	}
	f, err := os.OpenFile(file, mode, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return cli.Exitf(cli.ExitError1, "%s already exists: choose another name or add --force", file)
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
	fmt.Fprintf(a.Stderr, "wrote %s: set name and join, then run `seatkeeper server --config %s`\n", file, file)
	return a.PrintIfStructured(map[string]string{"file": file})
}

func configValidateCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:         "validate [FILE]",
		Short:       "Validate a config file (exit code 78 if a server on this host would reject it)",
		Example:     `  seatkeeper config validate node-1.yaml`,
		Aliases:     []string{"check"},
		Annotations: cli.Traits(cli.Offline, cli.OwnSettings),
		Args:        cobra.MaximumNArgs(1),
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
			file := a.Named(l.File)
			return a.Print(map[string]any{"file": file, "valid": true, "name": l.Name, "cluster_name": l.ClusterName}, func(t *cli.Table) {
				t.Text("%s is valid: node %s of cluster %s", file, l.Name, l.ClusterName)
			})
		},
	}
}

// LoadServerConfig loads and validates a server's config file. The file name comes from the command's argument,
// --config or SEATKEEPER_CONFIG.
func LoadServerConfig(a *cli.App, args []string) (*config.Loaded, error) {
	file := a.ConfigFile
	if len(args) > 0 {
		if file != "" && file != args[0] {
			a.Warnf("--config has no effect, because the argument names another file")
		}
		file = args[0]
	}
	if file == "" {
		file, _ = a.LookupEnv("SEATKEEPER_CONFIG")
	}
	if file == "" {
		return nil, cli.Usagef("no config file: add --config FILE, or create one with `seatkeeper config init`")
	}
	path, err := a.InputPath(file, cli.MaxSettingsInput)
	if err != nil {
		return nil, err
	}
	l, err := config.Load(path, a.LookupEnv, a.Flags)
	if err != nil {
		return nil, err
	}
	return l, l.Check()
}

func configShowCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "show",
		Short: "Show every setting and where its value comes from",
		Example: `  seatkeeper config show
  seatkeeper config show --config /etc/seatkeeper/seatkeeper.yaml`,
		Annotations: cli.Traits(cli.PerTenant, cli.OwnTimeouts),
		Args:        cobra.NoArgs,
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

const configText = `# Configuration of a Seatkeeper node. Check it with: seatkeeper config validate FILE
#
# An environment variable can override each value. Its name is SEATKEEPER_ followed by the key in
# upper case, such as SEATKEEPER_NAME, SEATKEEPER_DATA_DIR or SEATKEEPER_RAFT_ADVERTISE. To read a
# secret from a file, add _FILE to the variable's name, as in SEATKEEPER_GOSSIP_KEY_FILE.

# The name of this node. It must be a DNS label that is unique in the cluster, and it cannot be
# changed after the node has joined.
name: {{.Name}}

# Nodes with different cluster names never join each other.
cluster_name: {{.ClusterName}}

# The directory for this node's Raft log, state and identity. Never copy it to another node.
# A node with an empty directory joins as a new member.
data_dir: {{.DataDir}}

# The address for clients (JSON and gRPC). Redirects to this node use advertise, which defaults
# to bind.
api:
  bind: {{.API.Bind}}
  # advertise: node-1.example.com:7800

# The addresses or networks of the load balancers that may report a client's IP address with
# X-Forwarded-For or the PROXY protocol. Policy rules and the audit log then use that address.
# trusted_proxies: [10.0.0.5, 10.0.1.0/28]

# The address for Raft replication between nodes.
raft:
  bind: {{.Raft.Bind}}
  # advertise: node-1.example.com:7801
  # How long nodes wait to hear from the leader before they elect a new one (100ms to 1s). Use the
  # same value on all nodes, and at least three times the round-trip time between them. Raise it
  # if nodes pause briefly, as on busy virtual machines. A failover takes two to four timeouts.
  timeout: {{.Raft.Timeout}}
  # A tie-breaker votes, but transfers leadership to another voter whenever it is elected.
  # Set this on a node at a small site or behind a slow link.
  tie_breaker: {{.Raft.TieBreaker}}

# The address for node discovery (TCP and UDP). The encryption key must be the same on all nodes.
gossip:
  bind: {{.Gossip.Bind}}
  # advertise: node-1.example.com:7802
  key: {{.Gossip.Key}}
  # To rotate the key, run "seatkeeper operator gossip rotate-key". To rotate it manually, set keys
  # instead of key. The first key in the list encrypts, and all of them can decrypt.
  # keys: [old, new]

# The number of nodes that must discover each other before the cluster bootstraps. For a three-node
# cluster, set it to 3 on every node. A node with 0 only joins an existing cluster. The highest
# value among the members sets the number of voters.
bootstrap_expect: {{.BootstrapExpect}}

# The number of voters, for a node that must never bootstrap a cluster (bootstrap_expect: 0).
# "seatkeeper init" and "seatkeeper join" set it.
# voters: 3

# Gossip addresses of other nodes. Only one of them needs to be reachable.
# join: [node-2.example.com:7802, node-3.example.com:7802]

# Public keys of the vendors whose license files are accepted, in addition to those
# that "seatkeeper license trust" stores in the cluster. Reloaded on SIGHUP.
# trusted_keys:
#   - acme+1b2c3d4e+AbCd…

# The level is trace, debug, info, warn or error, and is reloaded on SIGHUP. The format is text
# or json.
log:
  level: {{.Log.Level}}
  format: {{.Log.Format}}

# The audit log records every Raft entry that this node applies, as one JSON object per line. Read
# it with "seatkeeper debug log". Requests do not wait for it to be written. To rotate it, rename
# the file and send SIGHUP.
# audit:
#   file: /var/log/seatkeeper/applied.jsonl

# How long this node keeps individual usage records and daily summaries, and how much disk space they may take.
history:
  record_days: {{.History.RecordDays}}
  summary_days: {{.History.SummaryDays}}
  usage_mib: {{.History.UsageMiB}}
  denials_mib: {{.History.DenialsMiB}}

# A log in the format of FlexNet's debug log, for tools that analyze that format. Rotate it with
# logrotate's copytruncate option. The default file is DATA_DIR/debug.log.
# debug_log: flexnet
# debug_log_file: /var/log/seatkeeper/debug.log

# TLS for clients and between nodes. Create the files with "seatkeeper tls ca create" and
# "seatkeeper tls cert create". They are reloaded when they change, and on SIGHUP.
tls:
  # cert: /etc/seatkeeper/node-1.pem
  # key: /etc/seatkeeper/node-1-key.pem
  # ca: /etc/seatkeeper/ca.pem
  # Instead of cert and key, the CA's private key. The node then issues and renews its own
  # certificate, for its advertised addresses and for hosts.
  # ca_key: /etc/seatkeeper/ca-key.pem
  # hosts: [licenses.example.com]
  # cert_lifetime: 90d
  # A corporate or public certificate for the clients that connect by one of its names.
  # api_cert: /etc/seatkeeper/api.pem
  # api_key: /etc/seatkeeper/api-key.pem
  # Whether clients must present a certificate signed by this CA (none, optional or required).
  client_certs: {{.TLS.ClientCerts}}
  # Restricts a client to the user named in its certificate's common name (CN).
  bind_user: {{.TLS.BindUser}}
  # A DNS name that every node certificate contains and no client certificate does.
  peer_name: {{.TLS.PeerName}}
  # The oldest version of TLS that clients may use (1.2 or 1.3). Nodes always use 1.3 with each other.
  min_version: "{{.TLS.MinVersion}}"

# Authentication with access tokens. By default, the cluster accepts unauthenticated requests until
# "seatkeeper acl bootstrap" creates the first token. Set required to true to reject them from
# the start. Create further tokens with "seatkeeper token create".
acl:
  required: {{.ACL.Required}}

# What callers with the role client may do. Use the same settings on all nodes. Reloaded on SIGHUP.
access:
  # Callers from these networks can use the seats of the named tenant without an access token.
  # networks: [10.20.0.0/16=default, 10.30.0.0/16=lab]
  # Lets clients see who holds and waits for seats, as with FlexNet's lmstat.
  show_holders: {{.Access.ShowHolders}}

# Single sign-on (SSO) to the dashboard with OpenID Connect. Each role lists the values of
# roles_claim that grant it.
# oidc:
#   issuer: https://id.example.com
#   client_id: seatkeeper
#   client_secret: ""
#   ca: ""
#   scopes: [profile, email]
#   valid_for: 12h
#   name_claim: preferred_username
#   roles_claim: groups
#   admins: [license-admins]
#   operators: []
#   viewers: [staff]
#   vendors: []
#   tenant_claim: ""
#   all_tenants: []
#   vendor_claim: ""
#   hosted_domains: []

# A server that other hosts can reach requires TLS, and either access tokens or client
# certificates. Set this to true to let it start without them.
insecure: {{.Insecure}}

# Limits on concurrent requests to this node. Heartbeats and check-ins have a separate, much larger
# allowance. All keys that start with in_flight are reloaded on SIGHUP.
limits:
  # Concurrent requests per tenant. A limited number of further requests wait, and the rest get
  # HTTP status 429 with a Retry-After header.
  in_flight_per_tenant: {{.Limits.InFlightPerTenant}}
  # Overrides in_flight_per_tenant for specific tenants.
  # in_flight_of: {acme: 200}
  # How many of a tenant's requests are processed at once while another tenant is also active.
  in_flight_shared: {{.Limits.InFlightShared}}
  # Replaces in_flight_shared for checkouts and reads while an active tenant has a light load. If
  # the CPUs are busy, these requests are also throttled, unless the two limits are equal.
  in_flight_beside_quiet: {{.Limits.InFlightBesideQuiet}}
  # The combined limit for all unknown tenants, which have no license and no access token.
  in_flight_strangers: {{.Limits.InFlightStrangers}}
  # The limit for one client. It applies only while the client's tenant is at its own limit.
  in_flight_per_client: {{.Limits.InFlightPerClient}}
  in_flight_per_connection: {{.Limits.InFlightPerConnection}}
  # The combined limit for all tenants.
  in_flight: {{.Limits.InFlight}}
  # The limit for open connections. It bounds memory. Further clients reconnect for each heartbeat.
  # With 0, the node derives the limit from its memory and its limit on open files.
  connections: {{.Limits.Connections}}
  # The limit for checkouts that are waiting for a seat (wait_ms).
  waiting: {{.Limits.Waiting}}
  pipelines: {{.Limits.Pipelines}}

# A node writes a snapshot of its state when the Raft log has grown by this many entries or bytes.
# If the last snapshot was larger than bytes, its size is used instead. A restart replays the log
# from the last snapshot.
snapshots:
  entries: {{.Snapshots.Entries}}
  bytes: {{.Snapshots.Bytes}}

# The disk of data_dir is nearly full when its free space is below both thresholds. A leader with
# a nearly full disk transfers leadership to a node that has space. If no node has space, new
# checkouts are denied. Reloaded on SIGHUP.
disk:
  low_percent: {{.Disk.LowPercent}}
  low_mib: {{.Disk.LowMiB}}

# Automatic backups. If dir is set, the leader writes backups there and keeps the newest ones. Put
# dir on another disk, and copy the backups off the machine. Restore one with
# "seatkeeper snapshot restore".
backups:
  dir: "{{.Backups.Dir}}"
  every: {{.Backups.Every}}
  keep: {{.Backups.Keep}}
  # The most space that the backups may take up. 0 means no limit.
  max_mib: {{.Backups.MaxMiB}}

# Notifications about alarms, lost nodes, full pools and expiring licenses. Each one is sent as JSON
# to the webhook at url, or to the standard input of command. Use the same settings on all nodes,
# and test them with "seatkeeper config test-notify".
notify:
  url: ""
  command: []
  # Additional HTTP headers, such as {Authorization: Bearer TOKEN}.
  headers: {}
  # A file with a template for the body. docs/reference/notifications.md has templates for
  # Alertmanager, Slack, Microsoft Teams and Google Chat.
  template: ""
  # Also send a notification when a problem is resolved.
  resolved: false
  # Repeat the notification at this interval while the problem lasts. Alertmanager needs 1m.
  repeat: ""

# OpenTelemetry tracing. Set otlp_endpoint or OTEL_EXPORTER_OTLP_ENDPOINT to the host:port or URL of
# a collector for OTLP over gRPC. sample_ratio is the fraction of calls for which this node starts
# a trace. Calls that already belong to a trace follow the caller's sampling decision.
tracing:
  otlp_endpoint: "{{.Tracing.OTLPEndpoint}}"
  sample_ratio: {{.Tracing.SampleRatio}}
  # Disables TLS for the connection to the collector.
  insecure: {{.Tracing.Insecure}}

# Settings for seatkeeper commands on this host. They apply when --config or SEATKEEPER_CONFIG
# names this file.
client:
  addr: {{.Client.Addr}}
  # Also use the members that a node on this host has saved in this data directory.
  # members_from: /var/lib/seatkeeper
  # The default is the tenant of the access token, or else {{.Client.Tenant}}.
  # tenant: lab

# Settings for "seatkeeper agent", which also uses the client section. See docs/integrate/agent.md.
agent:
  # socket: /run/seatkeeper-agent/agent.sock
  # Use 0600 for the agent's user only, 0660 to add socket_group, or 0666 for all local users.
  # The agent identifies callers by their user ID.
  socket_mode: "{{.Agent.SocketMode}}"
  # socket_group: licensed
  # A loopback port for systems without Unix sockets. Callers must present the token in token_file.
  # listen: 127.0.0.1:7805
  # token_file: /var/lib/seatkeeper-agent/token
  # state_dir: /var/lib/seatkeeper-agent
  # The host name reported in all checkouts. The default is this machine's host name.
  # host: ws1
  # What happens to seats when the agent stops. "return" releases them. "keep" holds them for the
  # agent's next run, until their TTL and grace period expire.
  on_exit: {{.Agent.OnExit}}
  # How long a seat that is held by TTL lasts without a renewal, unless the caller sets ttl_ms.
  default_ttl: {{.Agent.DefaultTTL}}
  # How long a program has to reconnect after an agent restart has closed its connection.
  rejoin: {{.Agent.Rejoin}}
  # Users who may check out seats for other users, such as job schedulers. Root and the agent's
  # own user are always trusted.
  # trusted_users: [slurm]
  sessions: {{.Agent.Sessions}}
  sessions_per_user: {{.Agent.SessionsPerUser}}
  connections: {{.Agent.Connections}}
  connections_per_user: {{.Agent.ConnectionsPerUser}}
  # Limits on concurrent calls. Calls that wait for a seat or a state change count toward waiting
  # instead of in_flight.
  in_flight: {{.Agent.InFlight}}
  in_flight_per_user: {{.Agent.InFlightPerUser}}
  waiting: {{.Agent.Waiting}}
  waiting_per_user: {{.Agent.WaitingPerUser}}

# Settings for "seatkeeper mirror", which mirrors one third-party license server and also uses the
# client section. See docs/flexnet/mirror.md.
mirror:
  # name: old
  # command: [/opt/flexnet/lmutil, lmstat, -a, -i, -c, 27000@old.example.com]
  # The format of the command's output (lmstat, rlmstat or list).
  format: {{.Mirror.Format}}
  # The features to mirror. The default is all of them.
  # features: [solver]
  # If true, an installed license never describes the seats of a listed feature.
  ignore_licenses: {{.Mirror.IgnoreLicenses}}
  # prefix: old.
  # FlexNet debug logs to follow. They add the server's denials and its past usage.
  # debug_logs: [/var/log/flexnet/debug.log]
  # The checkouts in those logs that share a seat, and the code page of the names in them.
  # debug_log_sharing: [acme=user+host]
  # debug_log_encoding: cp1251
  every: {{.Mirror.Every}}
  # If the last report is older than this, no new seats are granted.
  stale: {{.Mirror.Stale}}
  # Matches a job to its checkout on the third-party server by user only, ignoring the host.
  any_host: {{.Mirror.AnyHost}}
  # The seats of each pool to leave free for users who go directly to the third-party server. The
  # larger of the two settings applies. Without these keys, no seat is left free.
  headroom_seats: 1
  headroom_percent: {{.Mirror.Headroom}}
`

func ConfigTemplate() (string, error) {
	c := config.Default()
	var key [config.GossipKeyBytes]byte
	rand.Read(key[:])
	c.Gossip.Key = base64.StdEncoding.EncodeToString(key[:])
	var b strings.Builder
	err := template.Must(template.New("config").Parse(configText)).Execute(&b, c)
	return b.String(), err
}
