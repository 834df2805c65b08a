package node

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/disk"
	"github.com/seatkeeper/seatkeeper/jepsen/network"
)

// Options configures a cluster.
type Options struct {
	// Run is the name of the run, and is part of the name of every resource that the cluster creates. Dir is the
	// directory for the cluster's files.
	Run, Dir string
	// Binary is the path of the server binary. Env is added to each server's environment.
	Binary string
	Env    []string
	Nodes  int
	// Groups names the client groups. Each group gets its own network namespace.
	Groups []string
	Seed   uint64
	// Connections, if set, is each node's limits.connections.
	Connections int
	// Surprise is called for each server process that exits unexpectedly.
	Surprise func(*Node, Exit)
	// RestartAfter is the delay before restarting a server that exited unexpectedly. The default is 1 s.
	RestartAfter time.Duration
}

// Group is a network namespace from which clients connect. A Group has an IP address but no server process.
type Group struct {
	Name      string
	Addr      netip.Addr
	Namespace *network.Namespace
}

// Cluster holds the nodes, the client groups and the switch that connects them.
type Cluster struct {
	Options
	Ledger *Ledger
	Switch *network.Switch
	Nodes  []*Node
	Groups []*Group
	// Audited is true if the servers write an audit log.
	Audited bool

	gossipKey string
	verifier  string

	mu      sync.Mutex
	invited []*Node // nodes added during the run
	next    int
}

// All runs use the same subnet. The addresses do not conflict, because each run has separate network namespaces.
var subnet = [4]byte{10, 77, 0, 0}

// firstGroup is the last address byte of the first client group. Node addresses start at 1.
const firstGroup = 101

