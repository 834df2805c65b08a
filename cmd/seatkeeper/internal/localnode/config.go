package localnode

import (
	_ "embed"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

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

// These timeouts limit the steps of a graceful shutdown. The timeouts add up to less than ten seconds, because most
// supervisors kill a process after that time.
const (
	TransferTimeout = 2 * time.Second
	DrainTimeout    = 3 * time.Second
	StopTimeout     = 4 * time.Second
)

// Certificates loads the node's TLS files, or returns nil if TLS is not configured.
func Certificates(l *config.Loaded, log hclog.Logger) (*certs.Files, error) {
	if !l.TLS.Enabled() {
		return nil, nil
	}
	keys, err := certs.Open(&l.Config, log.Named("tls"))
	if err != nil {
		return nil, cli.Exitf(cli.ExitConfig, "%w", err)
	}
	return keys, nil
}

// ClusterConfig converts a validated config file to the settings of a cluster node.
func ClusterConfig(l *config.Loaded, log hclog.Logger, reg prometheus.Registerer, fatal func(string)) cluster.Config {
	keys, _ := l.Gossip.GossipKeys() // Validate has already checked the keys and the timeout
	timeout, _ := l.Raft.Patience()
	return cluster.Config{
		Name: l.Name, ClusterName: l.ClusterName, DataDir: l.DataDir,
		RaftAddr: l.Raft.Bind, RaftAdvertise: l.Raft.Advertise, HeartbeatTimeout: timeout, TieBreaker: l.Raft.TieBreaker,
		GossipAddr: l.Gossip.Bind, GossipAdvertise: l.Gossip.Advertise, GossipKeys: keys,
		APIAddress: config.Advertised(l.API.Bind, l.API.Advertise),
		Join:       l.Join, BootstrapExpect: l.BootstrapExpect, Voters: l.Voters, Insecure: l.Insecure,
		AuditLog: l.Audit.File, DebugLog: debugLogOf(&l.Config), SnapshotThreshold: uint64(l.Snapshots.Entries), SnapshotBytes: int64(l.Snapshots.Bytes),
		LowSpace: l.Disk.Low(), BackupDir: l.BackupDir(), History: history.Retention(l.History),
		Version: cli.BuildVersion(), Logger: log, Metrics: reg, Fatal: fatal,
	}
}

// debugLogOf returns the path of the FlexNet-style debug log, or "" if it is disabled.
func debugLogOf(c *config.Config) string {
	switch {
	case c.DebugLog == "":
		return ""
	case c.DebugLogFile == "":
		return filepath.Join(c.DataDir, "debug.log")
	}
	return c.DebugLogFile
}
