package conformance_test

import (
	"encoding/json"
	"fmt"
	"math"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
)

// securedCluster is three nodes from "seatkeeper init" and "seatkeeper join", which require TLS and access tokens.
type securedCluster struct {
	t           *testing.T
	adminConfig string
	servers     map[string]*exec.Cmd // by node name
}

// nodePorts counts the attempts to find free ports for nodes that require TLS and access tokens. Those ports lie below the
// ephemeral ports, and above the ports of the other test clusters.
var nodePorts atomic.Int32

// freeNodePort returns the first of three consecutive free ports.
func freeNodePort(t *testing.T) (first int) {
	eventually(t, "three ports are free", func() bool {
		first = 29100 + 3*((os.Getpid()+int(nodePorts.Add(1)))%1000)
		for port := first; port < first+3; port++ {
			listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
			if err != nil {
				return false
			}
			listener.Close()
		}
		return true
	})
	return first
}

// output runs a command of seatkeeper that must succeed, and returns its standard output.
func output(t *testing.T, settings []string, args ...string) string {
	t.Helper()
	var complaints strings.Builder
	cmd := exec.Command(binary, args...)
	cmd.Env = environment(settings...)
	cmd.Stderr = &complaints
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("seatkeeper %s: %v\n%s", args[0], err, complaints.String())
	}
	return strings.TrimSpace(string(out))
}

func startSecuredCluster(t *testing.T) *securedCluster {
	c := &securedCluster{t: t, servers: map[string]*exec.Cmd{}}
	joinToken := regexp.MustCompile(`skj_\S+`).FindString(c.addNode("node-1", "init"))
	c.addNode("node-2", "join", joinToken, "--timeout", hangTimeout.String())
	c.addNode("node-3", "join", joinToken, "--timeout", hangTimeout.String())
	eventually(t, "the cluster tolerates a failure", func() bool {
		cmd := exec.Command(binary, "operator", "autopilot", "state", "--config", c.adminConfig)
		cmd.Env = environment()
		out, _ := cmd.Output() // the command fails until the cluster is healthy
		return strings.Contains(string(out), "Failure Tolerance: 1")
	})
	return c
}

// addNode sets up a node with the given command, starts it, and returns the command's output.
func (c *securedCluster) addNode(name string, setup ...string) string {
	t := c.t
	directory := t.TempDir()
	config := filepath.Join(directory, "seatkeeper.yaml")
	printed := output(t, nil, append(setup, "--config", config, "--data-dir", filepath.Join(directory, "data"),
		"--name", name, "--advertise", "127.0.0.1", "--port", strconv.Itoa(freeNodePort(t)))...)
	if c.adminConfig == "" {
		c.adminConfig = filepath.Join(directory, "admin.yaml")
	}
	var log strings.Builder
	server := exec.Command(binary, "server", "--config", config)
	server.Env = environment()
	server.Stderr = &log
	must(t, server.Start())
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
		if t.Failed() {
			t.Log(name, ": ", log.String())
		}
	})
	c.servers[name] = server
	return printed
}

func (c *securedCluster) admin(args ...string) string {
	c.t.Helper()
	return output(c.t, nil, append(args, "--config", c.adminConfig, "--timeout", hangTimeout.String())...)
}

func (c *securedCluster) killLeader() {
	var list struct {
		Peers []struct{ Name, State string }
	}
	eventually(c.t, "a node is the leader", func() bool {
		must(c.t, json.Unmarshal([]byte(c.admin("operator", "raft", "list-peers", "--json")), &list))
		for _, peer := range list.Peers {
			if peer.State == "leader" {
				must(c.t, c.servers[peer.Name].Process.Kill())
				return true
			}
		}
		return false
	})
}

// license installs a license of a new vendor, and returns that vendor.
func (c *securedCluster) license(m *machine, entries ...string) vendor {
	acme := exampleVendor(c.t)
	file := filepath.Join(c.t.TempDir(), "license")
	header := "seatkeeper-license/1\nlicense: secured\nvendor: acme\ncustomer: " + customer + "\ntenant: default\ncluster: any\nissued: 2020-01-01\n"
	must(c.t, os.WriteFile(file, []byte(header+strings.Join(entries, "")), 0o600))
	m.command("license", "sign", file, "--key", acme.signerFile, "--out", file+".lic")
	c.admin("license", "apply", file+".lic", "--trust", acme.key)
	return acme
}

func oneStringConnects(m *machine) {
	t := m.t
	c := startSecuredCluster(t)
	acme := c.license(m, entry("draw", "d1", 3, "2099-06-30", "share: none", "profile: lifespan 6s grace 30m"))
	text := c.admin("connection-string", "--new-token")

	example := m.program("example", "SEATKEEPER_ADDR="+text[:len(text)-5])
	if out, err := example.CombinedOutput(); err == nil || !strings.Contains(string(out), "connection string") || strings.Contains(string(out), text[:40]) {
		t.Errorf("want an error that does not repeat the damaged string, got %v: %s", err, out)
	}

	var drivers []*driver
	start := func(command string, settings ...string) {
		d := m.startWith(sessionOptions{key: acme.key}, append([]string{"SEATKEEPER_ADDR=", "XDG_CACHE_HOME=" + t.TempDir()}, settings...)...)
		d.do(command)
		drivers = append(drivers, d)
	}
	start("take draw", "SEATKEEPER_ADDR="+text)
	if m.emulator != "wine" { // Wine ignores HOME and takes the user's directories from its registry
		home := []string{"HOME=" + t.TempDir()}
		output(t, home, "connect", text)
		start("take draw", home...)
	}
	vendorFile := filepath.Join(m.folder, "connection.txt")
	t.Cleanup(func() { _ = os.Remove(vendorFile) })
	must(t, os.WriteFile(vendorFile, []byte(text), 0o600))
	start("keep draw")

	var before []string
	for _, d := range drivers {
		d.send("show draw")
		before = append(before, d.read())
	}
	c.killLeader()
	for i, d := range drivers {
		d.awaitHeartbeat("draw")
		d.expect("show draw", before[i])
		d.exit()
	}
}

// awaitHeartbeat returns when a heartbeat has extended the lease of the given feature.
func (d *driver) awaitHeartbeat(feature string) {
	d.t.Helper()
	least := math.MaxInt
	eventually(d.t, "a leader responds to a heartbeat", func() bool {
		d.send("remaining " + feature)
		now, err := strconv.Atoi(d.read())
		must(d.t, err)
		least = min(least, now)
		return now > least
	})
}
