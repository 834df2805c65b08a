package cluster

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

// Default settings and limits of a node.
const (
	// DefaultRaftTimeout is Raft's heartbeat and election timeout. It outlasts a short pause, and the slow sync that
	// delays a follower's response to a heartbeat. A leader whose process has exited is replaced sooner (see elections).
	DefaultRaftTimeout = time.Second
	// DefaultCommitTimeout is how long an idle leader waits before it sends the commit index to followers. The
	// transport does not send the commit index again if the index has not changed.
	DefaultCommitTimeout = 50 * time.Millisecond
	// DefaultSnapshotThreshold is the number of log entries that triggers a snapshot. A restart replays this many
	// entries in about a second if each entry holds one command.
	DefaultSnapshotThreshold = 32768
	// DefaultSnapshotBytes is the log size that triggers a snapshot. At this size, a restarted node replays at most
	// about 80,000 commands. With a much longer replay, a restarted node could be elected long before it can serve.
	DefaultSnapshotBytes = 8 << 20
	// minSnapshotBytes prevents a setting so low that the node writes snapshots constantly.
	minSnapshotBytes = 64 << 10
	// DefaultSnapshotInterval is how often Raft checks the snapshot threshold. At full load, a few thousand log entries
	// are written between two checks.
	DefaultSnapshotInterval = 10 * time.Second
	// DefaultTrailingLogs is how many entries are kept after a snapshot. The value must be greater than the number of
	// uncommitted entries that a leader can hold. Otherwise a follower whose log has diverged would need a snapshot
	// that Raft cannot install, and would never catch up.
	DefaultTrailingLogs = 10240
	// MaxEntriesInFlight is the maximum for Config.EntriesInFlight. The limit is a tenth of DefaultTrailingLogs.
	MaxEntriesInFlight = 1024
	// DefaultEntriesInFlight lets one entry be written to disk while the next is sent. A higher value would only
	// make batches smaller.
	DefaultEntriesInFlight = 2
	// DefaultMaxQueue is how many commands may wait to be proposed. A full queue fills 24 log entries, which leaves
	// room for checkouts beside all the heartbeats that the API admits. In a longer queue, clients would time out before
	// their commands were proposed.
	DefaultMaxQueue = 24 * fsm.MaxBatch
	// DefaultTick is how often the leader looks for expired leases, and how often it advances cluster time when the
	// cluster is idle.
	DefaultTick = time.Second
	// MaxStep is the maximum advance of cluster time between two commits. If a leader commits nothing for longer than
	// MaxStep, the extra time does not count toward lease expiration. MaxStep equals three DefaultTick intervals, so
	// that one slow commit does not make cluster time fall behind.
	MaxStep = 3 * time.Second
	// MaxBootstrapExpect allows the usual three to five nodes, plus two for a rolling replacement. In a larger
	// cluster, every write would wait for too many disks.
	MaxBootstrapExpect = 7
	// DefaultWatchdog is the least time that a leader waits for a commit before it assumes that its disk is hung and exits.
	// Losing the quorum does not trigger the watchdog, because the leader then steps down much earlier.
	DefaultWatchdog = 4 * time.Second
	// watchdogElections is the shortest allowed watchdog timeout, as a multiple of the election timeout. The minimum
	// keeps a leader from exiting only because its followers were slow.
	watchdogElections = 10
	// ReadTimeout limits how long Read and Backup wait for a quorum to confirm that this node is the leader.
	ReadTimeout = 5 * time.Second
	// enqueueTimeout limits the wait for Raft's main loop to accept an entry. A longer wait means that Raft is
	// stuck.
	enqueueTimeout = 2 * time.Second
	// maxNameLen keeps gossip metadata well below its limit of 512 bytes.
	maxNameLen = 63
	// maxAddressLen allows for the longest DNS name (255 bytes) and a port.
	maxAddressLen = 255 + len(":65535")
	// gossipKeyLen is the size of a gossip key in bytes, as required by AES-256.
	gossipKeyLen = 32
)