// New creates the namespaces, switch, disks and configuration files of a cluster. New requires root. Call Close to
// remove the cluster's resources, even if a later step fails.
func New(o Options) (_ *Cluster, err error) {
	if o.RestartAfter == 0 {
		o.RestartAfter = time.Second
	}
	if err := os.MkdirAll(o.Dir, 0o755); err != nil {
		return nil, err
	}
	ledger, err := OpenLedger(o.Run)
	if err != nil {
		return nil, err
	}
	c := &Cluster{Options: o, Ledger: ledger, Switch: network.NewSwitch(o.Seed)}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	if err := c.makeKeys(); err != nil {
		return nil, err
	}
	var key [32]byte
	rand.Read(key[:])
	c.gossipKey = base64.StdEncoding.EncodeToString(key[:])
	c.Audited = c.supportsAudit()
	for range o.Nodes {
		n, err := c.addNode()
		if n != nil {
			c.Nodes = append(c.Nodes, n)
		}
		if err != nil {
			return nil, err
		}
	}
	for i, name := range o.Groups {
		if err := c.addGroup(name, byte(firstGroup+i)); err != nil {
			return nil, err
		}
	}
	for _, n := range c.Nodes {
		if err := c.writeConfig(n, o.Nodes); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// namespace creates a network namespace and attaches it to the switch.
func (c *Cluster) namespace(name string, last byte) (*network.Namespace, netip.Addr, error) {
	a := subnet
	a[3] = last
	addr := netip.AddrFrom4(a)
	full := c.Run + "-" + name
	if err := c.Ledger.note(func(m *resources) { m.Namespaces = append(m.Namespaces, full) }); err != nil {
		return nil, addr, err
	}
	ns, err := network.NewNamespace(full, addr)
	if err != nil {
		return nil, addr, err
	}
	dev, err := ns.Open()
	if err != nil {
		return nil, addr, err
	}
	return ns, addr, c.Switch.AddPort(name, addr, dev)
}

func (c *Cluster) addGroup(name string, last byte) error {
	ns, addr, err := c.namespace(name, last)
	if err != nil {
		return err
	}
	c.Groups = append(c.Groups, &Group{Name: name, Addr: addr, Namespace: ns})
	return nil
}

// addNode creates the namespace, disk and cgroups of a node. If addNode returns both a node and an error, the caller
// must close the node's disk.
func (c *Cluster) addNode() (*Node, error) {
	c.next++
	if c.next >= firstGroup {
		return nil, fmt.Errorf("cannot add node %d: the subnet has no more node addresses", c.next)
	}
	name := fmt.Sprintf("n%d", c.next)
	ns, addr, err := c.namespace(name, byte(c.next))
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(c.Dir, "nodes", name)
	mountpoint := filepath.Join(dir, "disk")
	if err := c.Ledger.note(func(m *resources) { m.Mounts = append(m.Mounts, mountpoint) }); err != nil {
		return nil, err
	}
	d, err := disk.New(mountpoint, filepath.Join(dir, "backing"))
	if err != nil {
		return nil, err
	}
	n := &Node{Name: name, Addr: addr, Disk: d, cluster: c, namespace: ns,
		Config: filepath.Join(dir, "config.yaml"), Log: filepath.Join(dir, "log"), Audit: filepath.Join(dir, "audit.json")}
	n.groups, err = makeGroups(c.Ledger, c.Run, name)
	return n, err
}

// Invite creates an additional node, which joins the cluster when it is started. The node is not added to
// Nodes, so other faults do not target it.
func (c *Cluster) Invite() (*Node, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, err := c.addNode()
	if n != nil {
		c.invited = append(c.invited, n)
	}
	if err != nil {
		return nil, err
	}
	return n, c.writeConfig(n, 0)
}

// Dismiss permanently stops a node that Invite created.
func (c *Cluster) Dismiss(n *Node) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.Index(c.invited, n)
	if i < 0 {
		return nil
	}
	c.invited = slices.Delete(c.invited, i, i+1)
	return errors.Join(n.Kill(), n.Disk.Close())
}

func (c *Cluster) unexpectedExit(n *Node, e Exit) {
	if c.Surprise != nil {
		go c.Surprise(n, e) // the caller holds the node's lock
	}
}

// writeConfig writes a node's configuration file. The expect argument is the number of nodes that bootstrap
// the cluster.
func (c *Cluster) writeConfig(n *Node, expect int) error {
	var join []string
	for _, other := range c.Nodes {
		if other != n {
			join = append(join, fmt.Sprintf("%q", netip.AddrPortFrom(other.Addr, GossipPort)))
		}
	}
	bind := func(port uint16) string { return fmt.Sprintf("%q", netip.AddrPortFrom(n.Addr, port)) }
	text := fmt.Sprintf(`name: %s
cluster_name: %s
data_dir: %s
api: {bind: %s}
raft: {bind: %s}
gossip: {bind: %s, key: %q}
bootstrap_expect: %d
join: [%s]
trusted_keys: [%q]
snapshots: {entries: 1000}
insecure: true
`, n.Name, c.Run, n.DataDir(), bind(APIPort), bind(RaftPort), bind(GossipPort), c.gossipKey, expect, strings.Join(join, ", "), c.verifier)
	if c.Connections > 0 {
		text += fmt.Sprintf("limits: {connections: %d}\n", c.Connections)
	}
	if c.Audited {
		text += fmt.Sprintf("audit: {file: %s}\n", n.Audit)
	}
	return os.WriteFile(n.Config, []byte(text), 0o600)
}

// supportsAudit reports whether the server binary can write an audit log.
func (c *Cluster) supportsAudit() bool {
	out, err := c.Command("config", "init", "-")
	return err == nil && strings.Contains(string(out), "audit:")
}

// commandWait is the timeout for a seatkeeper command that does not use the network.
const commandWait = 30 * time.Second

// Command runs a seatkeeper command outside the network namespaces.
func (c *Cluster) Command(args ...string) ([]byte, error) {
	cmd := exec.Command(c.Binary, args...)
	cmd.Env = append([]string{"PATH=/usr/bin:/bin", "HOME=/nonexistent"}, c.Env...)
	cmd.WaitDelay = commandWait
	timer := time.AfterFunc(commandWait, func() { _ = cmd.Process.Kill() })
	defer timer.Stop()
	out, err := cmd.Output()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		err = fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(exit.Stderr)))
	}
	return out, err
}

// vendor is the name of the vendor that signs the licenses of a run.
const vendor = "jepsen"

func (c *Cluster) makeKeys() error {
	prefix := filepath.Join(c.Dir, vendor)
	if _, err := os.Stat(prefix + ".verifier.key"); err != nil {
		if _, err := c.Command("license", "keygen", vendor, "--out", prefix); err != nil {
			return err
		}
	}
	data, err := os.ReadFile(prefix + ".verifier.key")
	c.verifier = strings.TrimSpace(string(data))
	return err
}

