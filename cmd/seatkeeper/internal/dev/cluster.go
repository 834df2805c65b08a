package dev

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/goccy/go-yaml"

	"github.com/seatkeeper/seatkeeper/bench/load"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/internal/fileio"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// Cluster is a cluster of real server processes on loopback, used by "seatkeeper dev", the demo and tests. The
// cluster's directory holds the sample vendor's keys, the license, and a subdirectory for each node.
type Cluster struct {
	Dir       string
	temporary bool
	Nodes     []*Node
	Vendor    devVendor
	// caCert and token are the CA certificate's path and the admin token. Both fields are empty unless the cluster uses
	// TLS and authentication.
	caCert, token string
	// relays is nil unless the nodes reach each other through relays.
	relays *relays
}

// devVendor is the fictional vendor that signs the sample license.
type devVendor struct {
	Name        string
	VerifierKey string
	SignerFile  string
	LicenseFile string
}

// Node is one server process.
type Node struct {
	Name   string
	API    string
	Raft   string
	Gossip string
	Dir    string
	Config string

	Binary string
	cpus   []int    // the CPUs that the process may use; empty means all
	env    []string // environment variables that override settings in the config file
	Cmd    *exec.Cmd
	Exited chan struct{} // closed when the process exits
}

const (
	// PortsPerNode is the distance between the API ports of consecutive nodes. The gap leaves room for each node's Raft
	// and gossip ports.
	PortsPerNode = 10
	// maxDevNodes limits the size of a development cluster. Even production clusters need fewer nodes.
	maxDevNodes = 7
	// devReadyTimeout limits the time for all processes to start, elect a leader and join the cluster.
	devReadyTimeout = 60 * time.Second
	// DevStopTimeout is how long servers have to shut down before they are killed.
	DevStopTimeout = 10 * time.Second
	DevVendorName  = "acme"
)

// NewCluster writes the config files for a cluster of n nodes. The first node's API uses the given port. If no
// directory is given, the cluster uses a temporary directory. Data from an earlier run in the same directory is kept.
func NewCluster(binary, dir string, n, port int) (*Cluster, error) {
	return newCluster(binary, dir, n, port, sharedHost)
}

// sharedHost gives every node the same loopback address.
func sharedHost(int) string { return "127.0.0.1" }

// newCluster is like NewCluster, but node i listens on host(i).
func newCluster(binary, dir string, n, port int, host func(i int) string) (*Cluster, error) {
	if n < 1 || n > maxDevNodes {
		return nil, cli.Usagef("--nodes %d: must be between 1 and %d", n, maxDevNodes)
	}
	if port < 1 || port+PortsPerNode*n > 65535 {
		return nil, cli.Usagef("--port %d: must be between 1 and %d", port, 65535-PortsPerNode*n)
	}
	d := &Cluster{Dir: dir}
	if dir == "" {
		tmp, err := os.MkdirTemp("", "seatkeeper-dev-")
		if err != nil {
			return nil, err
		}
		d.Dir, d.temporary = tmp, true
	}
	err := d.prepare(binary, n, port, host)
	if err != nil {
		d.removeTemporary()
		return nil, err
	}
	return d, nil
}

func (d *Cluster) prepare(binary string, n, port int, host func(i int) string) error {
	abs, err := filepath.Abs(d.Dir)
	if err != nil {
		return err
	}
	d.Dir = abs
	if err := os.MkdirAll(d.Dir, 0o700); err != nil {
		return cli.Exitf(cli.ExitError1, "%s: %s; choose another --data-dir", d.Dir, files.Message(err))
	}
	if err := d.MakeVendor(); err != nil {
		return err
	}
	gossipKey, err := d.keep("gossip.key", NewGossipKey)
	if err != nil {
		return err
	}
	label, err := d.keep("cluster.name", func() (string, error) {
		var b [4]byte
		rand.Read(b[:])
		return "dev-" + hex.EncodeToString(b[:]), nil
	})
	if err != nil {
		return err
	}
	for i := range n {
		address := func(p int) string { return net.JoinHostPort(host(i), strconv.Itoa(p)) }
		name := fmt.Sprintf("node-%d", i+1)
		p := port + PortsPerNode*i
		d.Nodes = append(d.Nodes, &Node{
			Name: name, API: address(p), Raft: address(p + 1), Gossip: address(p + 2),
			Dir: filepath.Join(d.Dir, name), Config: filepath.Join(d.Dir, name+".yaml"), Binary: binary,
		})
	}
	for _, node := range d.Nodes {
		if err := d.WriteNodeConfig(node, label, gossipKey); err != nil {
			return err
		}
	}
	return nil
}

