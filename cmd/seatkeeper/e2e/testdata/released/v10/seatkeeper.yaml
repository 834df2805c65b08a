# Configuration of a Seatkeeper node. Check it with: seatkeeper config validate FILE
#
# An environment variable can override each value. Its name is SEATKEEPER_ followed by the key in
# upper case, such as SEATKEEPER_NAME, SEATKEEPER_DATA_DIR or SEATKEEPER_RAFT_ADVERTISE. To read a
# secret from a file, add _FILE to the variable's name, as in SEATKEEPER_GOSSIP_KEY_FILE.
#
# docs/reference/configuration.md shows which keys a node reloads on SIGHUP.

# The name of this node. It must be a DNS label that is unique in the cluster, and it cannot change
# once the node is a member.
name: vm

# The name of the cluster. Nodes with different cluster names never join each other.
cluster_name: seatkeeper

# The directory that stores this node's Raft log, state and identity. Never copy it to another node.
# A node with an empty directory joins as a new member.
data_dir: /var/lib/seatkeeper

# In api, raft and gossip, advertise defaults to bind.
api:
  # The listen address for the HTTP and gRPC API and the dashboard.
  bind: 127.0.0.1:7800
  # The address to which clients are redirected when this node is the leader. The host name can have
  # up to 255 bytes.
  # advertise: node-1.example.com:7800

# The IP addresses or networks of the load balancers that are trusted to report a client's address.
# They can report it with `X-Forwarded-For` or the PROXY protocol. Policy rules, `access.networks`
# and the audit log then use the reported address. See docs/deploy/load-balancers.md.
# trusted_proxies: [10.0.0.5, 10.0.1.0/28]

raft:
  # The listen address for Raft replication between nodes.
  bind: 127.0.0.1:7801
  # The Raft address that other nodes connect to.
  # advertise: node-1.example.com:7801
  # How long the nodes wait for the leader before they elect a new one, from `100ms` to `2s`. Use
  # the same value on all nodes. The value should be at least three times the round-trip time
  # between the nodes. If the leader's process has exited, the nodes elect a new leader without
  # waiting this long. See docs/deploy/high-availability.md#distant-or-slow-nodes.
  # timeout: 1s
  # Marks the node as a tie-breaker, which votes but hands leadership to another node if it is
  # elected. Set this on a node at a small site or behind a slow link. See
  # docs/deploy/high-availability.md#tie-breakers.
  tie_breaker: false

gossip:
  # The TCP and UDP listen address for gossip, by which nodes discover each other.
  bind: 127.0.0.1:7802
  # The gossip address that other nodes connect to.
  # advertise: node-1.example.com:7802
  # The key that encrypts gossip. It must be the same on all nodes. Generate it with `openssl rand
  # -base64 32`. It is required if gossip traffic leaves the host. To rotate it, run `seatkeeper
  # operator gossip rotate-key`.
  key: 9vxtGbGbmRjyxk7+MEcOJ2nKeRvrwmVdXWS1NElqS08=
  # A list of up to three keys, which replaces `gossip.key` while you rotate the gossip key. The
  # node encrypts with the first key and can decrypt with any of them. See
  # docs/deploy/tls.md#rotate-the-gossip-key-by-configuration.
  # keys: [old, new]

# The number of new nodes that must discover each other before they bootstrap the cluster. The
# maximum is 7. Use the same value on all of these nodes. This key also sets the number of voters.
# If members have different values, the highest one sets that number. With `0`, the node can only
# join an existing cluster. See docs/deploy/high-availability.md#number-of-nodes.
bootstrap_expect: 1

# The number of voters that the cluster should have, up to 7. Unlike `bootstrap_expect`, this key
# never lets the node bootstrap a cluster. The number of voters is the highest value of `voters` or
# `bootstrap_expect` on any member. `seatkeeper init` and `seatkeeper join` set this key.
# voters: 3

# The gossip addresses of other nodes. At least one of them must be reachable until this node has
# joined. After joining, the node also looks for the members at their last known addresses. Omit
# this key if `bootstrap_expect` is 1. The key is optional if `bootstrap_expect` is 0 and `voters`
# is set. In all other cases, it is required.
# join: [node-2.example.com:7802, node-3.example.com:7802]

