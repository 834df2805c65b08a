package lease

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Explain describes a rule in plain English.
func (r *Rule) Explain() string {
	feature := "every feature"
	if r.Feature != "" {
		name, key, value, keyed := SplitSelector(r.Feature)
		feature = name
		if keyed {
			feature = fmt.Sprintf("%s where %s is %s", name, key, poolTerm.ReplaceAllString(value, " and $1 is "))
		}
	}
	feature += r.ofVendor()
	who := r.Who.String()
	whose := ""
	if r.Who.Type != Everybody {
		whose = " for " + who
	}
	switch r.Kind {
	case RuleInclude:
		return fmt.Sprintf("%s may use %s; anyone not included is denied", who, feature)
	case RuleExclude:
		if r.Feature == "" {
			return who + " may not use any feature" + r.ofVendor()
		}
		return fmt.Sprintf("%s may not use %s", who, feature)
	case RuleMax:
		if r.Per != Everybody {
			return fmt.Sprintf("at most %s of %s per %s%s", seatsText(r.Seats), feature, r.Per, whose)
		}
		return fmt.Sprintf("%s may hold at most %s of %s in total", who, seatsText(r.Seats), feature)
	case RuleReserve:
		return fmt.Sprintf("%s of %s %s reserved for %s", seatsText(r.Seats), feature, isOrAre(r.Seats), who)
	case RuleProfile:
		return fmt.Sprintf("leases of %s%s have a TTL of %v and a grace period of %v", feature, whose, r.Time, r.Grace)
	case RuleLinger:
		return fmt.Sprintf("seats of %s stay in use for %v after their check-in%s", feature, r.Time, whose)
	case RuleMinCheckout:
		return fmt.Sprintf("seats of %s stay in use for at least %v after their checkout%s", feature, r.Time, whose)
	case RuleIdleTimeout:
		return fmt.Sprintf("leases of %s%s are reclaimed after their client has been idle for %v", feature, whose, r.Time)
	case RuleMinKill:
		return fmt.Sprintf("leases of %s%s cannot be killed until %v after their checkout", feature, whose, r.Time)
	case RuleMaxOverdraft:
		return fmt.Sprintf("at most %s of %s may be used beyond the licensed count", seatsText(r.Seats), feature)
	case RuleSoftLimit:
		return fmt.Sprintf("an alarm is raised when more than %s of %s %s in use", seatsText(r.Seats), feature, isOrAre(r.Seats))
	case RuleIncludeBorrow:
		return fmt.Sprintf("%s may borrow %s; anyone not included is denied", who, feature)
	case RuleExcludeBorrow:
		return fmt.Sprintf("%s may not borrow %s", who, feature)
	case RuleMaxBorrow:
		return fmt.Sprintf("%s may be borrowed for at most %s%s", feature, Plural(r.Seats, "hour"), whose)
	case RuleBorrowLow:
		return fmt.Sprintf("%s of %s cannot be borrowed", seatsText(r.Seats), feature)
	}
	return r.Kind.String()
}

func (r *Rule) ofVendor() string {
	if r.Vendor == "" {
		return ""
	}
	return " of vendor " + r.Vendor
}

// Severity is the severity of a Finding.
type Severity string

// Severities of findings.
const (
	FindingOK      Severity = "ok"
	FindingWarning Severity = "warning" // the policy can be applied, but may not do what was intended
	FindingError   Severity = "error"   // the policy cannot be applied
)

// Finding is the result of checking one rule or group of a policy.
type Finding struct {
	// Rule and Group are the index of the rule or group. Rule is -1 if the finding is not about a rule, and Group is -1
	// if the finding is not about a group.
	Rule, Group int
	Severity    Severity
	// Means describes the rule or group in plain English. The Now field describes the effect of the rule
	// or group on the current licenses and leases.
	Means, Now string
	// DeniesJobs is true if the job of a booking would be denied.
	DeniesJobs bool
}

