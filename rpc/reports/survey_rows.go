package reports

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/plan"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// row is one thing that the customer buys from one server: a pool, or a bundle of pools, which is a package or a product.
type row struct {
	*pb.RenewalPool
	// A pool has a feature and a use. Its licensed seats include those that packages provide.
	feature  *featureUse
	use      *poolUse
	licensed int
	has      func(lease.Edition) bool // reports whether the row includes an edition of the feature
	packaged []*row
	// A bundle has parts. The product is nil for a package.
	parts   []part
	product *lease.Product
	// tiers has the products that include the row, in the order in which they cover its need.
	tiers []*row
	// hidden is true for the only pool of a product that has the same name.
	hidden bool

	// These fields are set by survey.evaluate, even if the row has too little evidence to show a recommendation.
	need                             plan.Recommendation
	observed                         lease.Date
	observedWithNames                lease.Date // of a pool, from featureUse.namesFrom on
	named                            namedUsers
	reserved                         int      // the seats that the policy reserves
	reservationWarnings              []string // of a pool; they also hold for the bundles that have it
	withheld                         string
	assumedCapacity, unknownCapacity bool
	// remarks are the warnings of a pool that do not withhold the saving.
	remarks []string
}

// part is a row of which one seat of a bundle has some seats.
type part struct {
	*row
	each int
}

func newRow(c lease.Capacity) *row {
	return &row{licensed: c.Seats, RenewalPool: &pb.RenewalPool{Tenant: c.Tenant, Vendor: c.Vendor, Feature: c.Feature, Version: c.Version,
		Variant: c.Variant, Server: c.Source.Server, Seats: int32(max(c.Seats, 0)), Uncounted: c.Seats == lease.Unlimited,
		Expiry: encode.Date(c.Expiry), ExpiryUnknown: c.ExpiryUnknown, PaidBy: c.PaidBy}}
}

// rows returns all rows without their figures, with the products that existed just before a date. A bundle comes after its parts.
func (s *survey) rows(date lease.Date) (all []*row) {
	named := map[tenantFeature][]*row{}
	add := func(rows ...*row) {
		for _, x := range rows {
			key := tenantFeature{x.Tenant, x.Feature}
			named[key] = append(named[key], x)
			all = append(all, x)
		}
	}
	for _, features := range s.features {
		for _, f := range features {
			if s.selectsVendor(f.source.Vendor) { // otherwise no log says that a mirrored feature is this vendor's
				add(f.rows()...)
			}
		}
	}
	for i := range s.packages {
		if x := packageRow(&s.packages[i], named); x != nil {
			add(x)
		}
	}
	// A product that names its server takes its features first. A higher tier, which has more features, precedes a lower one.
	products := slices.DeleteFunc(slices.Clone(s.products), func(p lease.Product) bool { return !p.OwnedBefore(date) })
	slices.SortStableFunc(products, func(a, b lease.Product) int {
		priceOfA, _ := a.PriceBefore(s.today)
		priceOfB, _ := b.PriceBefore(s.today)
		return cmp.Or(cmp.Compare(b.Server, a.Server), cmp.Compare(len(b.Features), len(a.Features)), cmp.Compare(priceOfB, priceOfA))
	})
	var bundles []*row
	for i := range products {
		bundles = append(bundles, productRows(&products[i], named)...)
	}
	for _, x := range bundles {
		if len(x.decisive()) == 0 {
			all = append(all, x.addUnseenPool())
		}
		all = append(all, x)
	}
	return all
}