# The public keys of the vendors whose licenses the cluster accepts, in addition to the keys that
# `license trust` stores in the cluster. See docs/administer/licenses.md#trust-a-vendor.
# trusted_keys: [acme+1b2c3d4e+AbCd…]

log:
  # The log level, which is one of `trace`, `debug`, `info`, `warn` and `error`.
  level: info
  # The log format, either `text` or `json`. The node logs to standard error.
  format: text

# audit:
#   # The path of the audit log. The node reopens this file on SIGHUP, so that you can rotate it.
#   # See docs/operate/audit.md.
#   file: /var/log/seatkeeper/applied.jsonl

history:
  # How many days the individual records of the usage history are kept. The range is 1 to 36600. See
  # docs/reports/history.md.
  record_days: 400
  # How many days the daily summaries of the usage history are kept. The value must be at least
  # `history.record_days`.
  summary_days: 3660
  # How many days the usage history keeps the names of users and hosts, up to 36600. `0` sets no
  # limit. Individual records are also deleted after this time, even if `history.record_days` is
  # higher. Use the same value on all nodes. Deleted data cannot be recovered. See
  # docs/reference/personal-data.md.
  name_days: 0
  # The maximum disk space, in MiB, for the usage records and the daily summaries. The range is 1 to
  # 1048576. A reload applies a higher value. A lower value can delete records, and needs a restart.
  usage_mib: 4096
  # The maximum disk space, in MiB, for the history of denials and waits. A reload applies only a
  # higher value.
  denials_mib: 1024

# Set this key to `flexnet` to write an additional log in the format of FlexNet's debug log. See
# docs/reference/flexnet.md.
# debug_log: flexnet

# The path of the FlexNet-style debug log. The default is `debug.log` in `data_dir`. Rotate it with
# logrotate's `copytruncate` option.
# debug_log_file: /var/log/seatkeeper/debug.log

# TLS for clients and between nodes. Create the files with `seatkeeper tls ca create` and
# `seatkeeper tls cert create`.
tls:
  # The path of the certificate that this node presents to clients and to other nodes.
  # cert: /etc/seatkeeper/node-1.pem
  # The path of the private key for `tls.cert`.
  # key: /etc/seatkeeper/node-1-key.pem
  # The path of the CA certificate that signed the certificates of all nodes and clients.
  # ca: /etc/seatkeeper/ca.pem
  # The path of the CA's private key. If you set this path, the node issues and renews its own
  # certificate. See docs/deploy/tls.md#automatic-certificates.
  # ca_key: /etc/seatkeeper/ca-key.pem
  # Up to 100 additional DNS names and IP addresses to include in the certificate that the node
  # issues for itself.
  # hosts: [licenses.example.com]
  # The lifetime of the certificate that the node issues for itself, from `10s` to `365d`. The
  # default is 90 days.
  # cert_lifetime: 90d
  # The path of a separate certificate for the API, from any CA. See
  # docs/deploy/tls.md#use-a-separate-certificate-for-the-api.
  # api_cert: /etc/seatkeeper/api.pem
  # The path of the private key for `tls.api_cert`.
  # api_key: /etc/seatkeeper/api-key.pem
  # Whether clients must present a certificate. The values are `none`, `optional` and `required`.
  client_certs: none
  # If `true`, a client can act only as the user in its certificate's common name (CN).
  bind_user: false
  # A DNS name by which nodes recognize each other. Every node's certificate must contain it, and
  # client certificates must not contain it.
  peer_name: node.seatkeeper
  # The oldest version of TLS that clients may use. The values are `1.2` and `1.3`. Nodes always use
  # 1.3 with each other. See docs/deploy/tls.md#tls-versions.
  min_version: "1.2"

# Create the first access token with `seatkeeper acl bootstrap`, and further ones with `seatkeeper
# token create`.
acl:
  # If `true`, a node with `insecure: true` requires an access token even before the first one is
  # created. Other nodes always do. `tls.client_certs: required` needs this key, to confirm that
  # clients have an access token or are listed in `access.networks`.
  required: false

