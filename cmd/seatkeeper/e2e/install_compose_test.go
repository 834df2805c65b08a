//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/goccy/go-yaml"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/localnode"
)

// composeFile is the subset of the Compose format that deploy/compose/compose.yaml uses. Parsing fails on any other key.
type composeFile struct {
	Name     string                    `yaml:"name"`
	Node     composeService            `yaml:"x-node"`
	Services map[string]composeService `yaml:"services"`
	Volumes  map[string]any            `yaml:"volumes"`
	Configs  map[string]composeSource  `yaml:"configs"`
	Secrets  map[string]composeSource  `yaml:"secrets"`
}

type composeSource struct {
	File string `yaml:"file"`
}

type composeMount struct {
	Source string `yaml:"source"`
	Target string `yaml:"target"`
}

// UnmarshalYAML also accepts the short syntax, in which one name is both the source and the target.
func (m *composeMount) UnmarshalYAML(text []byte) error {
	type plain composeMount
	if err := yaml.UnmarshalWithOptions(text, (*plain)(m), yaml.Strict()); err == nil {
		return nil
	}
	m.Source = strings.TrimSpace(string(text))
	m.Target = m.Source
	return nil
}

type composeService struct {
	Image           string   `yaml:"image"`
	Command         []string `yaml:"command"`
	Restart         string   `yaml:"restart"`
	StopGracePeriod string   `yaml:"stop_grace_period"`
	Healthcheck     struct {
		Test          []string `yaml:"test"`
		Interval      string   `yaml:"interval"`
		Timeout       string   `yaml:"timeout"`
		Retries       int      `yaml:"retries"`
		StartPeriod   string   `yaml:"start_period"`
		StartInterval string   `yaml:"start_interval"`
	} `yaml:"healthcheck"`
	ReadOnly    bool              `yaml:"read_only"`
	CapDrop     []string          `yaml:"cap_drop"`
	SecurityOpt []string          `yaml:"security_opt"`
	ExtraHosts  []string          `yaml:"extra_hosts"`
	Configs     []composeMount    `yaml:"configs"`
	Hostname    string            `yaml:"hostname"`
	Environment map[string]string `yaml:"environment"`
	Ports       []string          `yaml:"ports"`
	Volumes     []string          `yaml:"volumes"`
	Secrets     []composeMount    `yaml:"secrets"`
}

const composeDir = "../../../deploy/compose"

