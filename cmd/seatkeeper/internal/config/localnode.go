package config

import (
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
)

// These are the files of the packaged service. "seatkeeper init" saves the first admin token in AdminFile. On Windows,
// they are the files of a node without a service, so use FindLocal.
const (
	NodeFile  = "/etc/seatkeeper/seatkeeper.yaml"
	AdminFile = "/etc/seatkeeper/admin.yaml"
)

// LocalNode describes the node on the host where a command runs.
type LocalNode struct {
	File, DataDir string
	// Cert and Key are the files of the node's certificate. They are empty if the node has none, or issues its own.
	Cert, Key string
	// Members lists the addresses that were added to client.addr from the node's data directory.
	Members []string
}

// UseLocalNode lets an administrative command reach the cluster of the node on this host, even while that node is down.
// The node is the one that the loaded config file describes, or else the one in nodeFile. It replaces only the default
// address. Call UseLocalNode after UseNodeTLS and UseSavedConnection.
func (l *Loaded) UseLocalNode(nodeFile string) {
	if l.hasServerSettings() {
		l.Node = l.asLocalNode()
		if l.defaultAddress {
			l.useAddressesOf(l)
		}
		return
	}
	noAddress := l.defaultAddress && l.Origin["client.addr"] == ""
	adminFile := filepath.Base(l.File) == filepath.Base(AdminFile) && !l.overridden("client.addr") && l.Client.From == nil
	if !noAddress && !adminFile {
		return
	}
	node, err := Load(nodeFile, func(string) (string, bool) { return "", false }, nil)
	if err != nil || !node.hasServerSettings() {
		return // this host is not a node, or the user may not read its files
	}
	local := node.asLocalNode()
	if noAddress {
		l.Node = local
		l.useTLSOf(node)
		l.useAddressesOf(node)
		return
	}
	// An admin.yaml need not have members_from. If it names no member, its access token may belong to another cluster.
	members := node.members()
	named := func(address string) bool {
		return slices.ContainsFunc(members, func(member string) bool { return address == WithScheme(address, member) })
	}
	if slices.ContainsFunc(SplitList(l.Client.Addr), named) {
		l.Node = local
		l.Node.Members = l.Client.addAddresses(members)
	}
}

func (l *Loaded) asLocalNode() *LocalNode {
	return &LocalNode{File: l.File, DataDir: l.DataDir, Cert: l.TLS.Cert, Key: l.TLS.Key}
}

// useTLSOf is like UseNodeTLS for a node with another config file. That file's client section does not apply.
func (l *Loaded) useTLSOf(node *Loaded) {
	node.Client = l.Client
	node.defaultAddress = true
	clear(node.Origin)
	node.UseNodeTLS()
	l.Client = node.Client
	for key := range node.Origin {
		l.Origin[key] = node.File
	}
}

// useAddressesOf replaces the default address with those of a node and the other members of its cluster.
func (l *Loaded) useAddressesOf(node *Loaded) {
	before := l.Client.Addr
	if !node.TLS.Enabled() { // with TLS, the address is already the one in the node's certificate
		l.Client.Addr = node.BoundAPIAddress()
		if l.Client.Token != "" {
			l.Client.Addr = "http://" + l.Client.Addr // the node's own file says that the cluster has no TLS
		}
	}
	l.Node.Members = l.Client.addAddresses(node.members())
	if l.Client.Addr != before {
		l.Origin["client.addr"] = node.File
	}
}

// BoundAPIAddress returns the address at which a program on the same host reaches the node's API directly.
func (c *Config) BoundAPIAddress() string {
	if host, port, err := net.SplitHostPort(c.API.Bind); err == nil && IsWildcard(host) {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return c.API.Bind
}

// members returns the API addresses that the node has saved. A list without the node's own address is ignored, because
// the data directory may be a copy for a rehearsal, from which no command must reach the production cluster.
func (c *Config) members() []string {
	saved := savedMembers(c.DataDir)
	if !slices.Contains(saved, Advertised(c.API.Bind, c.API.Advertise)) {
		return nil
	}
	return saved
}

func savedMembers(dataDir string) []string {
	return slices.Sorted(maps.Values(storage.ReadAPIAddresses(dataDir)))
}

// addAddresses appends the addresses that Addr lacks, and returns them. They get the scheme of Addr.
func (c *Client) addAddresses(addresses []string) (added []string) {
	list := SplitList(c.Addr)
	for _, address := range addresses {
		if url := WithScheme(c.Addr, address); address != "" && !slices.Contains(list, url) {
			list = append(list, url)
			added = append(added, url)
		}
	}
	c.Addr = strings.Join(list, ",")
	return added
}