# What clients and managers may do, and how they connect. Use the same settings on all nodes.
access:
  # The networks whose callers can use a tenant's seats without an access token. Write each entry as
  # `NETWORK=TENANT`. See docs/deploy/authentication.md#admit-networks-without-access-tokens.
  # networks: [10.20.0.0/16=default, 10.30.0.0/16=lab]
  # If `true`, clients can see who holds and waits for seats. See
  # docs/deploy/authentication.md#what-clients-can-see.
  show_holders: false
  # Once a tenant has this many access tokens, a caller with the `manager` role cannot create more
  # for it. The access tokens that SSO sign-ins create do not count toward the limit.
  tokens_per_tenant: 1000
  # If `true`, callers whose access token is scoped to a tenant do not see alarms about nodes. See
  # docs/integrate/hosting.md.
  hide_node_alarms: false
  # Up to 16 addresses, such as that of a load balancer, to put into new connection strings instead
  # of the nodes' own addresses.
  # public_addresses: [licenses.example.com:443]
  # If `true`, new connection strings contain no CA fingerprints. Clients then use their operating
  # system's CAs to verify the certificate that is served at `access.public_addresses`.
  system_ca: false

# Single sign-on (SSO) to the dashboard with OpenID Connect.
# oidc:
#   # The identity provider's issuer URL, exactly as the provider publishes it.
#   issuer: https://id.example.com
#   # The client id under which this cluster is registered at the provider.
#   client_id: seatkeeper
#   # The client secret that the provider issued. Leave it empty for a public client.
#   client_secret: ""
#   # A PEM file with the CA certificate of the provider. By default, the node uses the system's CA
#   # certificates.
#   ca: ""
#   # The scopes to request in addition to `openid`. Some providers also need `groups`.
#   scopes: [profile, email]
#   # How long a sign-in remains valid, from `1m` to `30d`.
#   valid_for: 12h
#   # The claim that contains the person's name. If that claim is missing, the node uses `email`,
#   # and then `sub`. This fallback does not apply to people with the `client` role, who must have
#   # the claim.
#   name_claim: preferred_username
#   # The claim that determines the person's role. Use dots for a nested claim, as in
#   # `realm_access.roles`.
#   roles_claim: groups
#   # The values of the roles claim that grant the `admin` role.
#   admins: [license-admins]
#   # The values of the roles claim that grant the `operator` role.
#   operators: []
#   # The values of the roles claim that grant the `manager` role.
#   managers: []
#   # The values of the roles claim that grant the `viewer` role, which can see each person's
#   # license usage.
#   viewers: []
#   # The values of the roles claim that grant the `vendor` role.
#   vendors: []
#   # The values of the roles claim that grant the `client` role. A person with this role can use
#   # seats only under their own name and in their own tenant. See
#   # docs/deploy/sso.md#let-engineers-sign-in.
#   clients: [staff]
#   # The claim that scopes a person to a tenant. If you set this key, the claim must contain
#   # exactly one tenant name.
#   tenant_claim: ""
#   # The values of the roles claim that give access to all tenants. People with one of these values
#   # need no tenant claim.
#   all_tenants: []
#   # The claim that binds a person with the `vendor` role to one vendor. `oidc.vendors` needs
#   # this key, and the claim must contain exactly one vendor name.
#   vendor_claim: ""
#   # The Google Workspace domains whose accounts may sign in. The node reads an account's domain
#   # from the claim `hd`. If the list is empty, accounts of any domain may sign in.
#   hosted_domains: []
#   # The domains that are removed from the name of a person with the `client` role, so that
#   # `ann@example.com` becomes `ann`.
#   login_domains: []

# If `true`, the node can run without TLS, and allows all requests until the first access token is
# created. Everyone who can reach the node, on its own host too, can then take the cluster over.
insecure: false