func readCompose(t *testing.T) composeFile {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(composeDir, "compose.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	var file composeFile
	if err := yaml.UnmarshalWithOptions(text, &file, yaml.Strict()); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestComposeFileUsesSafeSettings(t *testing.T) {
	file := readCompose(t)
	if len(file.Services) != 3 {
		t.Fatalf("%d services, want 3", len(file.Services))
	}
	for name, s := range file.Services {
		if !strings.HasPrefix(s.Image, "seatkeeper:${SEATKEEPER_VERSION:?") {
			t.Errorf("%s: image %s: the user must be required to set SEATKEEPER_VERSION", name, s.Image)
		}
		grace, err := time.ParseDuration(s.StopGracePeriod)
		if least := localnode.TransferTimeout + localnode.DrainTimeout + localnode.StopTimeout; err != nil || grace <= least {
			t.Errorf("%s: stop_grace_period %s: a stop takes up to %s", name, s.StopGracePeriod, least)
		}
		if timeout, err := time.ParseDuration(s.Healthcheck.Timeout); err != nil || timeout <= localnode.HealthTimeout {
			t.Errorf("%s: the health check's timeout %s must outlast the command's own, %s", name, s.Healthcheck.Timeout, localnode.HealthTimeout)
		}
		if !s.ReadOnly || !slices.Contains(s.CapDrop, "ALL") || len(s.SecurityOpt) == 0 {
			t.Errorf("%s has more privileges than it needs", name)
		}
		if !slices.Contains(s.ExtraHosts, "${SEATKEEPER_HOST}:host-gateway") {
			t.Errorf("%s must resolve the advertised name to the host, but has the extra hosts %q", name, s.ExtraHosts)
		}
		if s.Hostname != name || s.Environment["SEATKEEPER_NAME"] != name {
			t.Errorf("%s is called %s and %s", name, s.Hostname, s.Environment["SEATKEEPER_NAME"])
		}
		for key, value := range s.Environment {
			if regexp.MustCompile(`(KEY|KEYS|TOKEN)$`).MatchString(key) && key != "SEATKEEPER_TRUSTED_KEYS" {
				t.Errorf("%s: %s=%s: a secret in the environment", name, key, value)
			}
		}
		for _, m := range s.Secrets {
			if file.Secrets[m.Source].File == "" {
				t.Errorf("%s: secret %s is not defined", name, m.Source)
			}
		}
		volume, target, _ := strings.Cut(s.Volumes[0], ":")
		if _, there := file.Volumes[volume]; !there || volume != name || target != "/var/lib/seatkeeper" {
			t.Errorf("%s: volume %s", name, s.Volumes[0])
		}
	}
}

// The test runs the Docker Compose section of docs/deploy/containers.md as written, with two exceptions. The nodes use
// loopback addresses, and each container is replaced by a local process with the same command line and environment.
func TestComposeInstallGuideProducesAWorkingCluster(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	blocks := containerBlocks(t, "Docker Compose")
	if len(blocks) != 3 {
		t.Fatalf("%d blocks of commands, want 3", len(blocks))
	}
	file := readCompose(t)
	vendor := &dev.Cluster{Dir: t.TempDir()}
	if err := vendor.MakeVendor(); err != nil {
		t.Fatal(err)
	}
	port, dir := reservePorts(t), t.TempDir()
	moved := map[string]string{"$(hostname -f)": "127.0.0.1", "VENDOR_KEY=acme+1b2c3d4e+AbCd": "VENDOR_KEY=" + vendor.Vendor.VerifierKey}
	for i := range 3 {
		moved[fmt.Sprintf(":%d", config.APIPort+dev.PortsPerNode*i)] = fmt.Sprintf(":%d", port+dev.PortsPerNode*i)
	}
	page := newDocRunner(t, dir)
	page.mockProgram("sudo", `[ "$1" = chown ] && [ "$2" = 65532 ] && exec ls "$3" >/dev/null`)
	page.mockProgram("docker", `echo "$@" >> `+filepath.Join(dir, "docker.log"))
	page.run(replaceAll(blocks[0], moved))
	page.run(replaceAll(blocks[1], moved))
	if told, err := os.ReadFile(filepath.Join(dir, "docker.log")); err != nil || string(told) != "load -i seatkeeper-image-v0.1.0-linux-amd64.tar\ncompose up -d --wait\n" {
		t.Errorf("docker was called with %q (%v)", told, err)
	}
	variables := map[string]string{}
	dotEnv, err := os.ReadFile(filepath.Join(dir, ".env"))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(dotEnv)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		variables[name] = value
	}

	// Simulate "docker compose up".
	c := &localCompose{t: t, file: file, dir: dir, variables: variables, port: port}
	var nodes []*process
	names := []string{"node-1", "node-2", "node-3"}
	for i, name := range names {
		args, env := c.commandLine(name, i)
		nodes = append(nodes, start(t, env, args...))
	}
	for i, name := range names {
		test := file.Services[name].Healthcheck.Test
		if test[0] != "CMD" || test[1] != "/usr/bin/seatkeeper" {
			t.Fatalf("health check %v", test)
		}
		env := c.environment(name, i)
		eventually(t, name+" to be healthy", func() error {
			code, _, stderr := run(t, env, c.toHost(name, i, test[2:])...)
			if code != 0 {
				return fmt.Errorf("exit code %d: %s", code, stderr)
			}
			return nil
		})
	}

	document := writeTempFile(t, "floating.txt", string(dev.SampleLicense("L-1", dev.DevVendorName, []dev.SampleFeature{sampleFeature("cad", 2, longGraceProfile)}, time.Now().AddDate(0, 0, -1))))
	if code, _, stderr := run(t, nil, "license", "sign", document, "--key", vendor.Vendor.SignerFile, "--out", filepath.Join(dir, "floating.lic")); code != 0 {
		t.Fatal(stderr)
	}
	caFile, urls := filepath.Join(dir, "secrets", "ca.pem"), localURLs(port)
	checkRoutes(t, caFile, "", urls...)
	if out := page.run(replaceAll(blocks[2], moved)); !strings.Contains(out, "cad") || !strings.Contains(out, "node-3") {
		t.Errorf("the last block of commands printed\n%s", out)
	}
	checkRoutes(t, caFile, string(readAll(t, filepath.Join(dir, "secrets", "admin.token"))), urls...)
	page.run("seatkeeper checkout cad --user ann --host ws1")
	eventually(t, "an automatic backup", func() error {
		for _, n := range nodes {
			if strings.Contains(n.stderr.String(), "backup written") {
				return nil
			}
		}
		return errors.New("no node has logged one")
	})
	for i, n := range nodes {
		n.signal(syscall.SIGTERM)
		if code := n.exitCode(); code != 0 {
			t.Errorf("%s exited with %d: %s", names[i], code, n.stderr.String())
		}
	}
}

// localCompose translates the services of the Compose file into local processes on loopback addresses.
type localCompose struct {
	t         *testing.T
	file      composeFile
	dir       string
	variables map[string]string
	port      int
}

// commandLine returns the arguments and the environment of the image's entry point.
func (c *localCompose) commandLine(name string, i int) (args, env []string) {
	c.t.Helper()
	for k, v := range c.environment(name, i) {
		env = append(env, k+"="+v)
	}
	return c.toHost(name, i, c.file.Services[name].Command), env
}

// environment returns a service's environment with the variables from .env substituted. It fails the test if one is missing.
func (c *localCompose) environment(name string, i int) map[string]string {
	c.t.Helper()
	env := map[string]string{}
	for k, v := range c.file.Services[name].Environment {
		v = regexp.MustCompile(`\$\{([A-Z_]+)(:[?-])[^}]*\}`).ReplaceAllStringFunc(v, func(use string) string {
			m := regexp.MustCompile(`[A-Z_]+`).FindString(use)
			if c.variables[m] == "" {
				c.t.Fatalf("%s is not in .env", m)
			}
			return c.variables[m]
		})
		env[k] = c.toHost(name, i, []string{v})[0]
	}
	return env
}

// toHost replaces a container's paths and addresses with their equivalents on this host.
func (c *localCompose) toHost(name string, i int, texts []string) []string {
	c.t.Helper()
	place := filepath.Join(c.dir, "containers", name)
	moved := map[string]string{"/run/secrets/": place + "/secrets/", "/etc/seatkeeper/": place + "/", "/var/lib/seatkeeper": place + "/data"}
	for k := range 3 {
		port := c.port + dev.PortsPerNode*k
		moved[fmt.Sprintf("node-%d:%d", k+1, config.RaftPort)] = loopback(port + 1)
		moved[fmt.Sprintf("node-%d:%d", k+1, config.GossipPort)] = loopback(port + 2)
		moved[fmt.Sprintf("127.0.0.1:%d", config.APIPort+dev.PortsPerNode*k)] = loopback(port)
	}
	for k := range 3 {
		moved[fmt.Sprintf("0.0.0.0:%d", config.APIPort+k)] = fmt.Sprintf("0.0.0.0:%d", c.port+dev.PortsPerNode*i+k)
	}
	if _, err := os.Stat(place); err != nil {
		c.mount(name, place, moved)
	}
	var out []string
	for _, text := range texts {
		out = append(out, replaceAll(text, moved))
	}
	return out
}

// mount copies a container's secrets and configs to the directory in which its node looks for them.
func (c *localCompose) mount(name, place string, moved map[string]string) {
	c.t.Helper()
	if err := os.MkdirAll(filepath.Join(place, "secrets"), 0o700); err != nil {
		c.t.Fatal(err)
	}
	copyTo := func(from, to string, by map[string]string) {
		text, err := os.ReadFile(from)
		if err == nil {
			err = os.WriteFile(to, []byte(replaceAll(string(text), by)), 0o600)
		}
		if err != nil {
			c.t.Fatal(err)
		}
	}
	s := c.file.Services[name]
	for _, m := range s.Secrets {
		copyTo(filepath.Join(c.dir, c.file.Secrets[m.Source].File), filepath.Join(place, "secrets", m.Target), nil)
	}
	for _, m := range s.Configs {
		copyTo(filepath.Join(composeDir, c.file.Configs[m.Source].File), filepath.Join(place, filepath.Base(m.Target)), moved)
	}
}