// rows returns the pools of a feature. A renewal often raises the version, so a pool's row includes the use of other
// versions unless they are licensed too.
func (f *featureUse) rows() (rows []*row) {
	every := func(lease.Edition) bool { return true }
	add := func(c lease.Capacity, use *poolUse, has func(lease.Edition) bool) {
		c.Tenant, c.Vendor, c.Feature = f.source.Tenant, f.source.Vendor, f.source.Feature
		c.Source.Server = cmp.Or(f.source.Server, f.source.Host)
		x := newRow(c)
		x.feature = f
		x.use = use
		x.has = has
		x.SeatsUnknown = len(f.licensed) == 0 && f.logged()
		x.ExpiryUnknown = x.ExpiryUnknown || x.SeatsUnknown
		rows = append(rows, x)
	}
	all := slices.Clone(f.licensed)
	for name, use := range f.pools {
		if use.used() && !slices.ContainsFunc(f.licensed, func(c lease.Capacity) bool { return nameOf(c) == name }) {
			all = append(all, lease.Capacity{Version: name.Version, Variant: name.Variant})
		}
	}
	slices.SortFunc(all, func(a, b lease.Capacity) int {
		return cmp.Or(lease.CompareVersions(a.Version, b.Version), cmp.Compare(a.Version, b.Version), cmp.Compare(a.Variant, b.Variant))
	})
	valid := slices.DeleteFunc(slices.Clone(all), func(c lease.Capacity) bool { return c.Seats == 0 })
	versions := map[string]int{} // by edition
	for _, c := range valid {
		versions[c.Variant]++
	}
	switch {
	case len(all) == 0:
	case len(valid) == 0:
		add(all[len(all)-1], &f.all, every)
	case len(valid) == 1:
		add(valid[0], &f.all, every)
	case f.logged() || versions[""] == 0 && f.editions[""].used(): // the records do not say which pool was used
		sum := valid[0]
		for _, c := range valid[1:] {
			sum.Add(c)
		}
		sum.Version, sum.Variant = "", ""
		add(sum, &f.all, every)
	default:
		for _, c := range all {
			if versions[c.Variant] == 1 && c.Seats != 0 {
				add(c, entry(f.editions, c.Variant), func(e lease.Edition) bool { return e.Variant == c.Variant })
			} else if versions[c.Variant] != 1 && (c.Seats != 0 || f.pools[nameOf(c)].used()) {
				add(c, entry(f.pools, nameOf(c)), func(e lease.Edition) bool { return e == nameOf(c) })
			}
		}
	}
	return rows
}

// packageRow returns the row of a package, and takes its seats out of the rows of its components. It returns nil if the
// survey has none of them.
func packageRow(p *lease.PackageCapacity, named map[tenantFeature][]*row) *row {
	bundle := newRow(p.Capacity)
	for _, c := range p.Components {
		i := slices.IndexFunc(named[tenantFeature{c.Tenant, c.Feature}], func(x *row) bool {
			samePool := x.Version == "" || lease.CompareVersions(x.Version, c.Version) == 0 && x.Variant == c.Variant
			return x.feature != nil && x.Vendor == c.Vendor && x.licensed != 0 && samePool
		})
		if i < 0 {
			continue
		}
		x := named[tenantFeature{c.Tenant, c.Feature}][i]
		x.packaged = append(x.packaged, bundle)
		bundle.parts = append(bundle.parts, part{x, max(1, c.Seats/max(1, p.Seats))})
		bundle.Features = append(bundle.Features, c.Feature)
		if len(x.packaged) == 1 && c.Seats == x.licensed {
			x.PaidBy = cmp.Or(x.PaidBy, p.Feature)
		} else {
			taken := min(x.Seats, int32(max(c.Seats, 0)))
			x.Seats -= taken
			x.PackagedSeats += taken
		}
	}
	if len(bundle.parts) == 0 {
		return nil
	}
	return bundle
}