limits:
  # The maximum number of checkout and read requests that one tenant can have in flight. Heartbeats
  # and check-ins have a separate limit that is 64 times as large. Further requests wait in a queue.
  # If a queue is full, the node refuses requests as `overloaded`.
  in_flight_per_tenant: 60
  # Overrides `limits.in_flight_per_tenant` for individual tenants, as in `{acme: 200}`.
  # in_flight_of: {acme: 200}
  # The number of requests that the node processes at once for each tenant. This limit applies only
  # while several tenants are active. Further requests wait for their turn.
  in_flight_shared: 16
  # The number of checkout and read requests that the node processes at once for each tenant that
  # has more than 8 of them in flight (a busy tenant). This limit applies only while another active
  # tenant has 8 or fewer in flight (a quiet tenant). The busy tenant's further requests wait for
  # their turn. If the CPUs are busy, the node also throttles the busy tenant by pausing between its
  # requests. To turn throttling off, set this key to the value of `limits.in_flight_shared`.
  in_flight_beside_quiet: 4
  # The maximum number of in-flight requests for all unknown tenants together. An unknown tenant has
  # neither a license nor an access token. Further requests wait in one shared queue, and are
  # refused if that queue is full.
  in_flight_strangers: 8
  # The maximum number of in-flight requests for one client. It applies only while the client's
  # tenant is at its per-tenant limit. The node refuses further requests as `overloaded`.
  in_flight_per_client: 30
  # The maximum number of in-flight requests on one connection. The node refuses further requests as
  # `overloaded`, except for heartbeats and check-ins.
  in_flight_per_connection: 1024
  # The maximum number of in-flight requests for all tenants together. The node refuses further
  # requests as `overloaded`. A quarter of this limit is reserved for heartbeats and check-ins.
  in_flight: 4096
  # The maximum number of open API connections. This limit bounds the node's memory use. The node
  # can serve more clients than it has connections. When connections run short, it disconnects each
  # new client after responding, and that client reconnects for its next request. With `0`, the node
  # derives the limit from its memory and its limit on open files. See
  # docs/reference/limits.md#connections.
  connections: 0
  # The maximum number of requests that the node holds open while they wait for seats. Queued
  # checkouts from SDKs and commands first use a separate limit, which grows with
  # `limits.connections`. The node refuses further waiting requests as `overloaded`, but a refused
  # program keeps its position in the queue for seats. One tenant can use at most three quarters of
  # `limits.waiting`. See docs/reference/limits.md#waiting-requests.
  waiting: 1000
  # The maximum number of pipelines. A pipeline is a gRPC stream on which a busy client sends many
  # requests. At the limit, a client without a pipeline sends each request as a separate call. `0`
  # allows one pipeline for every 11 MiB of the node's memory, but at least 64 and at most 2,048.
  pipelines: 0

snapshots:
  # The number of Raft log entries after which the node writes a snapshot. On a restart, the node
  # replays the entries since its last snapshot.
  entries: 32768
  # The amount of Raft log data, in bytes, after which the node writes a snapshot. If the last
  # snapshot was larger than this value, the node uses that snapshot's size as the threshold
  # instead.
  bytes: 8388608

disk:
  # The disk that holds `data_dir` counts as nearly full when its free space is below both this
  # percentage and `disk.low_mib`. A leader with a nearly full disk transfers leadership to a node
  # that has space. If no node has space, new checkouts are denied.
  low_percent: 10
  # The disk that holds `data_dir` counts as nearly full when its free space is below both this many
  # MiB and `disk.low_percent`.
  low_mib: 4096

# Copy the backups off the machine. Restore one with `seatkeeper snapshot restore`.
backups:
  # The directory in which the leader writes automatic backups, preferably on another disk. If this
  # key is empty, the directory is `backups` in the data directory. `off` turns automatic backups
  # off. See docs/operate/backups.md#automatic-backups.
  dir: ""
  # The interval between automatic backups, from `1m` to `7d`.
  every: 1h
  # The number of automatic backups to keep, up to 1000. With `0`, the leader instead keeps hourly
  # backups for two days, daily ones for five weeks and weekly ones for eight weeks.
  keep: 0
  # The maximum disk space, in MiB, for the automatic backups, including their copy of the usage
  # history. `0` means no limit, which is the default if you set `backups.dir`.
  max_mib: 2048

