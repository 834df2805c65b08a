package reports

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/names"
	"github.com/seatkeeper/seatkeeper/lease/usage"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// maxOffset limits a listing's offset, because all skipped leases are held in memory. Paging with page tokens is not
// limited.
const maxOffset = 100_000

// LeasePage is one page of the leases that match a request.
type LeasePage struct {
	Leases []lease.Lease
	Next   string
	Totals *pb.LeaseTotals // nil unless requested
}

// rank is a lease's sort key. A page token encodes the sort key of the last lease on the page. The next page therefore
// neither skips nor repeats leases, even if other leases are granted or released in between.
type rank struct {
	Text    string   `json:"t,omitempty"`
	Version string   `json:"v,omitempty"`
	Number  int64    `json:"n,omitempty"`
	ID      lease.ID `json:"i"`
}

var orders = map[string]func(*lease.Lease) rank{
	"handle":    func(l *lease.Lease) rank { return rank{Number: int64(l.Handle)} },
	"feature":   func(l *lease.Lease) rank { return rank{Text: fold(l.Feature), Version: l.Version} },
	"version":   func(l *lease.Lease) rank { return rank{Version: l.Version} },
	"count":     func(l *lease.Lease) rank { return rank{Number: int64(l.Count)} },
	"user":      func(l *lease.Lease) rank { return rank{Text: fold(l.Principal.User)} },
	"host":      func(l *lease.Lease) rank { return rank{Text: fold(l.Principal.Host)} },
	"display":   func(l *lease.Lease) rank { return rank{Text: fold(l.Principal.Display)} },
	"tenant":    func(l *lease.Lease) rank { return rank{Text: fold(l.Tenant)} },
	"state":     func(l *lease.Lease) rank { return rank{Text: l.State.String()} },
	"since":     func(l *lease.Lease) rank { return rank{Number: int64(l.Since)} },
	"remaining": func(l *lease.Lease) rank { return rank{Number: int64(l.Deadline)} },
}

type rankedLease struct {
	rank
	lease *lease.Lease
}

// ranking keeps the first N leases in a sort order, without storing all leases.
type ranking struct {
	rankOf     func(*lease.Lease) rank
	descending bool
	after      *rank // rank of the last lease on the previous page
	beyond     *rank // leases at or after this rank cannot be on the page
	keep       int
	first      []rankedLease
}

func newRanking(order, token string, keep int) (*ranking, error) {
	name, descending := strings.CutPrefix(cmp.Or(order, "handle"), "-")
	r := &ranking{rankOf: orders[name], descending: descending, keep: keep}
	if r.rankOf == nil {
		return nil, apierror.Invalid(fmt.Sprintf("unknown sort order %.40q; use one of %s, with a leading - to reverse the order",
			order, strings.Join(slices.Sorted(maps.Keys(orders)), ", ")))
	}
	if token != "" {
		text, err := base64.RawURLEncoding.DecodeString(token)
		if err != nil || json.Unmarshal(text, &r.after) != nil {
			return nil, decode.ErrPageToken
		}
	}
	return r, nil
}

func (r rank) token() string {
	text, _ := json.Marshal(r) // plain data: it cannot fail
	return base64.RawURLEncoding.EncodeToString(text)
}

func (r *ranking) compare(a, b rank) int {
	if r.descending {
		a, b = b, a
	}
	return cmp.Or(strings.Compare(a.Text, b.Text), lease.CompareVersions(a.Version, b.Version), cmp.Compare(a.Number, b.Number), cmp.Compare(a.ID, b.ID))
}

func (r *ranking) add(l *lease.Lease) {
	at := r.rankOf(l)
	at.ID = l.ID
	beforePage := r.after != nil && r.compare(at, *r.after) <= 0
	if beforePage || r.beyond != nil && r.compare(at, *r.beyond) >= 0 {
		return
	}
	r.first = append(r.first, rankedLease{at, new(*l)})
	if len(r.first) > 2*r.keep {
		r.trim()
	}
}

func (r *ranking) trim() {
	slices.SortFunc(r.first, func(a, b rankedLease) int { return r.compare(a.rank, b.rank) })
	if len(r.first) > r.keep {
		r.beyond = new(r.first[r.keep].rank)
		r.first = r.first[:r.keep]
	}
}

// SortLeases sorts a complete listing as Leases would. A client that needs all pages uses it, because Leases scans every lease
// for each page.
func SortLeases(list []*pb.LeaseEntry, order string) error {
	r, err := newRanking(order, "", 0)
	if err != nil {
		return err
	}
	ranks := make(map[*pb.LeaseEntry]rank, len(list))
	for _, e := range list {
		at := r.rankOf(sortKeysOf(e))
		at.ID = lease.ID(e.Id)
		ranks[e] = at
	}
	slices.SortFunc(list, func(a, b *pb.LeaseEntry) int { return r.compare(ranks[a], ranks[b]) })
	return nil
}

