//go:build linux

package nemesis

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/node"
)

// probeTimeout is the timeout of one probe request. A node that takes longer to respond counts as unreachable.
const probeTimeout = 700 * time.Millisecond

// Probe queries the nodes from a namespace that faults do not affect.
type Probe struct {
	cluster *node.Cluster
	http    *http.Client

	mu      sync.Mutex
	leader  string
	changes []LeaderChange
}

// LeaderChange is a change of leader that the probe observed.
type LeaderChange struct {
	At     int64  `json:"at"`
	Leader string `json:"leader"`
	Term   uint64 `json:"term"`
}

// NewProbe returns a Probe that connects from the given client group.
func NewProbe(c *node.Cluster, from *node.Group) *Probe {
	return &Probe{cluster: c, http: &http.Client{Timeout: probeTimeout, Transport: &http.Transport{
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			return from.Namespace.DialContext(ctx, network, address)
		}, DisableKeepAlives: true,
	}}}
}

// Get sends an HTTP GET request to a node, and returns the status code and body.
func (p *Probe) Get(n *node.Node, path string) (int, []byte, error) {
	resp, err := p.http.Get("http://" + n.API() + path)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	return resp.StatusCode, data, err
}

// Answers reports whether the node's API is reachable.
func (p *Probe) Answers(n *node.Node) bool {
	code, _, err := p.Get(n, "/livez")
	return err == nil && code == http.StatusOK
}

// Ready reports whether the node knows a leader and has applied log entries.
func (p *Probe) Ready(n *node.Node) bool {
	code, _, err := p.Get(n, "/readyz")
	return err == nil && code == http.StatusOK
}

// Leader asks every node who the leader is, and returns the response with the highest Raft term.
func (p *Probe) Leader() (id string, term uint64) {
	type answer struct {
		ID   string `json:"id"`
		Term uint64 `json:"term,string"`
	}
	found := make(chan answer, len(p.cluster.Nodes))
	for _, n := range p.cluster.Nodes {
		go func() {
			var a answer
			if code, data, err := p.Get(n, "/v1/status/leader"); err == nil && code == http.StatusOK {
				_ = json.Unmarshal(data, &a)
			}
			found <- a
		}()
	}
	for range p.cluster.Nodes {
		if a := <-found; a.ID != "" && a.Term > term {
			id, term = a.ID, a.Term
		}
	}
	return id, term
}

// LeaderNode returns the current leader, or nil.
func (p *Probe) LeaderNode() *node.Node {
	id, _ := p.Leader()
	if id == "" {
		return nil
	}
	return p.cluster.Node(id)
}

// watchEvery is how often Watch polls for the leader.
const watchEvery = 250 * time.Millisecond

// Watch records leader changes until ctx is done.
func (p *Probe) Watch(ctx context.Context, now func() int64) {
	t := time.NewTicker(watchEvery)
	defer t.Stop()
	var lastTerm uint64
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		id, term := p.Leader()
		if id == "" || term <= lastTerm {
			continue
		}
		lastTerm = term
		p.mu.Lock()
		p.leader = id
		p.changes = append(p.changes, LeaderChange{now(), id, term})
		p.mu.Unlock()
	}
}

// Changes returns the leader changes so far.
func (p *Probe) Changes() []LeaderChange {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]LeaderChange(nil), p.changes...)
}

// ServerTime returns a node's wall clock time in whole seconds.
func (p *Probe) ServerTime(n *node.Node) (int64, error) {
	var body struct {
		ServerTime int64 `json:"server_time_utc"`
	}
	_, data, err := p.Get(n, "/v1/sys/health")
	if err == nil {
		err = json.Unmarshal(data, &body)
	}
	return body.ServerTime, err
}

// ServerID returns the ID that a node reports (NAME-INCARNATION), or "".
func (p *Probe) ServerID(n *node.Node) string {
	var body struct {
		Node string `json:"node"`
	}
	_, data, err := p.Get(n, "/v1/sys/health")
	if err != nil || json.Unmarshal(data, &body) != nil {
		return ""
	}
	return body.Node
}

// Role returns the role of the named node according to the leader: leader, follower, learner or unreachable. The result
// is "" if the role is unknown.
func (p *Probe) Role(name string) string {
	asked := p.LeaderNode()
	if asked == nil {
		return ""
	}
	var body struct {
		Nodes []struct{ ID, Role string } `json:"nodes"`
	}
	_, data, err := p.Get(asked, "/v1/status?stale=true")
	if err != nil || json.Unmarshal(data, &body) != nil {
		return ""
	}
	for _, n := range body.Nodes {
		if strings.HasPrefix(n.ID, name+"-") {
			return n.Role
		}
	}
	return ""
}

// Applied returns the node's applied log index, or 0 if the node does not report one.
func (p *Probe) Applied(n *node.Node) uint64 {
	var body struct {
		Nodes []struct {
			ID      string `json:"id"`
			Applied uint64 `json:"applied_index,string"`
		} `json:"nodes"`
	}
	_, data, err := p.Get(n, "/v1/status?stale=true")
	if err != nil || json.Unmarshal(data, &body) != nil {
		return 0
	}
	for _, x := range body.Nodes {
		if strings.HasPrefix(x.ID, n.Name+"-") {
			return x.Applied
		}
	}
	return 0
}

// WaitLogVersion waits until a node reports that the cluster uses at least the given log version.
func (p *Probe) WaitLogVersion(ctx context.Context, within time.Duration, n *node.Node, want uint32) error {
	reached := func() bool {
		var body struct {
			LogVersion uint32 `json:"log_version"`
		}
		_, data, err := p.Get(n, "/v1/status?stale=true")
		return err == nil && json.Unmarshal(data, &body) == nil && body.LogVersion >= want
	}
	if waitUntil(ctx, within, reached); !reached() {
		return fmt.Errorf("the cluster does not use log version %d after %v", want, within)
	}
	return nil
}

// WaitHealthy waits until the cluster has a leader and every given node is ready.
func (p *Probe) WaitHealthy(ctx context.Context, within time.Duration, want ...*node.Node) error {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for {
		var unhealthy []string
		if id, _ := p.Leader(); id == "" {
			unhealthy = append(unhealthy, "no leader")
		}
		for _, n := range want {
			if !p.Ready(n) {
				unhealthy = append(unhealthy, n.Name+" is not ready")
			}
		}
		if len(unhealthy) == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("the cluster is not healthy after %v: %s", time.Since(began).Round(time.Second), strings.Join(unhealthy, ", "))
		case <-time.After(100 * time.Millisecond):
		}
	}
}
