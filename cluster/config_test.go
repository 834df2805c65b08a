package cluster

import (
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestInvalidConfigIsRefusedWithAOneLineError(t *testing.T) {
	for _, tc := range []struct {
		name string
		set  func(c *Config)
		want string
	}{
		{"no name", func(c *Config) { c.Name = "" }, "node name"},
		{"invalid name", func(c *Config) { c.Name = "a b" }, "node name"},
		{"long name", func(c *Config) { c.Name = strings.Repeat("a", 64) }, "node name"},
		{"invalid cluster name", func(c *Config) { c.ClusterName = "a/b" }, "cluster name"},
		{"no API address", func(c *Config) { c.APIAddress = "" }, "API address"},
		{"negative bootstrap_expect", func(c *Config) { c.BootstrapExpect = -1 }, "bootstrap_expect"},
		{"single-node bootstrap with join addresses", func(c *Config) { c.BootstrapExpect, c.Join = 1, []string{"x:1"} }, "bootstrap_expect 1"},
		{"too few trailing logs", func(c *Config) { c.TrailingLogs = MaxEntriesInFlight }, "trailing logs"},
		{"too many entries in flight", func(c *Config) { c.EntriesInFlight = MaxEntriesInFlight + 1 }, "entries in flight"},
		{"slow tick", func(c *Config) { c.Tick = 2 * time.Second }, "tick"},
		{"watchdog timeout too short", func(c *Config) { c.Watchdog = time.Second }, "watchdog"},
		{"leader lease above heartbeat timeout", func(c *Config) { c.LeaderLeaseTimeout = 2 * DefaultRaftTimeout }, "raft timeouts"},
		{"no data directory", func(c *Config) { c.DataDir = "" }, "data directory is not set"},
		{"raft address without port", func(c *Config) { c.RaftAddr = "127.0.0.1" }, "must be host:port"},
		{"port out of range", func(c *Config) { c.RaftAddr = "127.0.0.1:70000" }, "port"},
		{"wildcard address without advertised address", func(c *Config) { c.RaftAddr = "0.0.0.0:0" }, "advertise"},
		{"gossip without key", func(c *Config) { c.GossipAddr = "192.0.2.1:7802" }, "set a gossip key"},
		{"short key", func(c *Config) { c.GossipKeys = [][]byte{make([]byte, 16)} }, "invalid gossip key length 16"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			cfg := testConfig(t, "n", filepath.Join(t.TempDir(), "n"), 3)
			tc.set(&cfg)
			n, err := Start(cfg)
			if err == nil {
				stop(t, n)
			}
			wantOneLineError(t, err, tc.want)
		})
	}
}

func TestDefaultsAreValidWithEveryRaftTimeout(t *testing.T) {
	for _, timeout := range []time.Duration{0, 100 * time.Millisecond, 2 * time.Second} {
		if err := (Config{Name: "n", APIAddress: "n:7800", HeartbeatTimeout: timeout}).Validate(); err != nil {
			t.Errorf("%v: %v", timeout, err)
		}
	}
}
