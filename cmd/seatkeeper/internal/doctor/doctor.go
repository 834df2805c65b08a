package doctor

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Bounds of one examination. All addresses are visited at once, so it takes no longer
// than the slowest of them: the names, one connection, one answer, and the clocks.
const (
	lookupBound  = 2 * time.Second
	connectBound = 2 * time.Second
	healthBound  = 2 * time.Second
	examineBound = 6 * time.Second // the node's own tries are in it
	licenceBound = 4 * time.Second
	// doctorBound ends everything: two rounds of visits, then the licences.
	doctorBound = 40 * time.Second
	// ClockApart is the time between two looks at a clock; clockReads each look, of which
	// the quickest counts.
	clockApart = 1500 * time.Millisecond
	clockReads = 5
	clockBound = time.Second
	// maxVisits bounds the addresses: a cluster has five nodes, and some have two names.
	maxVisits = 32
)

// Levels of findings.
const (
	LevelOK   = "ok"
	LevelWarn = "warn"
	LevelFail = "fail"
)

// Finding is one thing that was looked at.
type Finding struct {
	Level string `json:"level"`
	// Check is what was looked at; these names do not change.
	Check string `json:"check"`
	// Node is whom it is about: a node's name, or an address.
	Node string `json:"node,omitempty"`
	What string `json:"what"`
	Do   string `json:"do,omitempty"`

	first bool // said before everything else
}

// Findings are what was found so far.
type Findings struct {
	mu   sync.Mutex
	List []Finding
}

func (f *Findings) add(x Finding) {
	f.mu.Lock()
	defer f.mu.Unlock()
	x.What, x.Do = cli.Printable(cli.OneLine(x.What)), cli.Printable(cli.OneLine(x.Do)) // what strangers answer is in it
	f.List = append(f.List, x)
}

func (f *Findings) ok(check, node, format string, args ...any) {
	f.add(Finding{Level: LevelOK, Check: check, Node: node, What: fmt.Sprintf(format, args...)})
}

func (f *Findings) warn(check, node, what, do string) {
	f.add(Finding{Level: LevelWarn, Check: check, Node: node, What: what, Do: do})
}

func (f *Findings) Fail(check, node, what, do string) {
	f.add(Finding{Level: LevelFail, Check: check, Node: node, What: what, Do: do})
}

// sorted are the findings in the order of how much they matter.
func (f *Findings) sorted() []Finding {
	rank := map[string]int{LevelFail: 0, LevelWarn: 1, LevelOK: 2}
	f.mu.Lock()
	defer f.mu.Unlock()
	list := slices.Clone(f.List)
	slices.SortStableFunc(list, func(a, b Finding) int {
		if a.first != b.first {
			return map[bool]int{true: -1, false: 1}[a.first]
		}
		return cmp.Or(rank[a.Level]-rank[b.Level], orderOf(a.Check)-orderOf(b.Check), strings.Compare(a.Check, b.Check), strings.Compare(a.Node, b.Node))
	})
	return list
}

// checks are in the order in which somebody would look: the first that is wrong often is why
// the next ones are.
var checks = []string{"bind", "config", "address", "name", "api", "tls", "token", "cluster", "quorum", "reach", "gossip", "disk", "clock",
	"lag", "backup", "notify", "licence", "pool", "clients", "version", "limits", "alarm", "history"}

func orderOf(check string) int {
	first, _, _ := strings.Cut(check, "/")
	return slices.Index(checks, first)
}

// Doctor examines a cluster from here, and the node of this host if its config is given.
type Doctor struct {
	Findings
	client config.Client
	// server is the config of the node on this host; nil: none was given.
	Server *config.Loaded
	// files are licence files to look at before they are applied.
	files []string
	Now   func() time.Time
	// TryDir tries the disk of a directory.
	TryDir func(ctx context.Context, dir string) cluster.DiskTried

	apart  time.Duration
	visits []*Visit
	dated  map[string]bool // certificates whose dates were judged, by fingerprint

	clusterKey string // asked for with the first bound licence
}

// Report is what comes out.
type Report struct {
	// Examined is when, RFC 3339; From is where.
	Examined string    `json:"examined"`
	From     string    `json:"from"`
	Failed   int       `json:"failed"`
	Warnings int       `json:"warnings"`
	OK       int       `json:"ok"`
	Reached  int       `json:"nodes_reached"`
	Findings []Finding `json:"findings"`
}

// Examine looks at everything. It returns what it has when ctx ends or its own time does.
func (d *Doctor) Examine(ctx context.Context) *Report {
	ctx, cancel := context.WithTimeout(ctx, doctorBound)
	defer cancel()
	if d.Now == nil {
		d.Now = time.Now
	}
	var local sync.WaitGroup
	if d.Server != nil {
		local.Go(func() { d.lookAtConfig(ctx) })
	}
	d.visitAll(ctx, d.addresses())
	d.visitAll(ctx, d.membersFound())
	local.Wait()
	d.lookAtOwnDisk(ctx)
	d.judgeVisits()
	d.judgeCluster()
	for _, f := range d.files {
		d.judgeFile(ctx, f)
	}
	d.askLeader(ctx)
	return d.report()
}