// Config holds the settings of one node. Every field below Fatal uses its default if it is left at zero.
type Config struct {
	// Name is the node's human-readable name. It may contain letters, digits, '.', '_' and '-'.
	Name string
	// ClusterName separates clusters that share a network. The default is "seatkeeper".
	ClusterName string
	// DataDir holds everything that must survive a restart. The directory is created if its parent exists.
	DataDir string
	// RaftAddr and GossipAddr are the host:port addresses to listen on. Port 0 picks a free port.
	RaftAddr, GossipAddr string
	// RaftAdvertise and GossipAdvertise are the host:port addresses that other nodes use to reach this node. They
	// default to the listen addresses.
	RaftAdvertise, GossipAdvertise string
	// APIAddress is the host:port that clients are redirected to while this node is the leader.
	APIAddress string
	// Join lists the gossip addresses of other members. One reachable address is enough to join the cluster.
	Join []string
	// BootstrapExpect is how many new nodes must discover each other before they bootstrap a cluster. If
	// BootstrapExpect is 0, the node only joins an existing cluster. The cluster's target number of voters is the
	// highest BootstrapExpect of any member.
	BootstrapExpect int
	// TieBreaker makes the node transfer leadership to another voter whenever it is elected.
	TieBreaker bool
	// Voters also sets the target number of voters, but never lets the node bootstrap a cluster. Such a node finds the
	// members at their last known gossip addresses, in addition to those in Join.
	Voters int
	// GossipKeys are 32-byte keys shared by all members. The first key encrypts outgoing gossip, and any of the keys
	// can decrypt incoming gossip. Keys are required unless gossip listens on loopback or Insecure is set.
	GossipKeys [][]byte
	// RaftTLS returns the client and server TLS settings for each new Raft connection. Both sides must authenticate. If
	// RaftTLS is nil, Raft uses plain TCP.
	RaftTLS func() (dial, accept *tls.Config)
	// Insecure allows unencrypted gossip on any address.
	Insecure bool
	// AuditLog is the path of the audit log file. The node appends one line of JSON for each applied log entry. If the
	// path is empty, no audit log is written.
	AuditLog string
	// History limits the age and the size of the usage history.
	History history.Retention
	// DebugLog is the path of a log in the format of FlexNet's debug log. If the path is empty, no debug log is
	// written.
	DebugLog string
	// BackupDir is the directory of the automatic backups, whose size the disk alarms give. It may be empty.
	BackupDir string
	// LowSpace sets how little free space makes the data directory's disk count as nearly full.
	LowSpace LowSpace
	// CAs returns the certificates of the cluster's CAs, whose fingerprints a backup records. It may be nil.
	CAs func() []*x509.Certificate
	// DiskSpace returns the free and total space of a directory's file system. The default is storage.DiskSpace.
	DiskSpace func(dir string) (free, total uint64, err error)
	// SyncProbe measures the fsync latency of a directory with a few small writes. The default is storage.SyncProbe.
	SyncProbe func(dir string) ([]time.Duration, error)
	// Version is this build's version. The version is written to the Raft log and reported to other nodes.
	Version string
	// Understands is the highest log version that this node supports. The default is the latest version of this build.
	// Tests set a lower value to imitate older nodes.
	Understands uint32
	// wall overrides the system's wall clock. Tests use it to simulate a wrong clock.
	wall func() time.Time
	// listenRaft and startGossip open the ports. Tests that run on virtual time override them.
	listenRaft  func(string, transport.RaftConfig) (*transport.Raft, error)
	startGossip func(transport.GossipConfig, Member) (*transport.Gossip, error)
	// Logger may be nil.
	Logger hclog.Logger
	// Tracer records spans for the commands of traced requests. If Tracer is nil, tracing is off.
	Tracer trace.Tracer
	// Metrics may be nil.
	Metrics prometheus.Registerer
	// Fatal is called at most once, in its own goroutine, when the node cannot continue. The function should log the
	// reason and exit the process. By default, Fatal panics.
	Fatal func(reason string)

	// HeartbeatTimeout is how long a follower waits to hear from the leader. ElectionTimeout is how long a
	// candidate waits for votes, and LeaderLeaseTimeout is how long a leader waits to hear from a quorum.
	// ElectionTimeout and LeaderLeaseTimeout default to HeartbeatTimeout.
	HeartbeatTimeout, ElectionTimeout, LeaderLeaseTimeout time.Duration
	CommitTimeout, SnapshotInterval                       time.Duration
	SnapshotThreshold, TrailingLogs                       uint64
	// SnapshotBytes is how much the log may grow before a snapshot is taken. See snapshotBySize.
	SnapshotBytes             int64
	EntriesInFlight, MaxQueue int
	Tick, Watchdog            time.Duration
}