// sortKeysOf returns a lease that sorts like the listed one. Its times are only good for comparisons.
func sortKeysOf(e *pb.LeaseEntry) *lease.Lease {
	l := &lease.Lease{Handle: lease.Handle(e.Handle), Tenant: e.Tenant, Feature: e.Feature, Version: e.Version, Count: int(e.Count),
		Principal: lease.Principal{User: e.User, Host: e.Host, Display: e.Display}, Deadline: lease.Time(e.RemainingMs)}
	l.State, _ = lease.ParseState(e.State)
	since, _ := time.Parse(time.RFC3339, e.Since)
	l.Since = lease.Date(since.Unix()<<24 + int64(e.Handle)) // within a second, handles tell the order of the grants

	switch until, _ := time.Parse(time.RFC3339, e.GetUntil()); {
	case l.State == lease.Expiring:
		l.Deadline = lease.Time(e.GraceMs) - math.MaxUint32
	case e.RemainingMs == math.MaxUint32: // the field cannot hold the time
		l.Deadline = lease.Time(max(until.UnixMilli(), math.MaxUint32))
	}
	return l
}

// Leases searches, sorts and counts the leases that match the filter.
func (s *Service) Leases(ctx context.Context, r *pb.LeasesRequest, f lease.Filter, size int) (page LeasePage, err error) {
	if r.GetOffset() > maxOffset {
		return page, apierror.Invalid(fmt.Sprintf("offset is %d, but the maximum is %d; use page_token to continue", r.GetOffset(), maxOffset))
	}
	search, err := parseSearch(r.GetSearch())
	if err != nil {
		return page, err
	}
	ranked, err := newRanking(r.GetSort(), r.GetPageToken(), int(r.GetOffset())+size)
	if err != nil {
		return page, err
	}
	count := leaseCount{feature: f.Feature, users: map[tenantUser]bool{}, draws: map[uint32]bool{}}
	err = s.eachLease(ctx, f, func(l *lease.Lease) {
		if !search.matches(l.Handle, l.Principal, l.Feature, l.InstanceID) {
			return
		}
		ranked.add(l)
		if r.GetTotals() {
			count.add(l)
		}
	})
	if err != nil {
		return page, err
	}
	ranked.trim()
	for _, x := range ranked.first[min(int(r.GetOffset()), len(ranked.first)):] {
		page.Leases = append(page.Leases, *x.lease)
	}
	if ranked.beyond != nil {
		page.Next = ranked.first[len(ranked.first)-1].token()
	}
	if r.GetTotals() {
		page.Totals = &pb.LeaseTotals{Leases: uint32(count.leases), Seats: uint32(count.unshared + count.shared.Seats), Users: uint32(count.people())}
	}
	return page, nil
}

// eachLease runs the callback for each lease that matches the filter. It releases the state machine's lock after each
// page, so that log entries can be applied in between.
func (s *Service) eachLease(ctx context.Context, f lease.Filter, visit func(*lease.Lease)) error {
	if !s.leaseSlots.Take(ctx, f.Tenant) {
		return errBusy
	}
	defer s.leaseSlots.Release(f.Tenant)
	for cursor := uint64(0); ctx.Err() == nil; {
		var page []lease.Lease
		s.node.ReadStale(func(ld *lease.Ledger) { page, cursor = ld.Leases(f, cursor, decode.MaxPage) })
		for i := range page {
			visit(&page[i])
		}
		if cursor == 0 {
			return nil
		}
	}
	return errBusy
}

type leaseCount struct {
	feature          string // the feature that the listing selects, if any
	leases, unshared int
	shared           usage.Charges
	users            map[tenantUser]bool
	draws            map[uint32]bool
}

type tenantUser struct{ tenant, user string }

// people counts the users, with all spellings of one as a single user.
func (c *leaseCount) people() int {
	rows := names.NewRows(names.User)
	for x := range c.users {
		rows.Add(x.tenant, x.user)
	}

	people := map[tenantUser]bool{}
	for x := range c.users {
		people[tenantUser{x.tenant, rows.Label(x.tenant, x.user)}] = true
	}
	return len(people)
}

func (c *leaseCount) add(l *lease.Lease) {
	c.leases++
	c.users[tenantUser{l.Tenant, l.Principal.User}] = true
	switch {
	case l.Drawn != nil && l.Drawn.Feature == c.feature: // count the license tokens or suite seats that pay for the lease
		if !c.draws[l.Drawn.ID] {
			c.unshared += l.Drawn.Seats
		}
		c.draws[l.Drawn.ID] = true
	case l.Sharers == 0:
		c.unshared += l.Count
	default:
		c.shared.Change(l.Charge, l.Count, true)
	}
}
