package transport

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/memberlist"
)

// Settings of gossip that differ from memberlist's own.
const (
	// reclaimTime after which a member that moved may take its name along.
	reclaimTime = 10 * time.Second
	// gossipTimeout bounds one TCP exchange, and so how long stopping may take.
	gossipTimeout = 2 * time.Second
	// publishTimeout bounds the wait for a broadcast; it travels later anyway.
	publishTimeout = 500 * time.Millisecond
	// maxLeft bounds the members remembered as gone: each emptied directory makes another.
	maxLeft = 1000
	// runLength is the length of a run's name in letters of five bits each.
	runLength = 8
	// farewell begins the message of a member that goes away on purpose; its id and run
	// follow.
	farewell = "left "
)

// Member is what a node says of itself. It travels in gossip metadata, so
// its JSON names are short and never change their meaning.
type Member struct {
	ID          string `json:"i"`           // NAME-INCARNATION
	Name        string `json:"n"`           // for people
	RaftAddress string `json:"r"`           // host:port
	APIAddress  string `json:"a"`           // host:port
	IP          string `json:"-"`           // where gossip finds it
	Expect      int    `json:"e,omitempty"` // its bootstrap_expect
	// Founded is set once the node has a raft configuration, by founding or joining.
	Founded bool `json:"b,omitempty"`
	// ClusterID is the cluster it belongs to, when it knows.
	ClusterID string `json:"c,omitempty"`
	// DiskLow says that its disk is nearly full.
	DiskLow bool `json:"d,omitempty"`
	// DiskFull says that it has only its last reserve.
	DiskFull bool `json:"k,omitempty"`
	// Recoveries and Lineage say which recovery from the loss of a majority, or restore in the
	// place of a lost cluster, its data comes after; see fsm.Status.
	Recoveries uint64 `json:"g,omitempty"`
	Lineage    string `json:"l,omitempty"`
	// Founders is a digest of the configuration it is ready to found a cluster with.
	Founders string `json:"f,omitempty"`
	// Run is another one after each start of its process.
	Run string `json:"u,omitempty"`
}

// GossipConfig describes the gossip port of a node; see cluster.Config.
type GossipConfig struct {
	ClusterName        string
	Address, Advertise string
	Join               []string
	Keys               [][]byte
	Logger             hclog.Logger
	Metrics            *Metrics
	// Network replaces the sockets in tests.
	Network memberlist.Transport
}

// Gossip finds other nodes with memberlist. A member's name there is its full server id.
type Gossip struct {
	list      atomic.Pointer[instance]
	replacing sync.RWMutex // written while list is replaced
	log       hclog.Logger
	changed   chan struct{}
	cancel    context.CancelFunc
	done      sync.WaitGroup

	name    string              // the server id
	label   string              // of the cluster: others are not listened to
	run     string              // names this process, to distinguish a restart from late news
	keyring *memberlist.Keyring // nil: gossip is not encrypted

	mu       sync.Mutex
	meta     []byte
	expected map[string]string    // last gossip addresses by id; see Expect
	members  map[string]neighbour // by memberlist name, kept up to date by its callbacks
	left     map[string]string    // of members that went, by id, the run that said goodbye, or ""
}

// neighbour is a live member and where it gossips: copies, because the nodes that memberlist
// hands out change under the reader.
type neighbour struct {
	Member
	node memberlist.Node
}

// StartGossip listens, and joins in the background until somebody answers.
func StartGossip(cfg GossipConfig, self Member) (*Gossip, error) {
	g := &Gossip{name: self.ID, log: cfg.Logger.Named("gossip"), changed: make(chan struct{}, 1), run: rand.Text()[:runLength], members: make(map[string]neighbour), left: make(map[string]string)}
	if err := g.setMeta(self); err != nil {
		return nil, err
	}
	g.label = "seatkeeper/" + cfg.ClusterName
	if len(cfg.Keys) > 0 {
		var err error
		if g.keyring, err = memberlist.NewKeyring(cfg.Keys, cfg.Keys[0]); err != nil {
			return nil, fmt.Errorf("gossip keys: %w", err)
		}
	}
	if err := g.listen(cfg); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	g.cancel = cancel
	g.done.Go(func() { g.keepJoining(ctx, cfg.Join) })
	g.done.Go(func() { g.followOwnName(ctx, cfg) })
	return g, nil
}

