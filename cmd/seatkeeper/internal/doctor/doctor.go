package doctor

import (
	"cmp"
	"context"
	"fmt"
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

// These limits apply to one run of doctor. Doctor contacts addresses in parallel, so the timeouts for different
// addresses do not add up.
const (
	connectTimeout = 2 * time.Second
	healthTimeout  = 2 * time.Second
	examineTimeout = 6 * time.Second // includes the time that the node needs to probe its peers
	leaderTimeout  = 4 * time.Second
	// doctorTimeout limits a whole run of doctor. A run contacts the nodes in three rounds and then queries the leader.
	doctorTimeout = 40 * time.Second
	// clockApart is the interval between the two samples of a node's clock. For each sample, doctor sends clockReads
	// requests and keeps the fastest response.
	clockApart   = 1500 * time.Millisecond
	clockReads   = 5
	clockTimeout = time.Second
	// maxVisits limits the number of addresses that doctor contacts. A cluster usually has at most five nodes, and some
	// nodes have two addresses.
	maxVisits = 32
)

// These are the severity levels of doctor's findings.
const (
	LevelOK   = "ok"
	LevelWarn = "warn"
	LevelFail = "fail"
	LevelSkip = "skip" // the caller's role does not allow the check
)

// Finding is the result of one check.
type Finding struct {
	Level string `json:"level"`
	// Check is the name of the check that produced the finding. Scripts rely on check names, so the names must not
	// change.
	Check string `json:"check"`
	// Node is the name or address of the node that the finding is about.
	Node string `json:"node,omitempty"`
	What string `json:"what"`
	Do   string `json:"do,omitempty"`
	// Alarm is the kind of the alarm that the finding reports, if any.
	Alarm string `json:"alarm,omitempty"`

	first    bool   // list this finding before all others
	expiring string // the fingerprint of the certificate whose expiry the finding reports
}

// Findings collects the results of doctor's checks, and is safe for concurrent use.
type Findings struct {
	mu   sync.Mutex
	List []Finding
}

func (f *Findings) add(x Finding) {
	f.mu.Lock()
	defer f.mu.Unlock()
	x.What, x.Do = cli.Printable(cli.OneLine(x.What)), cli.Printable(cli.OneLine(x.Do)) // the text may quote untrusted responses
	x.Node = cli.OneLine(x.Node)
	f.List = append(f.List, x)
}

func (f *Findings) ok(check, node, format string, args ...any) {
	f.add(Finding{Level: LevelOK, Check: check, Node: node, What: fmt.Sprintf(format, args...)})
}

func (f *Findings) warn(check, node, what, do string) {
	f.add(Finding{Level: LevelWarn, Check: check, Node: node, What: what, Do: do})
}

func (f *Findings) skip(check, node, what string) {
	f.add(Finding{Level: LevelSkip, Check: check, Node: node, What: what})
}

func (f *Findings) Fail(check, node, what, do string) {
	f.add(Finding{Level: LevelFail, Check: check, Node: node, What: what, Do: do})
}

// sorted returns the findings with the most important first.
func (f *Findings) sorted() []Finding {
	rank := map[string]int{LevelFail: 0, LevelWarn: 1, LevelSkip: 2, LevelOK: 3}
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

// Findings of the same severity are listed in the order of these check names. A failure of an earlier check often
// explains the failures of later ones.
var checks = []string{"bind", "config", "address", "name", "api", "tls", "token", "cluster", "quorum", "reach", "gossip", "disk", "clock",
	"lag", "backup", "audit", "notify", "sso", "licence", "pool", "clients", "version", "limits", "alarm", "history"}

func orderOf(check string) int {
	first, _, _ := strings.Cut(check, "/")
	return slices.Index(checks, first)
}

// Doctor examines a cluster from this host. If Doctor is given a node's config file, Doctor also checks that node's
// settings, certificates and disk.
type Doctor struct {
	Findings
	client config.Client
	// defaultTenant is true if no setting has selected a tenant.
	defaultTenant bool
	// defaultAddress is true if doctor found neither a configuration file nor an address in a setting or saved connection.
	defaultAddress bool
	// Server is the config of the node on this host, or nil if none was given.
	Server *config.Loaded
	// savedMembers holds the addresses in client.Addr that the node on this host has saved.
	savedMembers []string
	// tokenHint ends the findings about a missing or refused access token.
	tokenHint string
	// foreignAddresses holds a finding for each advertised address that does not belong to this host.
	foreignAddresses []Finding
	// The files field names license files that the user wants to check before installing them.
	files    []string
	readFile func(name string, limit int64) ([]byte, error)
	Now      func() time.Time
	// TryDir measures the free space and fsync latency of a directory's disk.
	TryDir func(ctx context.Context, dir string) cluster.DiskTried

	apart        time.Duration
	visits       []*Visit
	checkedCerts map[string]bool // fingerprints of the certificates whose dates have been checked
	reported     map[alarmKey]bool

	clusterKey string // fetched only when doctor checks a license that is bound to a cluster
}

// Report is the result of one run of doctor.
type Report struct {
	// Examined is the time when doctor ran, in RFC 3339 format. From is the host where doctor ran.
	Examined string    `json:"examined"`
	From     string    `json:"from"`
	Failed   int       `json:"failed"`
	Warnings int       `json:"warnings"`
	OK       int       `json:"ok"`
	Reached  int       `json:"nodes_reached"`
	Findings []Finding `json:"findings"`
	Skipped  int       `json:"skipped"`
}

// Examine runs all checks. If ctx is canceled or time runs out, Examine returns the findings collected so far.
func (d *Doctor) Examine(ctx context.Context) *Report {
	ctx, cancel := context.WithTimeout(ctx, doctorTimeout)
	defer cancel()
	if d.Now == nil {
		d.Now = time.Now
	}
	var local sync.WaitGroup
	if d.Server != nil {
		local.Go(func() { d.checkConfig(ctx) })
	}
	d.visitAll(ctx, d.addresses(), nil)
	addresses, members := d.membersFound()
	if len(addresses) == 0 {
		addresses = d.savedMembers
	}
	d.visitAll(ctx, addresses, members)
	d.visitThroughOthers(ctx)
	local.Wait()
	d.reportForeignAddresses()
	d.checkOwnDisk(ctx)
	d.checkVisits()
	d.checkCluster()
	for _, f := range d.files {
		d.checkFile(ctx, f)
	}
	d.askLeader(ctx)
	return d.report()
}

// askLeader runs the checks that need data from the leader.
func (d *Doctor) askLeader(ctx context.Context) {
	me := d.limitedCaller()
	if !d.anyExamined() && me == nil {
		return // the unreachable nodes have already been reported
	}
	c, err := d.dialCluster()
	if err != nil {
		d.warn("licence", "", "cannot query the leader: "+err.Error(), "correct that setting")
		return
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	if me != nil {
		d.checkAs(ctx, c, me)
		return
	}
	d.checkLicenses(ctx, c.Cluster)
	d.checkVotes(ctx, c.Client.Membership())
	if ctx.Err() == nil { // a timeout means that the leader is missing or slow, and that has already been reported
		d.checkClients(ctx, c.Cluster)
	}
}

// dialCluster connects to the cluster through the nodes that have responded. The client settings are only a fallback,
// because a node's config file may not list any client addresses.
func (d *Doctor) dialCluster() (*cli.Conn, error) {
	var addresses []string
	for _, v := range d.nodes() {
		if v.Who.ClusterId == d.cluster() {
			addresses = append(addresses, v.given)
		}
	}
	for _, v := range d.visits {
		if v.caller != nil && v.clusterID() == d.cluster() {
			addresses = append(addresses, v.given)
		}
	}
	settings := d.client
	settings.Addr = cmp.Or(strings.Join(addresses, ","), settings.Addr)
	return d.dial(settings, leaderTimeout)
}

// dial connects to the cluster. If any member is unreachable from this host, the client asks nodes to forward its
// requests instead of redirecting them. Forwarding avoids wasting time on a redirect to the unreachable member.
func (d *Doctor) dial(settings config.Client, timeout time.Duration) (*cli.Conn, error) {
	cfg, err := cli.SDKConfig(settings)
	if err != nil {
		return nil, err
	}
	cfg.CallTimeout = timeout
	cfg.Forward = cfg.Forward || slices.ContainsFunc(d.visits, d.hidden)
	c, err := cli.NewClientOf(cfg)
	if err != nil {
		return nil, err
	}
	return cli.ConnOf(c), nil
}

func (d *Doctor) report() *Report {
	r := &Report{Examined: d.Now().UTC().Format(time.RFC3339), From: config.OSHost(), Findings: d.sorted()}
	for _, x := range r.Findings {
		switch x.Level {
		case LevelFail:
			r.Failed++
		case LevelWarn:
			r.Warnings++
		case LevelSkip:
			r.Skipped++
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

// membersFound returns the API addresses of all members that the examined nodes know. The second result maps each
// address to the member's ID.
func (d *Doctor) membersFound() (list []string, members map[string]string) {
	members = map[string]string{}
	for _, v := range d.visits {
		for _, m := range v.Who.GetRaftState().GetMembers() {
			if m.ApiAddress != "" {
				address := config.WithScheme(v.given, m.ApiAddress)
				list, members[address] = append(list, address), m.Id
			}
		}
	}
	return list, members
}

// visitAll examines all new addresses in parallel. The members argument maps an address to the ID of the member that is
// expected there.
func (d *Doctor) visitAll(ctx context.Context, addresses []string, members map[string]string) {
	var wg sync.WaitGroup
	for _, a := range addresses {
		hostPort, _, err := client.HostPort(a)
		if err != nil {
			d.Fail("address", a, err.Error(), "write the address as host:port, https://host:port or port@host")
			continue
		}
		seen := func(v *Visit) bool { return v.address == hostPort }
		if slices.ContainsFunc(d.visits, seen) || len(d.visits) >= maxVisits {
			continue
		}
		v := &Visit{given: a, address: hostPort, secure: d.client.UsesTLS(a), client: d.client, Apart: d.apart, member: members[a]}
		d.visits = append(d.visits, v)
		wg.Go(func() { v.run(ctx) })
	}
	wg.Wait()
}

// The nodes method returns one result for each examined node, sorted by node ID. If a node was reached at several
// addresses, its advertised address is preferred, because the others may be load balancers.
func (d *Doctor) nodes() []*Visit {
	var list []*Visit
	for _, v := range d.visits {
		if v.Who == nil {
			continue
		}
		switch i := slices.IndexFunc(list, func(o *Visit) bool { return o.Who.Id == v.Who.Id }); {
		case i < 0:
			list = append(list, v)
		case v.address == list[i].Who.Api.GetAdvertise():
			list[i] = v
		}
	}
	slices.SortFunc(list, func(a, b *Visit) int { return strings.Compare(a.Who.Id, b.Who.Id) })
	return list
}

// The node method returns the diagnostics that the given node sent, or nil if that node did not respond.
func (d *Doctor) node(id string) *pb.ExamineResponse {
	for _, v := range d.nodes() {
		if v.Who.Id == id {
			return v.Who
		}
	}
	return nil
}

// The leading method returns the node that claims to be the leader, or nil if no reachable node does.
func (d *Doctor) leading() *pb.ExamineResponse {
	for _, v := range d.nodes() {
		if v.Who.RaftState.GetState() == "leader" {
			return v.Who
		}
	}
	return nil
}

// days formats a duration in whole days, rounded down.
func days(d time.Duration) string { return cli.Plural(int(d.Hours()/24), "day") }

func (r *Report) String() string {
	var b strings.Builder
	for _, x := range r.Findings {
		fmt.Fprintf(&b, "%s %s: %s\n\tdo: %s\n", x.Level, x.Check, x.What, x.Do)
	}
	return b.String()
}