// askLeader looks at what only the leader knows.
func (d *Doctor) askLeader(ctx context.Context) {
	if !d.anyWho() {
		return // that was said
	}
	c, err := d.dialCluster()
	if err != nil {
		d.warn("licence", "", "the leader cannot be asked: "+err.Error(), "correct that setting")
		return
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, licenceBound)
	defer cancel()
	d.judgeLicences(ctx, c.Cluster)
	d.judgeVotes(ctx, c.Client.Membership())
	if ctx.Err() == nil { // else the leader is missing or slow, which is the finding
		d.judgeClients(ctx, c.Cluster)
	}
}

// dialCluster goes by the nodes that answered: on a node the settings may name none.
func (d *Doctor) dialCluster() (*cli.Conn, error) {
	var addresses []string
	for _, v := range d.nodes() {
		if v.Who.ClusterId == d.cluster() {
			addresses = append(addresses, v.given)
		}
	}
	settings := d.client
	settings.Addr = cmp.Or(strings.Join(addresses, ","), settings.Addr)
	return cli.DialCluster(settings, licenceBound)
}

func (d *Doctor) report() *Report {
	r := &Report{Examined: d.Now().UTC().Format(time.RFC3339), From: config.OSHost(), Findings: d.sorted()}
	for _, x := range r.Findings {
		switch x.Level {
		case LevelFail:
			r.Failed++
		case LevelWarn:
			r.Warnings++
		default:
			r.OK++
		}
	}
	answered := map[string]bool{}
	for _, v := range d.visits {
		if id := v.id(); id != "" {
			answered[id] = true
		}
	}
	r.Reached = len(answered)
	return r
}

// addresses are where to begin: those of the settings, and this host's own node.
func (d *Doctor) addresses() []string {
	list := config.SplitList(d.client.Addr)
	if d.Server == nil {
		return list
	}
	own := config.Advertised(d.Server.API.Bind, d.Server.API.Advertise)
	bound := d.Server.API.Bind
	if host, port, err := net.SplitHostPort(bound); err == nil && config.IsWildcard(host) {
		bound = net.JoinHostPort("127.0.0.1", port)
	}
	if d.Server.Origin["client.addr"] == "" {
		list = nil // it is a guess, and here we know better
	}
	if d.Server.TLS.Cert != "" {
		own, bound = "https://"+own, "https://"+bound
	}
	return append(list, own, bound)
}

// membersFound are the API addresses of members that nobody named.
func (d *Doctor) membersFound() (list []string) {
	for _, v := range d.visits {
		for _, m := range v.Who.GetRaftState().GetMembers() {
			if m.ApiAddress != "" {
				list = append(list, cli.WithScheme(v.given, m.ApiAddress))
			}
		}
	}
	return list
}

// visitAll visits those that were not visited yet, all at once.
func (d *Doctor) visitAll(ctx context.Context, addresses []string) {
	var wg sync.WaitGroup
	for _, a := range addresses {
		hostPort, secure, err := client.HostPort(a)
		if err != nil {
			d.Fail("address", a, err.Error(), "write the address as host:port, https://host:port or port@host")
			continue
		}
		seen := func(v *Visit) bool { return v.address == hostPort }
		if slices.ContainsFunc(d.visits, seen) || len(d.visits) >= maxVisits {
			continue
		}
		v := &Visit{given: a, address: hostPort, secure: secure, client: d.client, Apart: d.apart}
		d.visits = append(d.visits, v)
		wg.Go(func() { v.pay(ctx) })
	}
	wg.Wait()
}

// nodes are those that answered the examination, each once, by id.
func (d *Doctor) nodes() []*Visit {
	var list []*Visit
	for _, v := range d.visits {
		if v.Who != nil && !slices.ContainsFunc(list, func(o *Visit) bool { return o.Who.Id == v.Who.Id }) {
			list = append(list, v)
		}
	}
	slices.SortFunc(list, func(a, b *Visit) int { return strings.Compare(a.Who.Id, b.Who.Id) })
	return list
}

// node is what the node with an id says of itself; nil: it did not answer.
func (d *Doctor) node(id string) *pb.ExamineResponse {
	for _, v := range d.visits {
		if v.Who != nil && v.Who.Id == id {
			return v.Who
		}
	}
	return nil
}

// leading is the node that leads by its own word; nil: none that answered.
func (d *Doctor) leading() *pb.ExamineResponse {
	for _, v := range d.nodes() {
		if v.Who.RaftState.GetState() == "leader" {
			return v.Who
		}
	}
	return nil
}

func (r *Report) String() string {
	var b strings.Builder
	for _, x := range r.Findings {
		fmt.Fprintf(&b, "%s %s: %s\n\tdo: %s\n", x.Level, x.Check, x.What, x.Do)
	}
	return b.String()
}
