package lease

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease/names"
)

// A license with the term NamedUsers sells places for people. The list of a product holds the users whom its INCLUDE rules
// name, and its first names have the places. Seats are counted as in any other pool.

// hasNamedSeats reports whether only users with a place may take a pool's seats. A suite's components follow the suite.
func (k *PoolKey) hasNamedSeats() bool { return k.NamedUsers && !k.Draw.Suite }

// checkNamedUsers refuses the terms that would let more people work than an entitlement names.
func (e *Entitlement) checkNamedUsers() *Refusal {
	wrong := ""
	switch {
	case !e.NamedUsers:
		return nil
	case e.Uncounted:
		wrong = "cannot be uncounted"
	case e.Overdraft > 0:
		wrong = "cannot have an overdraft"
	case e.Draw != Draw{}:
		wrong = "cannot cost license tokens"
	case len(e.Package.Components) > 0 && !e.Package.Suite:
		wrong = "cannot be a package, because each component would have its own list of names; use a suite"
	case e.Share.By != MaskUser || e.Share.Total != e.Share.MaxSessions:
		wrong = fmt.Sprintf("needs a sharing rule such as \"share: user max %d total %[1]d\", so that all programs of a user share one seat", MaxShareSessions)
	default:
		return nil
	}
	return refuse(Invalid, "feature %s: an entry for named users %s", e.Feature, wrong)
}

// userNames numbers the users whom a policy names exactly, so that a list of any length is a small bit set.
type userNames struct {
	fold       bool
	rules      NameRules
	number     map[string]int
	keys       names.Index[string] // the keys in number
	names      []string            // by number, as first written
	ofSubject  map[uint16][]int    // the user or the members of a group, in their order
	hasPattern map[uint16]bool     // the subjects that also match users whom they do not name
}

func (u *userNames) key(name string) string {
	if u.fold {
		return names.Fold(name)
	}
	return name
}

// keyOfClient returns the one name whose place a client can use. Its own spelling comes first, if the policy has it.
func (u *userNames) keyOfClient(who Principal) string {
	if u.rules != CurrentNameRules {
		return u.keyOfClientV9(who)
	}
	switch exact, others := u.keys.Matching(UserNameOf(who)); {
	case exact != nil:
		return exact[0]
	case others != nil:
		return others[0]
	}
	return u.key(who.User)
}

func (u *userNames) add(subject uint16, name string) {
	if strings.ContainsAny(name, "*?") {
		u.hasPattern[subject] = true
		return
	}
	n, known := u.number[u.key(name)]
	if !known {
		n = len(u.names)
		u.number[u.key(name)] = n
		u.keys.Add(names.User(name), u.key(name))
		u.names = append(u.names, name)
	}
	u.ofSubject[subject] = append(u.ofSubject[subject], n)
}

func (t *tenantRules) userNames(fold bool) *userNames {
	p := t.policy
	u := &userNames{fold: fold, rules: t.match.rules, number: map[string]int{}, ofSubject: map[uint16][]int{}, hasPattern: map[uint16]bool{}}
	for _, g := range p.Groups {
		if g.Hosts {
			continue
		}
		subject := t.match.number[t.match.keyOf(p, Subject{SubjectGroup, g.Name}, g.Vendor)]
		for _, name := range g.Members {
			u.add(subject, name)
		}
	}
	for i, r := range p.Rules {
		if r.Who.Type == SubjectUser && u.ofSubject[t.who[i]] == nil {
			u.add(t.who[i], r.Who.Name)
		}
	}
	return u
}

// userSet is a set of the numbers in userNames.
type userSet []uint64

func (u *userNames) newSet() userSet { return make(userSet, len(u.names)/64+1) }

func (s userSet) add(n int)      { s[n/64] |= 1 << (n % 64) }
func (s userSet) has(n int) bool { return s[n/64]>>(n%64)&1 != 0 }

// namedList is the list of one product.
type namedList struct {
	users    *userNames
	subjects []uint16 // of the product's INCLUDE rules, in the order of the policy
	places   int
	placed   userSet
}

// each yields the numbers of the list's users in their order, each only once.
func (l *namedList) each() iter.Seq[int] {
	return func(yield func(int) bool) {
		seen := l.users.newSet()
		for _, subject := range l.subjects {
			for _, n := range l.users.ofSubject[subject] {
				if seen.has(n) {
					continue
				}
				seen.add(n)
				if !yield(n) {
					return
				}
			}
		}
	}
}

// hasPlace reports whether a user is among the first names of the list.
func (l *namedList) hasPlace(who Principal) bool {
	n, known := l.users.number[l.users.keyOfClient(who)]
	return known && l.placed.has(n)
}