func (g *Gossip) memberlistConfig(cfg GossipConfig) (*memberlist.Config, error) {
	host, port, err := splitAddr("gossip address", cfg.Address)
	if err != nil {
		return nil, err
	}
	mc := memberlist.DefaultLANConfig()
	if IsLoopback(host) {
		mc = memberlist.DefaultLocalConfig()
	}
	mc.Name = g.name
	mc.Label = g.label
	mc.BindAddr, mc.BindPort = host, port
	mc.AdvertisePort = port
	if cfg.Advertise != "" {
		ahost, aport, err := splitAddr("gossip advertise address", cfg.Advertise)
		if err != nil {
			return nil, err
		}
		ip, err := net.ResolveIPAddr("ip", ahost)
		if err != nil {
			return nil, fmt.Errorf("gossip advertise address %s: %w", cfg.Advertise, err)
		}
		mc.AdvertiseAddr, mc.AdvertisePort = ip.String(), aport
	}
	mc.Keyring = g.keyring
	mc.TCPTimeout = gossipTimeout
	mc.DeadNodeReclaimTime = reclaimTime
	mc.Logger = g.log.StandardLogger(&hclog.StandardLoggerOptions{InferLevels: true})
	mc.LogOutput = nil
	return mc, nil
}

// IsLoopback reports whether only this machine can reach a host.
func IsLoopback(host string) bool {
	if host == "localhost" {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback()
}

func splitAddr(what, addr string) (host string, port int, err error) {
	host, p, err := net.SplitHostPort(addr)
	if err == nil {
		port, err = strconv.Atoi(p)
	}
	if err != nil {
		return "", 0, fmt.Errorf("%s %q: want host:port", what, addr)
	}
	if host == "localhost" { // memberlist takes addresses only
		host = "127.0.0.1"
	}
	return host, port, nil
}

// portFree asks the kernel first, because memberlist's own error is three lines long.
func portFree(what, addr string) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return listenError(what, addr, err)
	}
	return l.Close()
}

func listenError(what, addr string, err error) error {
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("%s %s is in use by another process", what, addr)
	}
	return fmt.Errorf("%s %s: %w", what, addr, err)
}

// Address is where this node gossips, as others see it.
func (g *Gossip) Address() string { return g.list.Load().address }

