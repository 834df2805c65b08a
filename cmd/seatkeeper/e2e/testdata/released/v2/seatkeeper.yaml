# Seatkeeper node. Check it with: seatkeeper config validate FILE
# A value can also come from a variable: SEATKEEPER_ and the key in capitals
# (SEATKEEPER_NAME, SEATKEEPER_DATA_DIR, SEATKEEPER_RAFT_ADVERTISE …), a secret also from
# the file that such a variable with _FILE at its end names (SEATKEEPER_GOSSIP_KEY_FILE).

# This node's name: a DNS label, different on every node. It stays once the node is a member.
name: vm

# Nodes with different cluster names never join each other.
cluster_name: seatkeeper

# This node's log, state and identity. Never copy it to another node; a node with an
# empty directory joins as a new one.
data_dir: /var/lib/seatkeeper

# How a new directory keeps its log, for good: bolt, or wal, which is faster (one sync an
# append instead of two) and whose library calls itself experimental.
# log_store: bolt

# Where clients connect: JSON and gRPC. advertise is what redirects name; it is bind
# unless given.
api:
  bind: 127.0.0.1:7800
  # advertise: node-1.example.com:7800

# Where the other nodes connect.
raft:
  bind: 127.0.0.1:7801
  # advertise: node-1.example.com:7801
  # How long nodes wait for each other before they elect another leader, the same on all of
  # them. Raise it when a message and its answer take longer than half of it, or when nodes
  # stand still for moments; a failover takes two to four times as long.
  timeout: 200ms

# How nodes find each other, TCP and UDP. The key is the same on all nodes.
gossip:
  bind: 127.0.0.1:7802
  # advertise: node-1.example.com:7802
  key: tD+3V98XpnLBB/87oCgCbpLo/2vMcNkiY/Mlt57DocQ=
  # To replace the key without a stop: keys: [old, new] on all nodes and SIGHUP, then
  # keys: [new, old] and SIGHUP, then key: new. The first one encrypts.
  # keys: [old, new]

# How many nodes must see each other before the first one starts the cluster: 3 for
# three nodes, the same on all of them. 0 only ever joins an existing cluster.
bootstrap_expect: 1

# Gossip addresses of other nodes; one that answers is enough.
# join: [node-2.example.com:7802, node-3.example.com:7802]

# Public keys of the vendors whose licence files are accepted (seatkeeper license
# keygen prints one). Reloaded on SIGHUP.
# trusted_keys:
#   - acme+1b2c3d4e+AbCd…

# level: trace, debug, info, warn, error (reloaded on SIGHUP); format: text, json.
log:
  level: info
  format: text

# A file for all that this node applies, one JSON object a line, to be read with
# seatkeeper debug log. It grows without end and nobody waits for it.
# audit:
#   file: /var/log/seatkeeper/applied.jsonl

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
  client_certs: none
  # Holds a client to the user that its certificate names (CN).
  bind_user: false
  # A DNS name that the certificate of every node carries, and no client's.
  peer_name: node.seatkeeper

# Access tokens (seatkeeper acl bootstrap, token create). A cluster is open until the
# first one is made; with required: true it serves nobody before that.
acl:
  required: false

# A server that other hosts can reach needs TLS, and tokens or client certificates. It
# starts without them only with true.
insecure: false

# What clients may ask of this node at once; heartbeats and returns have as much room again of
# their own. All that begins with in_flight is reloaded on SIGHUP.
limits:
  # So many requests of a tenant are served, at once or in turn. Of more some wait as well, and the
  # rest is answered 429 with Retry-After.
  in_flight_per_tenant: 60
  # Tenants with a number of their own.
  # in_flight_of: {acme: 200}
  # How many of them are worked on at once while another tenant is active too.
  in_flight_shared: 16
  # The same for checkouts and reads while one of the active tenants asks for little. Where the
  # processors are busy these places rest between requests, unless there are as many as above.
  in_flight_beside_quiet: 4
  # All tenants together that have neither a licence nor a token: names that somebody invented.
  in_flight_strangers: 8
  # One client, once its tenant has all it may have.
  in_flight_per_client: 30
  in_flight_per_connection: 1024
  # All tenants together.
  in_flight: 4096
  connections: 10000
  # Checkouts that wait for a seat (wait_ms).
  waiting: 1000
  pipelines: 2048

# A restart replays the log since the last snapshot of the state. The next one is written after
# so many entries, or so many bytes of them (of a large state as many as the last snapshot has).
snapshots:
  entries: 32768
  bytes: 8388608

# The disk of data_dir counts as nearly full while less than both is free. Such a node leaves the
# lead to one with space; only where none has any, new checkouts are refused. Reloaded on SIGHUP.
disk:
  low_percent: 10
  low_mib: 4096

# The leader writes a backup into dir by itself and keeps the newest ones; empty: none.
# Best on another disk, and copied elsewhere. seatkeeper snapshot restore takes them.
backups:
  dir: ""
  every: 1h
  keep: 48

# Spans of calls for a collector that speaks OTLP over gRPC (host:port or a URL); empty:
# none, unless OTEL_EXPORTER_OTLP_ENDPOINT names one. sample_ratio is the part of the calls
# that begin a trace here; callers that bring one decide for themselves.
tracing:
  otlp_endpoint: ""
  sample_ratio: 0.01
  # Without TLS to the collector.
  insecure: false

# What seatkeeper's commands on this host use, when --config or SEATKEEPER_CONFIG
# names this file.
client:
  addr: 127.0.0.1:7800
  tenant: default

# What seatkeeper agent on this host uses beside client (docs/agent.md).
agent:
  # socket: /run/seatkeeper-agent/agent.sock
  # 0600 (own user), 0660 (with socket_group) or 0666: callers are known by their user id.
  socket_mode: "0600"
  # socket_group: licensed
  # A loopback port for systems without unix sockets; callers show the token in token_file.
  # listen: 127.0.0.1:7805
  # token_file: /var/lib/seatkeeper-agent/token
  # state_dir: /var/lib/seatkeeper-agent
  # The host name of all principals; this machine's unless given.
  # host: ws1
  # keep: seats stay for the agent's next run (as long as lifespan and grace allow); return.
  on_exit: keep
  # A seat by the clock lives so long without a renewal, if its caller does not say.
  default_ttl: 1m0s
  # How long a program whose connection ended with the agent may take to open another.
  rejoin: 1m0s
  # Users who may name other users (job schedulers); root and the agent's own user may.
  # trusted_users: [slurm]
  sessions: 4096
  sessions_per_user: 1024
  connections: 4608
  connections_per_user: 1152
  # Calls being answered; those that wait for a seat or a change count as waiting.
  in_flight: 256
  in_flight_per_user: 64
  waiting: 1024
  waiting_per_user: 256