// ExplainPolicy describes each group and rule of a policy, and its effect on the current licenses and leases.
// The findings about products with named users come first.
// ApplyPolicy would refuse a policy that has a finding of severity FindingError.
func (v *View) ExplainPolicy(p Policy) []Finding {
	if p.Tenant == "" {
		p.Tenant = DefaultTenant
	}
	list := p.Explain()
	if len(list) == 1 && list[0].Rule < 0 && list[0].Group < 0 {
		return list
	}
	wrong := slices.ContainsFunc(list, func(f Finding) bool { return f.Severity == FindingError })
	ld := v.withPoolsOf(p.Tenant)
	e := &explainer{p: &p}
	var denied denials
	var named []Finding
	if !wrong {
		if r := cmp.Or(ld.checkGroupNamesV4(&p), ld.checkPolicySize(&p)); r != nil {
			return []Finding{{Rule: -1, Group: -1, Severity: FindingError, Means: "the whole policy", Now: r.Message}}
		}
		e = newExplainer(ld, &p)
		ld = ld.withPolicy(e.t)
		denied = ld.deniedClients(p.Tenant)
		ld.postHolders(p.Tenant)
		e.readCounters(ld)
		named = ld.installed(p.Tenant).namedFindings(p.Tenant, &p, ld)
	}
	if denied[nil] != nil {
		f := Finding{Rule: -1, Group: -1, Means: "only users with a place can use named seats"}
		f.warnOfDenied(denied[nil])
		named = append(named, f)
	}
	e.used = map[string]bool{}
	for i := range p.Rules {
		if w := p.Rules[i].Who; w.Type >= SubjectGroup {
			e.used[w.Type.String()+p.fold(w.Name)] = true
		}
	}
	for _, owner := range ld.externalReservationOwners(p.Tenant) {
		e.used[owner.Type.String()+p.fold(owner.Name)] = true
	}
	for i := range list {
		switch f := &list[i]; {
		case f.Severity == FindingError:
		case f.Group >= 0:
			f.Severity, f.Now = e.evaluateGroup(&p.Groups[f.Group])
		default:
			f.Severity, f.Now = e.evaluateRule(f.Rule)
			f.warnOfDenied(denied[&p.Rules[f.Rule]])
		}
	}
	return append(named, list...)
}

// explainer works out how a policy would affect the current licenses and leases.
type explainer struct {
	ld      *Ledger
	p       *Policy
	t       *tenantRules
	used    map[string]bool // groups that a rule or a mirrored reservation names
	reached map[reachKey]reachList
	counted map[ruleFeature]ruleCount
}

// newExplainer returns an explainer that can tell which seats the rules of a valid policy apply to. It counts no leases.
func newExplainer(ld *Ledger, p *Policy) *explainer {
	return &explainer{ld: ld, p: p, t: ld.compileTenant(p), reached: map[reachKey]reachList{}}
}

// ruleFeature is a rule and one feature that it applies to.
type ruleFeature struct {
	rule    uint16
	feature string
}

func (e *explainer) evaluateGroup(g *PolicyGroup) (Severity, string) {
	kind := SubjectGroup
	if g.Hosts {
		kind = SubjectHostGroup
	}
	switch {
	case len(g.Members) == 0:
		return FindingWarning, "the group has no members, so its rules apply to nobody"
	case !e.used[kind.String()+e.p.fold(g.Name)] && g.Priority == 0:
		return FindingWarning, "no rule uses this group"
	}
	for _, m := range g.Members {
		if strings.ContainsAny(m, " ;,") {
			return FindingWarning, fmt.Sprintf("%q is one member; if you mean several, separate them with commas", m)
		}
	}
	return FindingOK, ""
}

// ruleCount has the ledger's counters for a rule in one feature.
type ruleCount struct {
	held    int // the seats that fill a reservation, or those in the fullest counter of a cap
	size    int // the seats that a reservation gets
	lacking int // those of them for which no seat is free
}

// readCounters arranges the counters of the ledger's caps and reservations by rule.
func (e *explainer) readCounters(ld *Ledger) {
	e.counted = map[ruleFeature]ruleCount{}
	for feature, counts := range e.t.underCaps {
		for share := range counts {
			k := ruleFeature{share.rule, feature}
			e.counted[k] = ruleCount{held: max(e.counted[k].held, counts.held(share))}
		}
	}
	for of, x := range e.t.reserved {
		if len(x.reserve) == 0 || len(x.pools) == 0 {
			continue
		}
		last := x.pools[len(x.pools)-1]
		seats := ld.fillersBefore(ld.rulesOf(last), last)
		seats[ld.rulesOf(last).keeps] += ld.reservable(last)
		for n, lacking := range fill(x.want, seats) {
			if x.want[n] > 0 { // a feature and a suite with the same name share the rules, and each rule gets seats of only one
				e.counted[ruleFeature{x.reserve[n], of.name}] = ruleCount{x.want[n] - x.unfilled[n], x.want[n], lacking}
			}
		}
	}
}