// productRows returns a row for each server that has features of a product, or one row without parts.
func productRows(p *lease.Product, named map[tenantFeature][]*row) (rows []*row) {
	byServer := map[string][]part{}
	for _, feature := range p.Features {
		candidates := named[tenantFeature{p.Tenant, feature}]
		for _, x := range candidates {
			sameVendor := x.Vendor == p.Vendor || x.Vendor == lease.UnknownVendor
			sameServer := p.Server == "" || history.SameServer(p.Server, x.Server) || x.Server == "" && len(candidates) == 1
			shared := len(x.tiers) > 0 && x.tiers[0].product.Server == p.Server
			if sameVendor && sameServer && (x.PaidBy == "" || shared) {
				server := cmp.Or(p.Server, x.Server)
				byServer[server] = append(byServer[server], part{x, 1})
			}
		}
	}
	if unnamed := byServer[""]; len(byServer) == 2 && unnamed != nil { // a log without a server's name belongs to the only one
		delete(byServer, "")
		for server := range byServer {
			byServer[server] = append(byServer[server], unnamed...)
		}
	}
	if len(byServer) == 0 {
		byServer[p.Server] = nil
	}
	for _, server := range slices.Sorted(maps.Keys(byServer)) {
		bundle := &row{product: p, parts: byServer[server], RenewalPool: &pb.RenewalPool{Tenant: p.Tenant, Vendor: p.Vendor, Feature: p.Name,
			Server: server, Features: p.Features}}
		if len(bundle.parts) > 0 {
			bundle.Server = cmp.Or(bundle.parts[0].Server, server)
		}
		if len(byServer) > 1 { // the entered seats cannot be divided among the servers
			withoutSeats := *p
			withoutSeats.Seats = nil
			bundle.product = &withoutSeats
		}
		for _, x := range bundle.parts {
			x.PaidBy = p.Name
			x.tiers = append(x.tiers, bundle)
			x.hidden = x.hidden || len(bundle.parts) == 1 && x.Feature == p.Name
		}
		rows = append(rows, bundle)
	}
	return rows
}

// addUnseenPool gives a product a hidden pool that represents its features without records, and returns that pool.
func (x *row) addUnseenPool() *row {
	f := newFeatureUse(&hv1.Pool{Tenant: x.Tenant, Vendor: x.Vendor, Feature: x.Features[0], Server: x.Server})
	unseen := newRow(lease.Capacity{Tenant: x.Tenant, Vendor: x.Vendor, PaidBy: x.Feature})
	if len(x.parts) == 0 { // otherwise the name may be that of a pool with records
		unseen.Feature = x.Features[0]
	}
	unseen.feature = f
	unseen.use = &f.all
	unseen.has = func(lease.Edition) bool { return unseen.Feature != "" }
	unseen.tiers = []*row{x}
	unseen.hidden = true
	unseen.SeatsUnknown = true
	unseen.ExpiryUnknown = true
	x.parts = append(x.parts, part{unseen, 1})
	return unseen
}

// selected returns the rows that the request asks for, sorted. A feature's rows come with those of the bundles that have it.
func (s *survey) selected(rows []*row) []*row {
	rows = slices.DeleteFunc(rows, func(x *row) bool {
		named := s.feature == "" || x.Feature == s.feature || slices.Contains(x.Features, s.feature)
		return x.hidden || !named || !s.selectsServer(cmp.Or(x.Server, x.mirror()))
	})
	slices.SortFunc(rows, func(a, b *row) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(strings.ToLower(a.Feature), strings.ToLower(b.Feature)),
			cmp.Compare(a.Feature, b.Feature), cmp.Compare(a.Vendor, b.Vendor), cmp.Compare(a.Server, b.Server),
			lease.CompareVersions(a.Version, b.Version), cmp.Compare(a.Version, b.Version), cmp.Compare(a.Variant, b.Variant),
			cmp.Compare(len(b.parts), len(a.parts)), cmp.Compare(a.mirror(), b.mirror()))
	})
	return rows
}

func (x *row) mirror() string { return x.pools()[0].feature.source.Mirror }

// pools returns the row itself if it is a pool, and otherwise the pools in it.
func (x *row) pools() (list []*row) {
	if x.feature != nil {
		return []*row{x}
	}
	for _, p := range x.parts {
		list = append(list, p.pools()...)
	}
	return list
}