func NewGossipKey() (string, error) {
	var key [config.GossipKeyBytes]byte
	rand.Read(key[:])
	return base64.StdEncoding.EncodeToString(key[:]), nil
}

// The keep method returns the content of a small file in the cluster's directory. If the file does not exist, the
// method creates it with the text that the callback returns.
func (d *Cluster) keep(name string, make func() (string, error)) (string, error) {
	path := filepath.Join(d.Dir, name)
	data, err := fileio.ReadLimited(path, files.MaxStateBytes)
	if err == nil {
		return strings.TrimSpace(string(data)), nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return "", cli.Exitf(cli.ExitError1, "%s: %s", path, files.Message(err))
	}
	text, err := make()
	if err != nil {
		return "", err
	}
	return text, os.WriteFile(path, []byte(text+"\n"), 0o600)
}

// MakeVendor creates the sample vendor's keys, unless the directory already has them.
func (d *Cluster) MakeVendor() error {
	d.Vendor = devVendor{Name: DevVendorName, SignerFile: filepath.Join(d.Dir, "vendor.signer.key"), LicenseFile: filepath.Join(d.Dir, "floating.lic")}
	var verifier string
	_, err := d.keep("vendor.signer.key", func() (string, error) {
		signer, public, err := license.GenerateKey(DevVendorName)
		verifier = public
		return signer, err
	})
	if err != nil {
		return err
	}
	d.Vendor.VerifierKey, err = d.keep("vendor.verifier.key", func() (string, error) {
		if verifier == "" {
			return "", cli.Exitf(cli.ExitError1, "%s has the vendor's private signing key but not its public key; choose another --data-dir", d.Dir)
		}
		return verifier, nil
	})
	return err
}

func (d *Cluster) WriteNodeConfig(node *Node, label, gossipKey string) error {
	c := config.Default()
	c.Name = node.Name
	c.Insecure = true
	c.ClusterName = label
	c.DataDir = node.Dir
	c.Backups.Dir = config.BackupsOff
	c.API.Bind = node.API
	c.Raft.Bind = node.Raft
	c.Gossip.Bind = node.Gossip
	c.Gossip.Key = gossipKey
	c.BootstrapExpect = len(d.Nodes)
	c.TrustedKeys = []string{d.Vendor.VerifierKey}
	c.Client.Addr = d.Address()
	for _, other := range d.Nodes {
		if other != node {
			c.Join = append(c.Join, other.Gossip)
		}
	}
	data, err := yaml.Marshal(c)
	if err != nil {
		return err
	}
	return os.WriteFile(node.Config, data, 0o600)
}

// Address returns the API addresses of all nodes, separated by commas.
func (d *Cluster) Address() string {
	var list []string
	for _, n := range d.Nodes {
		list = append(list, n.API)
	}
	return strings.Join(list, ",")
}

// newClient creates a client for this cluster. The client ignores the environment, because any certificates or access
// tokens set there belong to another cluster.
func (d *Cluster) newClient(timeout time.Duration) (*client.Client, error) {
	return cli.NewClientOf(d.clientConfig(timeout))
}

func (d *Cluster) clientConfig(timeout time.Duration) client.Config {
	addresses := config.SplitList(d.Address())
	if d.caCert != "" {
		for i, a := range addresses {
			addresses[i] = "https://" + a
		}
	}
	return client.Config{Addresses: addresses, CACert: d.caCert, Token: d.token, CallTimeout: timeout}
}

func (d *Cluster) dial(timeout time.Duration) (*cli.Conn, error) {
	cl, err := d.newClient(timeout)
	if err != nil {
		return nil, err
	}
	return cli.ConnOf(cl), nil
}

// checkPorts checks that all ports are free before any process starts, so that a conflict produces one clear error.
func (d *Cluster) checkPorts() error {
	for _, n := range d.Nodes {
		for _, address := range []string{n.API, n.Raft, n.Gossip} {
			if err := checkFree(address, address == n.Gossip); err != nil {
				return cli.Exitf(cli.ExitError1, "address %s for %s is in use; stop the process that uses it, or choose other ports with --port", address, n.Name)
			}
		}
	}
	return nil
}

func checkFree(address string, udpToo bool) error {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	l.Close()
	if !udpToo {
		return nil
	}
	u, err := net.ListenPacket("udp", address)
	if err != nil {
		return err
	}
	return u.Close()
}

// FreePorts finds enough free ports for n nodes and returns the first port.
func FreePorts(n int) (int, error) {
	const from, to = 20000, 32000 // below the ephemeral port range
	start := from + int(time.Now().UnixNano()/1000%1000)*PortsPerNode
	for i := 0; i < to-from; i += PortsPerNode * n {
		port := from + (start-from+i)%(to-from)
		if blockFree(port, n) {
			return port, nil
		}
	}
	return 0, cli.Exitf(cli.ExitError1, "cannot find %d free ports between %d and %d; choose the ports with --port", 3*n, from, to)
}