// reach sums up the licensed pools that a rule applies to, for one feature.
type reach struct {
	feature                          string
	pools, total, overdraft, charged int
	otherLines                       int           // license lines in these pools that the rule does not select
	idleFloor                        time.Duration // the highest minimum idle time among the pools
	linger, minCheckout              time.Duration // the highest values in the licenses
	maxLeaseTime                     time.Duration // the lowest limit in the licenses, or 0
	valid                            []poolSlot    // the pools that currently have seats
	draw                             Draw          // the cost of a seat, if another pool pays for any of these pools
	drawVendor                       string
}

// reachKey holds the fields of a rule that determine which pools the rule applies to.
type reachKey struct {
	feature, vendor     string
	appliesToSuiteSeats bool
}

type reachList struct {
	features []reach
	licensed bool
}

// reachOf returns the totals for each feature that a rule applies to. The second result reports whether any license
// contains the feature or package that the rule names.
func (e *explainer) reachOf(rule int) (list []reach, licensed bool) {
	r := &e.p.Rules[rule]
	key := reachKey{r.Feature, r.Vendor, r.Kind.appliesToSuiteSeats()}
	if known, found := e.reached[key]; found {
		return known.features, known.licensed
	}
	for _, name := range e.t.featuresOf(rule) {
		x := reach{feature: name}
		for _, i := range e.ld.poolIndex.ofFeature(featureKey{e.p.Tenant, name}) {
			p := e.ld.pools.At(i)
			licensed = licensed || e.ld.poolIndex.licensed(i)
			if reached, others := e.ld.ruleApplies(e.t, uint16(rule), i); reached && e.ld.poolIndex.licensed(i) {
				x.pools++
				if e.ld.hasSeats(i) {
					x.valid = append(x.valid, i)
				}
				x.otherLines += others
				x.idleFloor = max(x.idleFloor, idleFloor(p))
				x.total += e.ld.poolIndex.total(i)
				x.overdraft += e.ld.poolIndex.licensedOverdraft(i)
				x.charged += int(p.Charged)
				if x.draw.Of == "" {
					x.draw = p.Draw
					x.drawVendor = p.Vendor
				}
				x.linger = max(x.linger, p.LingerMin)
				x.minCheckout = max(x.minCheckout, p.MinCheckout)
				x.maxLeaseTime = StricterBound(x.maxLeaseTime, p.MaxLeaseTime)
			}
		}
		slices.SortStableFunc(x.valid, e.ld.compareForReservations)
		if x.pools > 0 {
			list = append(list, x)
		}
	}
	e.reached[key] = reachList{list, licensed}
	return list, licensed
}

// reachesSeats reports whether a rule that names a feature applies to a pool that has seats.
func (e *explainer) reachesSeats(rule int) bool {
	list, _ := e.reachOf(rule)
	return slices.ContainsFunc(list, func(x reach) bool { return len(x.valid) > 0 })
}

// whyUnmatched explains why a rule that names a feature applies to no licensed pool. It returns "" if the rule applies to one.
func (e *explainer) whyUnmatched(rule int) string {
	list, licensed := e.reachOf(rule)
	s := e.t.selectors[rule]
	named := func(i poolSlot) bool { return e.ld.pools.At(i).NamedUsers }
	switch {
	case !licensed:
		return fmt.Sprintf("no license of tenant %s has the feature %s", e.p.Tenant, s.name)
	case len(list) > 0:
		return ""
	case e.p.Rules[rule].Kind == RuleReserve && slices.ContainsFunc(e.ld.poolIndex.ofFeature(featureKey{e.p.Tenant, s.name}), named):
		return fmt.Sprintf("%s is licensed to named users, whose seats cannot be reserved", s.name)
	case s.keyed:
		return fmt.Sprintf("no license of tenant %s has %s with %s %s", e.p.Tenant, s.name, s.key, s.value)
	}
	return fmt.Sprintf("no valid license of tenant %s has %s%s", e.p.Tenant, s.name, e.p.Rules[rule].ofVendor())
}

