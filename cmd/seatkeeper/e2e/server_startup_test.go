//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

func TestHealthCommandReportsWhetherTheLocalNodeIsReady(t *testing.T) {
	t.Parallel()
	port := reservePorts(t)
	// The node tries to join a cluster that does not exist, so it is live but not ready.
	config := writeTempFile(t, "node.yaml", fmt.Sprintf("name: n1\ndata_dir: %s\napi: {bind: 0.0.0.0:%d, advertise: %s}\nraft: {bind: %s}\ngossip: {bind: %s}\nbootstrap_expect: 0\njoin: [%s]\ninsecure: true\n",
		filepath.Join(t.TempDir(), "n1"), port, loopback(port), loopback(port+1), loopback(port+2), loopback(port+dev.PortsPerNode)))
	health := func(args ...string) (int, string, string) {
		return run(t, nil, append([]string{"health", "--config", config}, args...)...)
	}
	if code, _, stderr := health(); code != cli.ExitUnreachable || !strings.Contains(stderr, "no node responds at "+loopback(port)) || strings.Count(stderr, "\n") != 1 {
		t.Errorf("without a node: exit code %d, %q", code, stderr)
	}
	node := start(t, nil, "server", "--config", config)
	eventually(t, "the node to respond", func() error {
		if code, out, stderr := health("--live"); code != 0 || out != "ok\n" {
			return fmt.Errorf("exit code %d, %s%s", code, out, stderr)
		}
		return nil
	})
	if code, _, stderr := health(); code != cli.ExitError1 || !strings.Contains(stderr, "no leader is known") || strings.Count(stderr, "\n") != 1 {
		t.Errorf("without a leader: exit code %d, %q", code, stderr)
	}
	node.signal(syscall.SIGTERM)
	if code := node.exitCode(); code != 0 {
		t.Errorf("the server exited with %d: %s", code, node.stderr.String())
	}
	if code, _, _ := run(t, nil, "health"); code != cli.ExitUsage {
		t.Errorf("without a config: exit code %d, want %d", code, cli.ExitUsage)
	}
}

func TestSecretsAreReadFromFilesNamedInEnvironmentVariables(t *testing.T) {
	dir := t.TempDir()
	put := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	load := func(env map[string]string) (*config.Loaded, error) {
		return config.Load("", func(name string) (string, bool) { v, ok := env[name]; return v, ok }, nil)
	}
	l, err := load(map[string]string{
		"SEATKEEPER_GOSSIP_KEY_FILE":  put("key", "one\n"),
		"SEATKEEPER_GOSSIP_KEYS_FILE": put("keys", "new\nold\n"),
		"SEATKEEPER_TOKEN_FILE":       put("token", "from-file\n"),
		"SEATKEEPER_TOKEN":            "from-env",
		"SEATKEEPER_NAME_FILE":        put("name", "nobody"),
	})
	if err != nil {
		t.Fatal(err)
	}
	if l.Gossip.Key != "one" || strings.Join(l.Gossip.Keys, " ") != "new old" || l.Client.Token != "from-env" || l.Name == "nobody" {
		t.Errorf("key %q, keys %q, token %q, name %q", l.Gossip.Key, l.Gossip.Keys, l.Client.Token, l.Name)
	}
	if got := l.Origin["gossip.key"]; got != "env SEATKEEPER_GOSSIP_KEY_FILE" {
		t.Errorf("config show would say that the key is from %q", got)
	}
	for name, want := range map[string]string{put("empty", "\n"): "is empty", filepath.Join(dir, "none"): "no such file"} {
		_, err := load(map[string]string{"SEATKEEPER_GOSSIP_KEY_FILE": name})
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), name) || !strings.Contains(err.Error(), "SEATKEEPER_GOSSIP_KEY_FILE") {
			t.Errorf("%s: %v, want the file, its variable and %q", name, err, want)
		}
	}
}

func TestServerReportsAStartupFailureInOneLine(t *testing.T) {
	t.Parallel()
	const port = nodePort
	ip := reserveIP(t)
	address := func(p int) string { return hostPort(ip, p) }
	config := func(dir string, first int) string {
		return writeTempFile(t, "node.yaml", fmt.Sprintf("name: n1\ninsecure: true\ndata_dir: %s\napi: {bind: %s}\nraft: {bind: %s}\ngossip: {bind: %s}\n",
			dir, address(first), address(first+1), address(first+2)))
	}
	dir := t.TempDir()
	server := start(t, nil, "server", "--config", config(filepath.Join(dir, "n1"), port))
	eventually(t, "a leader", func() error {
		if code, _, stderr := run(t, map[string]string{"SEATKEEPER_ADDR": address(port)}, "status"); code != 0 {
			return errors.New(stderr)
		}
		return nil
	})
	notADir, old := writeTempFile(t, "file", "x"), t.TempDir()
	if err := os.WriteFile(filepath.Join(old, "spent"), []byte("its cluster went on\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	spent := config(old, port)
	for _, c := range []struct{ name, config, want string }{
		{"API port in use", config(filepath.Join(dir, "n2"), port), "api.bind " + address(port) + " is in use"},
		{"Raft port in use", config(filepath.Join(dir, "n3"), port-1), address(port)},
		{"data in use", config(filepath.Join(dir, "n1"), port+dev.PortsPerNode), "in use"},
		{"no parent directory", config(filepath.Join(dir, "no", "such"), port+dev.PortsPerNode), filepath.Join(dir, "no")},
		{"data directory is a file", config(notADir, port+dev.PortsPerNode), notADir},
		{"invalidated data directory and API port in use", spent, "its cluster went on; data directory " + old + " can no longer be used: move it away"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := start(t, nil, "server", "--config", c.config)
			code := p.exitCode()
			lines := strings.Split(strings.TrimSpace(p.stderr.String()), "\n")
			if last := lines[len(lines)-1]; code == 0 || !strings.HasPrefix(last, "seatkeeper: ") || !strings.Contains(last, c.want) {
				t.Errorf("exit code %d, last line %q, want %q in it", code, last, c.want)
			}
			if c.config == spent && code != cli.ExitConfig {
				t.Errorf("exit code %d: a supervisor would start it again", code)
			}
		})
	}
	server.signal(syscall.SIGTERM)
	if code := server.exitCode(); code != 0 {
		t.Errorf("the server exited with %d: %s", code, server.stderr.String())
	}
}