# Notifications about alarms, lost nodes, full pools and expiring licenses. Use the same settings on
# all nodes, and test them with `seatkeeper config test-notify`.
notify:
  # The webhook URL to which notifications are posted. It is treated as a secret.
  url: ""
  # A command to run for each notification, as an alternative to `notify.url`. It receives the
  # notification on standard input. On Windows, write the command as a list that contains the
  # program and its arguments.
  command: []
  # Additional HTTP headers for the webhook, as a map. If you set them in an environment variable or
  # in a separate secret file, write one `Name: value` per line. The headers are treated as a
  # secret. See docs/operate/notifications.md#headers.
  headers: {}
  # The path of a template for the body of each notification. See
  # docs/reference/notifications.md#templates.
  template: ""
  # Whether to send a notification when a problem is resolved.
  resolved: false
  # The interval at which a notification is repeated while its problem lasts, from `30s` to `7d`. By
  # default, it is not repeated. Alertmanager needs `1m`.
  repeat: ""
  # The lowest severity that is sent: `critical`, `warning` or `info`. If this key is empty, all
  # alarms are sent. `config init` sets it to `warning`.
  min_severity: warning
  # Whether to send the alarms that are about a tenant, such as an expiring license. Set it to `false`
  # if the tenants are your customers. See docs/integrate/hosting.md.
  tenant_alarms: true

tracing:
  # The OpenTelemetry collector that receives traces, as `host:port` or a URL. The node also reads
  # the standard `OTEL_…` variables, but the `tracing` keys take precedence. See
  # docs/reference/metrics.md#traces.
  otlp_endpoint: ""
  # The fraction of requests for which the node starts a trace, from 0 to 1. Requests that already
  # belong to a trace follow the caller's sampling decision.
  sample_ratio: 0.01
  # If `true`, the node connects to the collector without TLS.
  insecure: false

# Settings for seatkeeper commands on this host. They apply when --config or SEATKEEPER_CONFIG names
# this file.
client:
  # A connection string, or the API addresses of the nodes, separated by commas. Put `https://` before
  # each address, or `http://` if the cluster does not use TLS. See docs/use/workstations.md.
  addr: 127.0.0.1:7800
  # The data directory of a node on this host. The node saves the addresses of the cluster's members
  # there, and commands add them to `client.addr`. This key is ignored if a flag or environment
  # variable overrides `client.addr`, or if the directory is missing or unreadable.
  # members_from: /var/lib/seatkeeper
  # The access token to send with each request.
  # token: ""
  # The tenant to act for. If this key is not set and the access token is scoped to a tenant, that
  # tenant is used.
  # tenant: lab
  # The path of the CA certificate that signed the nodes' certificates.
  # cacert: /etc/seatkeeper/ca.pem
  # The path of this client's certificate.
  # client_cert: /etc/seatkeeper/client.pem
  # The path of this client's private key.
  # client_key: /etc/seatkeeper/client-key.pem
  # The URL of an HTTP proxy to connect through. If this key is not set, the client can fall back to
  # the proxy in `HTTPS_PROXY`. To connect without any proxy, set this key to `none`. See
  # docs/use/proxies.md.
  # proxy: http://proxy.example.com:3128
  # The output format of commands, which is `table`, `json` or `yaml`.
  # format: table