func (e *explainer) evaluateRule(i int) (Severity, string) {
	r := &e.p.Rules[i]
	if e.t == nil || r.Feature == "" { // a policy with an error is not compiled
		return FindingOK, ""
	}
	if why := e.whyUnmatched(i); why != "" {
		return FindingWarning, why
	}
	list, _ := e.reachOf(i)
	s := e.t.selectors[i]
	worst := FindingOK
	text := ""
	for n, x := range list {
		severity, now := e.evaluateFeature(i, x, n == 0)
		if x.otherLines > 0 && severity == FindingOK {
			others := fmt.Sprintf("%d other license entries", x.otherLines)
			if x.otherLines == 1 {
				others = "1 other license entry"
			}
			severity = FindingWarning
			now = fmt.Sprintf("the rule also applies to %s in the same pool; to separate them, use different editions, as `seatkeeper license import --options` does", others)
		}
		if now != "" && x.feature != s.name {
			now = "component " + x.feature + ": " + now
		}
		if n == 0 || worst == FindingOK && severity != FindingOK {
			worst = severity
			text = now
		}
		if worst != FindingOK {
			break
		}
	}
	return worst, text
}

// evaluateFeature evaluates a rule for one feature. If describe is false and there is nothing to warn about, the
// returned text may be empty.
func (e *explainer) evaluateFeature(i int, x reach, describe bool) (Severity, string) {
	r := &e.p.Rules[i]
	name := x.feature
	counted := e.counted[ruleFeature{uint16(i), name}]
	held := counted.held
	total := x.total
	overdraft := x.overdraft
	charged := x.charged
	switch r.Kind {
	case RuleReserve:
		if _, found := slices.BinarySearch(e.t.reserves[name], uint16(i)); !found {
			return FindingWarning, fmt.Sprintf("this rule is ignored, because %s already has the maximum of %d reservations; reserve seats for groups instead", name, MaxReservations)
		}
		misplaced := e.misplacedReservation(i, x)
		switch {
		case r.Seats > total:
			return FindingWarning, fmt.Sprintf("the rule reserves %s, but the license has only %d", seatsText(r.Seats), total)
		case counted.size < r.Seats:
			return FindingWarning, fmt.Sprintf("the rules reserve more seats than the license has, so this one gets only %d of its %d", counted.size, r.Seats)
		case misplaced != "":
			return FindingWarning, misplaced
		case counted.lacking > 0:
			return FindingWarning, fmt.Sprintf("too few seats are free, so only %d of %d can be reserved until other users check in", counted.size-counted.lacking, r.Seats)
		case x.draw.Of != "" && !e.p.reservesPayment(i, x.drawVendor, x.draw):
			return FindingWarning, x.draw.reservationAdvice(name, r.Seats)
		}
		return FindingOK, fmt.Sprintf("%d of these seats %s in use or booked, so %d more would be kept free", held, isOrAre(held), counted.size-held)
	case RuleMax:
		switch {
		case held > r.Seats:
			return FindingWarning, fmt.Sprintf("matching users currently hold %s, which exceeds the cap of %d; they keep their leases, but get no more until they are below the cap", seatsText(held), r.Seats)
		case r.Seats >= total:
			return FindingWarning, fmt.Sprintf("the cap has no effect, because the license has only %s", seatsText(total))
		case !describe:
			return FindingOK, ""
		}
		now := fmt.Sprintf("matching users currently hold %s, and can check out %d more", seatsText(held), r.Seats-held)
		if len(e.t.reserves[name]) > 0 {
			now += "; the cap does not stop them from using seats that are reserved for them"
		}
		return FindingOK, now
	case RuleMaxOverdraft:
		if r.Seats > 0 && overdraft == 0 {
			return FindingWarning, "the rule has no effect, because the license allows no overdraft"
		}
		if r.Seats > overdraft {
			return FindingWarning, fmt.Sprintf("the license allows an overdraft of only %s, which applies instead", seatsText(overdraft))
		}
	case RuleSoftLimit:
		if charged > r.Seats {
			return FindingWarning, fmt.Sprintf("the alarm would be raised immediately, because %s %s in use", seatsText(charged), isOrAre(charged))
		}
	case RuleBorrowLow:
		if r.Seats >= total {
			return FindingWarning, fmt.Sprintf("no seat could be borrowed, because the license has only %s", seatsText(total))
		}
	case RuleLinger:
		if r.Time < x.linger {
			return FindingWarning, fmt.Sprintf("the license sets a linger time of %v, which applies instead", x.linger)
		}
	case RuleMinCheckout:
		if r.Time < x.minCheckout {
			return FindingWarning, fmt.Sprintf("the license sets a minimum checkout time of %v, which applies instead", x.minCheckout)
		}
	case RuleProfile:
		if x.maxLeaseTime > 0 && r.Time+r.Grace > x.maxLeaseTime {
			return FindingWarning, fmt.Sprintf("the license limits the TTL plus grace period to %v, so leases are shortened to that", x.maxLeaseTime)
		}
	case RuleIdleTimeout:
		if r.Time < x.idleFloor {
			return FindingWarning, fmt.Sprintf("the minimum idle timeout for this license is %v, which applies instead", x.idleFloor)
		}
	}
	return FindingOK, ""
}