var nodeName = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

// withDefaults returns the config with defaults in place of zero values.
func (c Config) withDefaults() Config {
	set := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	set(&c.HeartbeatTimeout, DefaultRaftTimeout)
	set(&c.ElectionTimeout, c.HeartbeatTimeout)
	set(&c.LeaderLeaseTimeout, c.HeartbeatTimeout)
	set(&c.CommitTimeout, DefaultCommitTimeout)
	set(&c.SnapshotInterval, DefaultSnapshotInterval)
	set(&c.Tick, DefaultTick)
	set(&c.Watchdog, max(DefaultWatchdog, watchdogElections*c.ElectionTimeout))
	if c.SnapshotThreshold == 0 {
		c.SnapshotThreshold = DefaultSnapshotThreshold
	}
	if c.SnapshotBytes == 0 {
		c.SnapshotBytes = DefaultSnapshotBytes
	}
	if c.TrailingLogs == 0 {
		c.TrailingLogs = DefaultTrailingLogs
	}
	if c.EntriesInFlight == 0 {
		c.EntriesInFlight = DefaultEntriesInFlight
	}
	if c.MaxQueue == 0 {
		c.MaxQueue = DefaultMaxQueue
	}
	if c.Understands == 0 {
		c.Understands = fsm.LatestVersion
	}
	if c.ClusterName == "" {
		c.ClusterName = "seatkeeper"
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.LowSpace.Percent == 0 {
		c.LowSpace.Percent = DefaultLowPercent
	}
	if c.LowSpace.MiB == 0 {
		c.LowSpace.MiB = DefaultLowMiB
	}
	if c.DiskSpace == nil {
		c.DiskSpace = storage.DiskSpace
	}
	if c.SyncProbe == nil {
		c.SyncProbe = storage.SyncProbe
	}
	if c.listenRaft == nil {
		c.listenRaft, c.startGossip = transport.ListenRaft, transport.StartGossip
	}
	if c.Fatal == nil {
		c.Fatal = func(reason string) { panic("seatkeeper: " + reason) }
	}
	return c
}

// Validate checks the settings that both New and Start need. Each error message is a single line.
func (c Config) Validate() error {
	c = c.withDefaults()
	switch {
	case len(c.Name) > maxNameLen || !nodeName().MatchString(c.Name):
		return fmt.Errorf("invalid node name %.80q: use 1 to %d letters, digits, '.', '_' or '-'", c.Name, maxNameLen)
	case len(c.ClusterName) > maxNameLen || !nodeName().MatchString(c.ClusterName):
		return fmt.Errorf("invalid cluster name %.80q: use 1 to %d letters, digits, '.', '_' or '-'", c.ClusterName, maxNameLen)
	case c.APIAddress == "":
		return errors.New("API address is missing: it is needed to redirect clients to this node")
	case len(c.APIAddress) > maxAddressLen:
		return fmt.Errorf("API address %.80q is longer than %d bytes", c.APIAddress, maxAddressLen)
	case c.BootstrapExpect < 0 || c.BootstrapExpect > MaxBootstrapExpect:
		return fmt.Errorf("invalid bootstrap_expect %d: must be 0 to %d (usually 3 or 5)", c.BootstrapExpect, MaxBootstrapExpect)
	case c.BootstrapExpect == 1 && len(c.Join) > 0:
		return errors.New("bootstrap_expect 1 creates a single-node cluster and cannot be combined with join: remove bootstrap_expect to join an existing cluster")
	case c.EntriesInFlight < 1 || c.EntriesInFlight > MaxEntriesInFlight:
		return fmt.Errorf("invalid number of entries in flight %d: must be 1 to %d", c.EntriesInFlight, MaxEntriesInFlight)
	case c.TrailingLogs <= uint64(c.EntriesInFlight) || c.TrailingLogs <= MaxEntriesInFlight:
		return fmt.Errorf("invalid number of trailing logs %d: must be more than %d, or a follower might never catch up", c.TrailingLogs, MaxEntriesInFlight)
	case c.LowSpace.Percent < 1 || c.LowSpace.Percent > 100 || c.LowSpace.MiB < MinLowMiB || c.LowSpace.MiB > MaxLowMiB:
		return fmt.Errorf("invalid low space thresholds %d%% and %d MiB: must be 1 to 100%% and %d to %d MiB",
			c.LowSpace.Percent, c.LowSpace.MiB, MinLowMiB, MaxLowMiB)
	case c.SnapshotBytes < minSnapshotBytes:
		return fmt.Errorf("invalid snapshot bytes %d: must be at least %d", c.SnapshotBytes, minSnapshotBytes)
	case c.MaxQueue < 1:
		return fmt.Errorf("invalid queue length %d: must be at least 1", c.MaxQueue)
	case c.Tick < 10*time.Millisecond || c.Tick > MaxStep/2:
		return fmt.Errorf("invalid tick %v: must be 10ms to %v (half the maximum step of cluster time)", c.Tick, MaxStep/2)
	case c.Watchdog < watchdogElections*c.ElectionTimeout:
		return fmt.Errorf("invalid watchdog %v: must be at least ten election timeouts (%v)", c.Watchdog, watchdogElections*c.ElectionTimeout)
	case c.ElectionTimeout < c.HeartbeatTimeout || c.LeaderLeaseTimeout > c.HeartbeatTimeout:
		return fmt.Errorf("invalid raft timeouts: must satisfy leader lease %v <= heartbeat %v <= election %v",
			c.LeaderLeaseTimeout, c.HeartbeatTimeout, c.ElectionTimeout)
	}
	return nil
}

// ValidateStart runs Validate and also checks the addresses, keys and data directory that Start needs. It has no
// side effects.
func (c Config) ValidateStart() error {
	c = c.withDefaults()
	if err := c.Validate(); err != nil {
		return err
	}
	if c.DataDir == "" {
		return errors.New("data directory is not set")
	}
	if err := storage.CheckPath(c.DataDir); err != nil {
		return err
	}
	for _, a := range []struct {
		what, addr string
		advertised bool
	}{
		{"raft address", c.RaftAddr, c.RaftAdvertise != ""},
		{"gossip address", c.GossipAddr, c.GossipAdvertise != ""},
	} {
		host, err := checkAddr(a.what, a.addr)
		if err != nil {
			return err
		}
		ip := net.ParseIP(host)
		allInterfaces := host == "" || ip != nil && ip.IsUnspecified()
		if allInterfaces && !a.advertised {
			return fmt.Errorf("%s %q listens on all interfaces: set advertise to the address that other nodes should use", a.what, a.addr)
		}
	}
	for what, addr := range map[string]string{"raft advertise address": c.RaftAdvertise, "gossip advertise address": c.GossipAdvertise} {
		if addr == "" {
			continue
		}
		if _, err := checkAddr(what, addr); err != nil {
			return err
		}
	}
	for _, key := range c.GossipKeys {
		if len(key) != gossipKeyLen {
			return fmt.Errorf("invalid gossip key length %d: must be %d bytes", len(key), gossipKeyLen)
		}
	}
	if host, _, _ := net.SplitHostPort(c.GossipAddr); len(c.GossipKeys) == 0 && !c.Insecure && !transport.IsLoopback(host) {
		return fmt.Errorf("gossip on %s has no key, so any host could join the cluster: set a gossip key", c.GossipAddr)
	}
	return transport.CheckFits(c.Name, cmp.Or(c.RaftAdvertise, c.RaftAddr), c.APIAddress, c.TieBreaker)
}

func checkAddr(what, addr string) (host string, err error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", fmt.Errorf("invalid %s %q: must be host:port", what, addr)
	}
	if n, err := strconv.Atoi(port); err != nil || n < 0 || n > 65535 {
		return "", fmt.Errorf("invalid %s %q: port must be a number from 0 to 65535", what, addr)
	}
	return host, nil
}