# Settings for `seatkeeper agent`, which also uses the client section. See docs/integrate/agent.md.
agent:
  # The path of the Unix socket that the agent listens on. Set it to `none` to disable the socket.
  # socket: /run/seatkeeper-agent/agent.sock
  # The socket's permissions. `0600` admits only the agent's own user, `0660` also admits
  # `agent.socket_group`, and `0666` admits everyone.
  socket_mode: "0600"
  # The group that owns the socket.
  # socket_group: licensed
  # A loopback TCP address to listen on, for systems that have no Unix sockets.
  # listen: 127.0.0.1:7805
  # The path of a file that contains a secret. Callers must present this secret when they connect to
  # `agent.listen`.
  # token_file: /var/lib/seatkeeper-agent/token
  # The directory in which the agent saves its sessions, so that they survive a restart.
  # state_dir: /var/lib/seatkeeper-agent
  # The host name that the agent reports for all its leases. The default is this machine's host
  # name.
  # host: ws1
  # What happens to the seats when the agent stops. `keep` holds them for the agent's next run, and
  # `return` checks them in. If the agent does not restart, the cluster releases kept seats when
  # their TTL and grace period expire.
  on_exit: keep
  # How long the agent holds a seat if the caller that requested it does not renew it. A caller can
  # override this default with its own TTL.
  default_ttl: 1m0s
  # How long the agent waits for a program to reconnect after an agent restart. A program that
  # reconnects within this time keeps its seat.
  rejoin: 1m0s
  # The users who may request seats on behalf of other users, such as the account of a job
  # scheduler. Root and the agent's own user are always trusted.
  # trusted_users: [slurm]
  # The maximum number of sessions for all users together.
  sessions: 4096
  # The maximum number of sessions for one user.
  sessions_per_user: 1024
  # The maximum number of open connections for all users together.
  connections: 4608
  # The maximum number of open connections for one user.
  connections_per_user: 1152
  # The maximum number of requests that the agent processes at once.
  in_flight: 256
  # The maximum number of one user's requests that the agent processes at once.
  in_flight_per_user: 64
  # The maximum number of requests that can wait for a seat or for a change in a session's state.
  # They do not count toward `agent.in_flight`.
  waiting: 1024
  # The maximum number of waiting requests for one user.
  waiting_per_user: 256

# Settings for `seatkeeper mirror`, which mirrors one third-party license server and also uses the
# client section. See docs/flexnet/mirror.md.
mirror:
  # A name that identifies the third-party license server.
  # name: old
  # The program that prints the third-party server's status, with its arguments. It runs without a
  # shell, and times out after half of the duration in `mirror.stale`.
  # command: [/opt/flexnet/lmutil, lmstat, -a, -i, -c, 27000@old.example.com]
  # The format of the command's output, which is `lmstat`, `rlmstat` or `list`.
  format: lmstat
  # If set, only the features in this list are mirrored. If a listed feature also has a license
  # installed in Seatkeeper, the cluster assumes that the license and the third-party server provide
  # the same seats. Checkouts on the third-party server then count against the installed license.
  # See docs/flexnet/mirror.md#features-with-an-installed-license.
  # features: [solver]
  # If `true`, the cluster never counts the third-party server's checkouts against an installed
  # license, even for a feature in `mirror.features`.
  ignore_licenses: false
  # A prefix that is added to the names of the mirrored features in Seatkeeper.
  # prefix: old.
  # Up to 12 FlexNet debug logs to follow. The mirror imports the third-party server's denials and
  # past usage from these logs into the usage history. If the output of `mirror.command` lists
  # several servers, write each log as `PORT@HOST=PATH`. See docs/flexnet/debug-logs.md.
  # debug_logs: [/var/log/flexnet/debug.log]
  # The rules that say which checkouts in `mirror.debug_logs` share a seat, such as
  # `[acme=user+host]`. See docs/flexnet/debug-logs.md#shared-seats.
  # debug_log_sharing: [acme=user+host]
  # The code page, such as `cp1251`, for names that are not in UTF-8, both in the status reports
  # and in `mirror.debug_logs`. See docs/flexnet/debug-logs.md#names-in-other-code-pages.
  # debug_log_encoding: cp1251
  # How often the mirror polls the third-party server.
  every: 30s
  # If the last successful poll is older than this, the cluster stops granting the mirrored seats.
  stale: 3m
  # If `true`, the mirror matches checkouts on the third-party server to Seatkeeper leases by user
  # name alone, and ignores the host.
  any_host: false
  # The number of seats in each pool to leave free for users who check out directly from the
  # third-party server. `seatkeeper config init` sets it to 1. See docs/flexnet/mirror.md#headroom.
  headroom_seats: 1
  # The percentage of each mirrored pool's seats that Seatkeeper leaves free for users who check out
  # directly from the third-party server. The result is rounded up to whole seats. If
  # `mirror.headroom_seats` is also set, the larger number of seats applies.
  headroom_percent: 0