func blockFree(port, n int) bool {
	for i := range n {
		for k := range 3 {
			address := net.JoinHostPort("127.0.0.1", strconv.Itoa(port+PortsPerNode*i+k))
			if checkFree(address, k == 2) != nil {
				return false
			}
		}
	}
	return true
}

// Start starts every server.
func (d *Cluster) Start() error {
	for _, n := range d.Nodes {
		if err := n.Start(); err != nil {
			return err
		}
	}
	return nil
}

// Stop shuts down all servers, and kills those that do not exit in time. If the directory is temporary, Stop removes
// it.
func (d *Cluster) Stop() error {
	for _, n := range d.Nodes {
		n.Signal(cli.TerminateSignal)
	}
	deadline := time.NewTimer(DevStopTimeout)
	defer deadline.Stop()
	for _, n := range d.Nodes {
		if n.Exited == nil {
			continue
		}
		select {
		case <-n.Exited:
		case <-deadline.C:
			for _, late := range d.Nodes {
				late.Signal(os.Kill)
			}
			<-n.Exited
		}
	}
	if d.relays != nil {
		d.relays.stop()
	}
	return d.removeTemporary()
}

func (d *Cluster) removeTemporary() error {
	if !d.temporary {
		return nil
	}
	return os.RemoveAll(d.Dir)
}

// Node returns the node with the given name or server ID, or nil if there is none. A server ID is the node's name
// followed by a dash and a suffix.
func (d *Cluster) Node(id string) *Node {
	i := slices.IndexFunc(d.Nodes, func(n *Node) bool { return n.Name == id || strings.HasPrefix(id, n.Name+"-") })
	if i < 0 {
		return nil
	}
	return d.Nodes[i]
}

// firstExited returns the first server whose process has exited, or nil if all are running.
func (d *Cluster) firstExited() *Node {
	for _, n := range d.Nodes {
		if n.Exited != nil && IsClosed(n.Exited) {
			return n
		}
	}
	return nil
}

func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Start starts the server process and sends its output to a log file next to its data directory.
func (n *Node) Start() error {
	logFile, err := os.OpenFile(n.LogPath(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer logFile.Close()
	cmd := exec.Command(n.Binary, "server", "--config", n.Config)
	cmd.Stdout, cmd.Stderr = logFile, logFile
	cmd.Env = append(WithoutSettings(os.Environ()), n.env...)
	cmd.SysProcAttr = cli.DieWithParent()
	started, exited := make(chan error, 1), make(chan struct{})
	go func() {
		// Linux kills the child when the thread that started the child exits, even if the parent process keeps running.
		// The starting thread must therefore live as long as the child.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := startOn(n.cpus, cmd)
		started <- err
		if err == nil {
			_ = cmd.Wait()
			close(exited)
		}
	}()
	if err := <-started; err != nil {
		return fmt.Errorf("starting %s: %w", n.Name, err)
	}
	n.Cmd, n.Exited = cmd, exited
	return nil
}

// startOn starts a server that is restricted to the given CPUs. The caller must be locked to its OS thread, because
// the process inherits the thread's CPU affinity.
func startOn(cpus []int, cmd *exec.Cmd) error {
	if len(cpus) == 0 {
		return cmd.Start()
	}
	undo, err := load.PinThread(cpus)
	if err != nil {
		return err
	}
	defer undo()
	return cmd.Start()
}

// WithoutSettings removes the SEATKEEPER_* variables from env, so that a developer's shell settings do not affect the
// servers.
func WithoutSettings(env []string) []string {
	return slices.DeleteFunc(slices.Clone(env), func(e string) bool { return strings.HasPrefix(e, "SEATKEEPER_") })
}

func (n *Node) LogPath() string { return n.Dir + ".log" }

func (n *Node) PID() int {
	if n.Cmd == nil {
		return 0
	}
	return n.Cmd.Process.Pid
}

func (n *Node) Signal(s os.Signal) {
	if n.Cmd != nil && !IsClosed(n.Exited) {
		_ = n.Cmd.Process.Signal(s)
	}
}

// Kill kills the process without letting it shut down, and waits for it to exit.
func (n *Node) Kill() {
	n.Signal(os.Kill)
	<-n.Exited
}

// LastLog returns the last line of the server's log, for use in error messages.
func (n *Node) LastLog() string {
	data, err := os.ReadFile(n.LogPath())
	if err != nil {
		return ""
	}
	lines := bytes.Split(bytes.TrimSpace(data), []byte("\n"))
	return string(lines[len(lines)-1])
}
