package alarms

import (
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Node is the part of a cluster.Node that a Source reads.
type Node interface {
	ID() string
	Leader() (fsm.Epoch, bool)
	Peers() []cluster.Peer
	Access() (*access.Table, lease.Date)
	Autopilot() (cluster.Autopilot, error)
	Raised() []lease.Alarm
	WantedVoters() int
	Shares(tenant string) []history.Share
	CertificateEnds() []cluster.CertificateEnd
	DeniedRecently(tenant, feature string, today lease.Date) bool
}

// Source gathers the facts on a running node.
type Source struct {
	// Node may be nil, which leaves only the facts from the ledger.
	Node Node
	// Backups describes the node's automatic backups. It may be nil.
	Backups func() *pb.BackupStatus
}

// Scope selects the alarms that one reader sees. The zero value selects all alarms.
type Scope struct {
	// Tenant and Vendor limit the alarms about licenses and seats. An empty value means all.
	Tenant, Vendor string
	// Reader is the reader's access token. It may be nil.
	Reader *access.Token
	// HideNodes leaves out the alarms about nodes if the reader is scoped to a tenant.
	HideNodes bool
}

// readsState reports whether the reader may know about products, and about access tokens other than its own.
func (s Scope) readsState() bool {
	return s.Reader == nil || slices.Contains([]access.Role{access.Viewer, access.Operator, access.Manager, access.Admin}, s.Reader.Role)
}

// tokens returns the access tokens that the reader may hear about. Tokens without a tenant can serve every tenant, so a
// reader who has no tenant hears about them whichever tenant it has selected. Only a reader who may list a token learns
// what it is for.
func (s Scope) tokens(table *access.Table, today lease.Date) (list []access.Token) {
	if !s.readsState() {
		return []access.Token{*s.Reader}
	}
	add := func(x *access.Token) {
		if TokenNeedsAttention(x, today.Time()) {
			list = append(list, *x)
		}
	}
	if s.Tenant == "" && s.wide() {
		for x := range table.Expiring() {
			if x.Expires.Time().Sub(today.Time()) > Notice {
				break
			}
			add(x)
		}
	}
	if s.Tenant != "" {
		for x := range table.OfTenant(s.Tenant) {
			add(x)
		}
	}
	if s.Tenant != "" && s.wide() {
		for x := range table.OfTenant("") {
			add(x)
		}
	}
	list = withoutReplaced(list, table)
	for i := range list {
		if s.Reader != nil && !s.Reader.Manages(&list[i]) {
			list[i].User = ""
			list[i].Description = ""
		}
	}
	return list
}

// wide reports whether the reader is not limited to one tenant.
func (s Scope) wide() bool { return s.Reader == nil || s.Reader.Tenant == "" }

func (s Scope) hidesNodes() bool { return s.HideNodes && !s.wide() }

// Reading is what the rules need from the ledger.
type Reading struct {
	// Pools has the pools of the scope.
	Pools     []lease.PoolStatus
	scope     Scope
	today     lease.Date
	raised    []lease.Alarm
	products  []lease.Product
	removable map[string]string
	places    func() []lease.Places // may be nil
	// tables is nil if the reader may not know about other tenants.
	tables []lease.TableUse
}

// Read copies the facts of a scope from the ledger. It is the only step that needs the state machine's lock.
func Read(ld *lease.Ledger, scope Scope) Reading {
	r := Reading{scope: scope, today: ld.Calendar(), Pools: ld.Pools(scope.Tenant)}
	if scope.Vendor == "" {
		r.raised = ld.Raised(scope.Tenant)
	} else {
		r.raised = ld.RaisedFor(scope.Tenant, scope.Vendor)
		r.Pools = slices.DeleteFunc(r.Pools, func(p lease.PoolStatus) bool { return p.Vendor != scope.Vendor })
	}
	r.removable = removableLicenses(ld, r.Pools)
	if slices.ContainsFunc(r.Pools, func(p lease.PoolStatus) bool { return p.NamedUsers }) {
		r.places = ld.PlacesUntil(scope.Tenant, lease.DateOf(r.today.Time().Add(Notice)))
	}
	if scope.readsState() {
		r.products = ld.Products(scope.Tenant)
	}
	if scope.hidesNodes() {
		r.raised = slices.DeleteFunc(r.raised, func(a lease.Alarm) bool { return a.Kind == lease.AlarmCalendar })
	}
	r.readTables(ld)
	return r
}

func (r *Reading) readTables(ld *lease.Ledger) {
	if r.scope.wide() && r.scope.readsState() {
		r.tables = ld.SharedTables()
	}
}

// ReadFaults is like Read for all tenants, but leaves out their pools and products. The reader's access token may be nil.
func ReadFaults(ld *lease.Ledger, reader *access.Token) Reading {
	r := Reading{scope: Scope{Reader: reader}, today: ld.Calendar(), raised: ld.Raised("")}
	r.readTables(ld)
	return r
}

// Facts adds what the node knows to a reading of its ledger.
func (s Source) Facts(r Reading) *Facts {
	f := &Facts{Today: r.today.Time(), Now: time.Now(), Raised: r.raised, Pools: encode.Pools(r.Pools), Products: r.products, Removable: r.removable,
		SelectsTenant: r.scope.wide()}
	if r.places != nil {
		f.Places = slices.DeleteFunc(r.places(), func(p lease.Places) bool { return r.scope.Vendor != "" && p.Vendor != r.scope.Vendor })
	}
	n := s.Node
	if n == nil {
		return f
	}
	table, _ := n.Access()
	f.Denied = func(tenant, feature string) bool { return n.DeniedRecently(tenant, feature, r.today) }
	f.Tokens = r.scope.tokens(table, r.today)
	if r.scope.wide() {
		f.Shares = n.Shares(r.scope.Tenant)
	} else {
		f.Shares = n.Shares(r.scope.Reader.Tenant)
	}
	if r.tables != nil {
		tokens := lease.TableUse{Name: "access tokens", Used: table.Valid(r.today), Limit: access.MaxTokens}
		f.Tables = append(slices.Clip(r.tables), tokens)
	}
	if r.scope.hidesNodes() {
		return f
	}
	_, led := n.Leader()
	f.Raised = slices.Concat(f.Raised, n.Raised())
	f.Node = n.ID()
	f.Leaderless = !led
	f.Peers = n.Peers()
	f.WantedVoters = n.WantedVoters()
	f.Certificates = n.CertificateEnds()
	f.Health, _ = n.Autopilot() // empty on a follower
	for _, member := range f.Health.Servers {
		if member.ID == f.Node && s.Backups != nil {
			f.Backups = s.Backups()
			f.Leading = time.Since(member.StableSince)
		}
	}
	return f
}