// namedProducts returns the named pools of each of a tenant's products.
func (ld *Ledger) namedProducts(tenant string) map[familyKey][]poolSlot {
	var products map[familyKey][]poolSlot
	for _, i := range ld.poolsOf(tenant) {
		if p := ld.pools.At(i); p.hasNamedSeats() {
			if products == nil {
				products = map[familyKey][]poolSlot{}
			}
			products[p.family()] = append(products[p.family()], i)
		}
	}
	return products
}

// assignPlaces gives each named pool the list of its product, after the rules of all pools have been compiled.
func (ld *Ledger) assignPlaces(t *tenantRules) {
	users := map[bool]*userNames{}
	for product, pools := range ld.namedProducts(t.policy.Tenant) { // the products are independent, so the map order does not matter
		fold := t.match.rules != exactNames || t.policy.foldsFor(product.vendor)
		if users[fold] == nil {
			users[fold] = t.userNames(fold)
		}
		l := &namedList{users: users[fold]}
		var rules []uint16
		for _, i := range pools {
			ld.rulesOf(i).list = l
			if seats := ld.poolIndex.total(i); seats > 0 {
				l.places += seats
				rules = append(rules, ld.rulesOf(i).namingRules()...)
			}
		}
		slices.Sort(rules)
		listed := map[uint16]bool{}
		for _, rule := range rules {
			if subject := t.who[rule]; !listed[subject] {
				listed[subject] = true
				l.subjects = append(l.subjects, subject)
			}
		}
		l.placed = l.users.newSet()
		left := l.places
		for n := range l.each() {
			if left == 0 {
				break
			}
			l.placed.add(n)
			left--
		}
	}
}

// namingRules returns the INCLUDE rules that name the pool's feature. A rule for all features names no users, or a site-wide
// rule for all staff would take every place.
func (x *poolRules) namingRules() []uint16 {
	rules := x.rules[RuleInclude]
	if general := slices.IndexFunc(rules, func(i uint16) bool { return x.rule(int(i)).Feature == "" }); general >= 0 {
		return rules[:general] // general rules come last
	}
	return rules
}

// postNamed counts n more seats of a named pool for their holder.
func (x *poolRules) postNamed(n int, who Principal) {
	key := x.list.users.keyOfClient(who)
	x.ofUser[key] += n
	if x.ofUser[key] == 0 {
		delete(x.ofUser, key)
	}
}

// lacksPlace reports whether a pool has named seats that a user may not take. Without a policy, no user has a place.
func (ld *Ledger) lacksPlace(pool poolSlot, who Principal) bool {
	x := ld.rulesOf(pool)
	return ld.pools.At(pool).hasNamedSeats() && (x == nil || !x.list.hasPlace(who))
}

func (ld *Ledger) noPlaceText(pool poolSlot, who Principal) string {
	return fmt.Sprintf("feature %s: it is licensed to named users, and %s; ask your license administrator",
		ld.pools.At(pool).Feature, ld.rulesOf(pool).whyNoPlace(who))
}

// refuseUnnamed is the part of admit for a named pool.
func (ld *Ledger) refuseUnnamed(req *request, u usage) *Refusal {
	feature := ld.pools.At(u.pool).Feature
	x := ld.rulesOf(u.pool)
	switch {
	case ld.lacksPlace(u.pool, req.who.Principal):
		return req.refuse(NotIncluded, func() string { return ld.noPlaceText(u.pool, req.who.Principal) })
	case u.held:
	case u.seats+u.reused > 1:
		r := refuse(MaxReached, "feature %s: a named user can hold only one seat, but the request is for %d", feature, u.seats+u.reused)
		r.Final = true
		return r
	case u.seats > 0 && x.ofUser[x.list.users.keyOfClient(req.who.Principal)] > 0:
		return req.refuse(MaxReached, func() string {
			return fmt.Sprintf("feature %s: %s already has a named seat, which this program cannot share; try again when it is released", feature, req.who.User)
		})
	}
	return nil
}

// whyNoPlace completes a refusal. The receiver may be nil.
func (x *poolRules) whyNoPlace(who Principal) string {
	position := 0
	if x != nil {
		own, known := x.list.users.number[x.list.users.keyOfClient(who)]
		for n := range x.list.each() {
			position++
			if known && n == own {
				return fmt.Sprintf("%s is number %d on the policy's list, but the license has only %s", who.User, position, Plural(x.list.places, "place"))
			}
			if !known {
				break
			}
		}
	}
	if position == 0 {
		return "the policy names no users yet"
	}
	return nameOf(who) + " is not on the policy's list"
}