// misplacedReservation explains why a reservation may hold seats in a pool that its owner cannot use, or returns "".
func (e *explainer) misplacedReservation(rule int, x reach) string {
	if len(x.valid) < 2 {
		return ""
	}
	first := e.ld.pools.At(x.valid[0])
	for _, i := range x.valid[1:] {
		p := e.ld.pools.At(i)
		switch {
		case p.Suite != first.Suite:
		case p.Vendor != first.Vendor:
			return fmt.Sprintf("several vendors provide %s, so the seats may be reserved from one that the owner's program does not accept; name the vendor, as in %q",
				x.feature, x.feature+":VENDOR="+p.Vendor)
		case p.Variant != first.Variant:
			return fmt.Sprintf("%s has several editions, so the seats may be reserved in one that the owner does not request; name the edition, as in %q",
				x.feature, x.feature+":VARIANT="+cmp.Or(p.Variant, first.Variant))
		case !p.Continues(&first.PoolKey) || first.Continues(&p.PoolKey):
		default:
			return fmt.Sprintf("the seats are reserved in version %s first, which cannot serve requests for version %s; name the version, as in %q",
				first.Version, p.Version, x.feature+":VERSION="+p.Version)
		}
		if e.ld.hasOtherKeys(i, x.valid[0]) {
			return fmt.Sprintf("the licenses of %s have different signatures, so the seats may be reserved under one that the owner's program does not accept; ask the vendor for licenses with the same keys", x.feature)
		}
	}
	for _, other := range e.t.named[x.feature] {
		r := &e.p.Rules[other]
		sameOwner := e.t.who[other] == everybody || e.t.match.keyOf(e.p, r.Who, r.Vendor) == e.t.match.keyOf(e.p, e.p.Rules[rule].Who, e.p.Rules[rule].Vendor)
		if r.Kind != RuleExclude || !sameOwner {
			continue
		}
		if excluded, _ := e.ld.ruleApplies(e.t, other, x.valid[0]); excluded {
			return fmt.Sprintf("the seats are reserved in version %s first, but another rule says that %s; name a version that the owner may use", first.Version, r.Explain())
		}
	}
	return ""
}

// hasOtherKeys reports whether a pool has a license with a signature that the licenses of another pool lack.
func (ld *Ledger) hasOtherKeys(pool, other poolSlot) bool {
	for _, p := range ld.poolIndex.provenances(pool) {
		for key := range strings.FieldsSeq(p.Keys) {
			if !ld.trusts(Accept{Keys: key}, other) {
				return true
			}
		}
	}
	return false
}

// Explain describes each group and rule of the policy, without reference to any licenses or leases.
func (p *Policy) Explain() []Finding {
	faults := map[[2]int]string{}
	var list []Finding
	for _, f := range p.Faults() {
		if f.Rule < 0 && f.Group < 0 {
			return []Finding{{Rule: -1, Group: -1, Severity: FindingError, Means: "the whole policy", Now: f.Message}}
		}
		if k := [2]int{f.Rule, f.Group}; faults[k] == "" {
			faults[k] = f.Message
		}
	}
	add := func(rule, group int, means string) {
		f := Finding{Rule: rule, Group: group, Severity: FindingOK, Means: means}
		if wrong := faults[[2]int{rule, group}]; wrong != "" {
			f.Severity = FindingError
			f.Now = wrong
		}
		list = append(list, f)
	}
	for i := range p.Groups {
		add(-1, i, p.Groups[i].Explain())
	}
	for i := range p.Rules {
		add(i, -1, p.Rules[i].Explain())
	}
	return list
}

// Explain describes a group in plain English.
func (g *PolicyGroup) Explain() string {
	kind := "group"
	if g.Hosts {
		kind = "host group"
	}
	text := fmt.Sprintf("%s %s has %s", kind, g.Name, Plural(len(g.Members), "member"))
	if g.Priority != 0 {
		text += fmt.Sprintf(" and priority %d in the queue", g.Priority)
	}
	return text
}