// Members returns the live members, this node among them, in the order of their ids.
func (g *Gossip) Members() []Member {
	var members []Member
	for _, n := range g.neighbours() {
		members = append(members, n.Member)
	}
	slices.SortFunc(members, func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
	return members
}

func (g *Gossip) neighbours() []neighbour {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Collect(maps.Values(g.members))
}

// Publish replaces what this node says of itself.
func (g *Gossip) Publish(self Member) error {
	if err := g.setMeta(self); err != nil {
		return err
	}
	g.replacing.RLock()
	defer g.replacing.RUnlock()
	list := g.list.Load()
	if list.retired.Load() {
		return nil // the next one begins with these metadata
	}
	if err := list.UpdateNode(publishTimeout); err != nil {
		g.log.Debug("update is still on its way", "error", err)
	}
	return nil
}

func (g *Gossip) setMeta(self Member) error {
	self.Run = g.run
	meta, err := encodeMeta(self)
	if err != nil {
		return err
	}
	g.mu.Lock()
	g.meta = meta
	g.mu.Unlock()
	return nil
}

// Changed delivers a token when Members may have changed.
func (g *Gossip) Changed() <-chan struct{} { return g.changed }

// Leave announces that this node goes away on purpose, waiting at most timeout.
func (g *Gossip) Leave(timeout time.Duration) error {
	g.cancel()
	g.replacing.RLock()
	defer g.replacing.RUnlock()
	list := g.list.Load()
	if list.retired.Load() {
		return nil
	}
	goodbye := []byte(farewell + g.name + " " + g.run)
	var sent sync.WaitGroup
	defer sent.Wait()
	for _, n := range g.neighbours() {
		if n.ID != g.name {
			// memberlist reports members that left and members that died alike.
			sent.Go(func() { _ = list.SendReliable(&n.node, goodbye) })
		}
	}
	return list.Leave(timeout)
}

// Close stops gossiping at once.
func (g *Gossip) Close() error {
	g.cancel()
	g.replacing.RLock()
	err := g.list.Load().Shutdown()
	g.replacing.RUnlock()
	g.done.Wait()
	return err
}

// NodeMeta is called by memberlist.
func (g *Gossip) NodeMeta(int) []byte {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.meta
}

// NotifyMsg is called by memberlist with another member's farewell. It may arrive before older news of
// that member, or after it was suspected dead. Farewells of unknown nodes are ignored.
func (g *Gossip) NotifyMsg(msg []byte) {
	who, ok := strings.CutPrefix(string(msg), farewell)
	id, run, _ := strings.Cut(who, " ")
	g.mu.Lock()
	defer g.mu.Unlock()
	_, here := g.members[id]
	_, gone := g.left[id]
	if ok && len(run) <= runLength && (gone || here && len(g.left) < maxLeft) {
		g.left[id] = run
	}
}

// GetBroadcasts, LocalState and MergeRemoteState are not used.
func (g *Gossip) GetBroadcasts(int, int) [][]byte { return nil }
func (g *Gossip) LocalState(bool) []byte          { return nil }
func (g *Gossip) MergeRemoteState([]byte, bool)   {}

// NotifyJoin is called by memberlist, which may hold its locks: it only takes note.
func (g *Gossip) NotifyJoin(node *memberlist.Node) {
	m, err := decodeMeta(node.Meta)
	if err != nil || m.ID != node.Name {
		g.log.Warn("member with unreadable metadata", "name", node.Name)
		g.NotifyLeave(node)
		return
	}
	m.IP = node.Addr.String()
	at := memberlist.Node{Name: node.Name, Addr: slices.Clone(node.Addr), Port: node.Port}
	g.update(func() {
		g.members[node.Name] = neighbour{Member: m, node: at}
		if g.left[node.Name] != m.Run {
			delete(g.left, node.Name)
		}
	})
}

// NotifyUpdate is called by memberlist.
func (g *Gossip) NotifyUpdate(node *memberlist.Node) { g.NotifyJoin(node) }

// NotifyLeave is called by memberlist, for members that left and that died.
func (g *Gossip) NotifyLeave(node *memberlist.Node) {
	g.update(func() {
		_, here := g.members[node.Name]
		_, gone := g.left[node.Name]
		if here && !gone && len(g.left) < maxLeft {
			g.left[node.Name] = ""
		}
		delete(g.members, node.Name)
	})
}

// HasLeft reports whether a member went away on purpose.
func (g *Gossip) HasLeft(id string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.left[id] != ""
}

func (g *Gossip) update(change func()) {
	g.mu.Lock()
	change()
	g.mu.Unlock()
	select {
	case g.changed <- struct{}{}:
	default:
	}
}

// SetKeys replaces the keys: the first one encrypts from now on, all of them decrypt.
func (g *Gossip) SetKeys(keys [][]byte) error {
	switch {
	case g.keyring == nil && len(keys) == 0:
		return nil
	case g.keyring == nil || len(keys) == 0:
		return errors.New("encryption of gossip is switched on and off by a restart only")
	}
	for _, key := range keys {
		if err := memberlist.ValidateKey(key); err != nil {
			return err
		}
	}
	for _, key := range keys {
		if err := g.keyring.AddKey(key); err != nil {
			return err
		}
	}
	if err := g.keyring.UseKey(keys[0]); err != nil {
		return err
	}
	for _, old := range slices.Backward(g.Keys()) { // memberlist shifts later keys under their readers
		if !slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, old) }) {
			if err := g.keyring.RemoveKey(old); err != nil {
				return err
			}
		}
	}
	return nil
}

// Keys returns the keys of encrypted gossip; the first one encrypts.
func (g *Gossip) Keys() [][]byte { return slices.Clone(g.keyring.GetKeys()) }

// KeyID is the GossipKeyID of the key that encrypts, or empty.
func (g *Gossip) KeyID() string {
	if g.keyring == nil {
		return ""
	}
	return GossipKeyID(g.keyring.GetPrimaryKey())
}

// GossipKeyID identifies a gossip key without revealing it: the key is long and random.
func GossipKeyID(key []byte) string {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte("seatkeeper gossip key id"))
	return hex.EncodeToString(mac.Sum(nil)[:4])
}