// Pool is one feature of a license.
type Pool struct {
	Tenant, Feature string
	Count           int
	Lifespan, Grace time.Duration
	// Share is a share rule in license file syntax. If Share is empty, seats are not shared.
	Share string
	// Borrow is the longest borrow period. If Borrow is 0, seats cannot be borrowed.
	Borrow time.Duration
	// Version defaults to 1.0. Variant, if set, is also the entry's serial.
	Version, Variant string
	// Expiry is the last day of the license. The default is never.
	Expiry string
}

// Sign returns a signed license file with the given pools for one tenant. Each remark becomes a comment line
// in the file.
func (c *Cluster) Sign(id, tenant string, pools []Pool, remarks ...string) ([]byte, error) {
	var b strings.Builder
	fmt.Fprintf(&b, "seatkeeper-license/1\nlicense: %s\nvendor: %s\ntenant: %s\ncluster: any\nissued: 2026-01-01\n", id, vendor, tenant)
	for _, p := range pools {
		share := p.Share
		if share == "" {
			share = "none"
		}
		fmt.Fprintf(&b, "\nfeature: %s\nversion: %s\ncount: %d\nexpiry: %s\nserial: %s\nprofile: lifespan %s grace %s\nshare: %s\n",
			p.Feature, cmp.Or(p.Version, "1.0"), p.Count, cmp.Or(p.Expiry, "never"), cmp.Or(p.Variant, id+"-"+p.Feature), seconds(p.Lifespan), seconds(p.Grace), share)
		if p.Variant != "" {
			fmt.Fprintf(&b, "variant: %s\n", p.Variant)
		}
		if p.Borrow > 0 {
			fmt.Fprintf(&b, "borrow: %dh\n", int(p.Borrow.Hours()))
		}
	}
	for _, remark := range remarks {
		fmt.Fprintf(&b, "# %s\n", remark)
	}
	doc := filepath.Join(c.Dir, "licences", id+".txt")
	if err := os.MkdirAll(filepath.Dir(doc), 0o755); err != nil {
		return nil, err
	}
	if err := os.WriteFile(doc, []byte(b.String()), 0o644); err != nil {
		return nil, err
	}
	signed := filepath.Join(c.Dir, "licences", id+".lic")
	if err := os.RemoveAll(signed); err != nil { // a renewal has the ID of an earlier file
		return nil, err
	}
	if _, err := c.Command("license", "sign", doc, "--key", filepath.Join(c.Dir, vendor+".signer.key"), "--out", signed); err != nil {
		return nil, err
	}
	return os.ReadFile(signed)
}

func seconds(d time.Duration) string { return fmt.Sprintf("%dms", d.Milliseconds()) }

// Start starts all nodes.
func (c *Cluster) Start() error {
	var errs []error
	for _, n := range c.Nodes {
		errs = append(errs, n.Start())
	}
	return errors.Join(errs...)
}

// Addresses returns the API addresses of all nodes.
func (c *Cluster) Addresses() []string {
	var list []string
	for _, n := range c.Nodes {
		list = append(list, n.API())
	}
	return list
}

// Node returns the node with the given name or server ID, or nil.
func (c *Cluster) Node(id string) *Node {
	i := slices.IndexFunc(c.Nodes, func(n *Node) bool { return n.Name == id || strings.HasPrefix(id, n.Name+"-") })
	if i < 0 {
		return nil
	}
	return c.Nodes[i]
}

// Group finds a group of clients by its name.
func (c *Cluster) Group(name string) *Group {
	i := slices.IndexFunc(c.Groups, func(g *Group) bool { return g.Name == name })
	if i < 0 {
		return nil
	}
	return c.Groups[i]
}

// Close kills all processes and removes all resources except the files. Close is safe to call more than once.
func (c *Cluster) Close() error {
	if c.Ledger == nil {
		return nil
	}
	errs := make([]error, len(c.Nodes))
	done := make(chan int)
	for i, n := range c.Nodes {
		go func() { errs[i] = n.Kill(); done <- i }()
	}
	for range c.Nodes {
		<-done
	}
	errs = append(errs, c.Switch.Close())
	for _, n := range c.Nodes {
		errs = append(errs, n.Disk.Close())
	}
	for _, n := range slices.Clone(c.invited) {
		errs = append(errs, c.Dismiss(n))
	}
	errs = append(errs, c.Ledger.Clean())
	c.Ledger = nil
	return errors.Join(errs...)
}
