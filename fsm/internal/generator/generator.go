// Package generator generates random programs for the state machine. The property tests in fsm/invariants check
// these programs, and TestRecordLogs in fsm records them. The generator itself checks nothing.
//
// steps.go lists the kinds of steps. Each other file has the steps of one subject. To generate a new command, add
// a function to the file of its subject and a row to steps.go. If some checks do not hold for it, give it a [Scope].
package generator

import (
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

// A Scope is a set of optional features of a program. Each property selects those that its checks understand.
//
// Every program has checkouts, the wait queue, borrowing, job bookings, license tokens, suites, packages, shared
// seats, changes of licenses and policies, duplicate requests, elections and restores.
type Scope uint

const (
	// LateExpiry lets the leader fall behind, so that requests find leases that have expired.
	LateExpiry Scope = 1 << iota
	// ChangingTerms lets license files differ in a feature's TTL, share rule, cost and other terms, and sells one
	// feature in several ways. Without it, files differ only in counts, versions and dates.
	ChangingTerms
	// AllRules adds the remaining kinds of policy rules, queue priorities, and users with more than a name and a host.
	AllRules
	// Editions adds variants, attributes, signatures, bound licenses, requests that accept only some licenses, and rules
	// that select some pools. License tokens and suites have variants only with ChangingTerms.
	Editions
	// Lifecycle adds supersession, end-at-expiry, final files and revocations.
	Lifecycle
	// FaultyClients adds takeovers of sessions, wrong secrets and references, and expiries that are not due.
	FaultyClients
	// Disasters adds recoveries, restores of another cluster's backup, and the commands that set and lift fences.
	Disasters
	// Mirrors adds the reports of a third-party license server.
	Mirrors
	// CollidingNames adds licenses in which one name can be a suite, a component and a plain feature.
	CollidingNames
	// WrongClocks makes the leader's wall clock jump.
	WrongClocks
	// NamedUsers adds license lines for named users, and include rules that name those users.
	NamedUsers
	// Spellings writes users, hosts and projects in any letter case, and gives some users and hosts a domain.
	Spellings
	// Malformed sets single fields of commands to values that no correct client sends.
	Malformed

	// Everything selects all of the features above.
	Everything Scope = 1<<iota - 1
)

// A Cluster is what a generated program runs on.
type Cluster interface {
	// State returns the state machine, which the generator only reads.
	State() *fsm.FSM
	// Clock returns the time and the date of the next log entry.
	Clock() *Clock
	// Propose applies commands in one log entry, and returns their responses.
	Propose(cmds ...lease.Command) []lease.Reply
	// ExpireAll proposes every expiry that is due.
	ExpireAll()
	// Elect starts a new epoch.
	Elect()
	// Recover continues as after the loss of quorum.
	Recover()
	// Backup takes a backup.
	Backup() Backup
	// ReloadReplica restores the second replica, if there is one, from a snapshot.
	ReloadReplica()
}

// A Generator generates the steps of one program.
type Generator struct {
	r       *proptest.Run
	cluster Cluster
	scope   Scope
	tenants []*tenant
	// features lists the features that requests and rules name. It may repeat the popular ones.
	features []string
	// variants lists the variants that licenses have and that requests name. It may include "".
	variants []string
	// collidingNames selects the licenses of CollidingNames for the whole program.
	collidingNames bool
	// named lists the features and suites that are usually licensed for named users.
	named []string
	// busy programs have fewer seats and slower time, so that more requests are refused or wait.
	busy bool
	// customer is nil unless the program has one of the scopes in purchases.go.
	customer *customer
	// version is the latest version that LaterVersions has sold.
	version int

	kinds   []stepKind // within the scope
	weights []int      // of the kinds, in this program
	sent    []lease.Command
	backup  Backup
}

// A tenant is what the generator remembers about one tenant.
type tenant struct {
	name     string
	clients  []*client
	visitors int
	// terms has the usual TTL, share rule and vendor terms of each license line, by feature.
	terms  map[string]lease.Entitlement
	files  []signedFile // oldest first
	mirror *mirror      // nil until it has claimed its name
	// expiry is the date on which the purchase acme-1 expires, or 0.
	expiry lease.Date
}

// Tenants lists the tenants that a program can have.
var Tenants = []string{lease.DefaultTenant, "lab"}

// New returns a generator for some of the [Tenants]. The first one gets most requests. New installs their licenses
// and policies.
func New(r *proptest.Run, cluster Cluster, scope Scope, tenants ...string) *Generator {
	g := &Generator{r: r, cluster: cluster, scope: scope, customer: customers[scope&^Everything]}
	g.collidingNames = g.sometimes(CollidingNames, 2)
	g.busy = g.customer != nil || r.OneIn(2)
	g.features = g.chooseFeatures()
	g.variants = g.chooseVariants()
	g.named = g.chooseNamed()
	for _, kind := range stepKinds {
		if g.has(kind.needs) {
			g.kinds = append(g.kinds, kind)
		}
	}
	g.weights = g.chooseWeights()
	for _, name := range tenants {
		t := &tenant{name: name, clients: g.newClients(name), terms: g.usualTerms()}
		g.tenants = append(g.tenants, t)
		for _, id := range g.licenseIDs() {
			if g.usually() {
				g.propose(g.license(t, id))
			}
		}
		if g.usually() {
			g.propose(g.applyPolicy(t))
		}
	}
	g.backup = cluster.Backup()
	return g
}

// chooseWeights gives half of the programs the usual mix of steps. In the others, some kinds are missing and some
// are frequent, because many faults need a long run of similar steps (swarm testing).
func (g *Generator) chooseWeights() (weights []int) {
	if g.customer != nil {
		return g.purchaseWeights()
	}
	factors := proptest.Pick(g.r, []int{1}, []int{1}, []int{0, 0, 1, 1, 1, 3}, []int{0, 0, 0, 0, 0, 0, 0, 0, 0, 6})
	for _, kind := range g.kinds {
		factor := proptest.Pick(g.r, factors...)
		if kind.essential {
			factor = max(factor, 1)
		}
		weights = append(weights, kind.weight*factor)
	}
	return weights
}

// Step generates and runs one step of any kind.
func (g *Generator) Step() {
	if g.sometimes(LateExpiry, 3) {
		g.cluster.Clock().Wait(time.Duration(g.r.IntN(2000)) * time.Millisecond)
	}
	kind := g.kinds[g.r.Weighted(g.weights)]
	if kind.run != nil {
		kind.run(g)
		return
	}
	// All requests of the entry are chosen in the same way, so that shrinking can remove any of them.
	var cmds []lease.Command
	for range 1 + g.r.Weighted([]int{48, 12, 3, 1}) {
		cmds = append(cmds, g.request())
	}
	g.propose(cmds...)
}

// Request generates and runs one command. Unlike Step, it neither lets time pass nor affects other tenants.
func (g *Generator) Request() { g.propose(g.request()) }

func (g *Generator) request() lease.Command {
	var requests []stepKind
	var weights []int
	for i, kind := range g.kinds {
		if kind.request != nil {
			requests = append(requests, kind)
			weights = append(weights, g.weights[i])
		}
	}
	return requests[g.r.Weighted(weights)].request(g, g.tenant())
}

// propose applies commands in one entry. It leaves out those that are nil or that a leader could not propose, so
// there may be fewer responses than commands.
func (g *Generator) propose(cmds ...lease.Command) []lease.Reply {
	version := max(g.cluster.State().LogVersion(), fsm.ServedVersion)
	var entry []lease.Command
	for _, cmd := range cmds {
		if cmd == nil {
			continue
		}
		if g.has(Spellings) {
			cmd = g.respell(cmd)
		}
		if g.sometimes(Malformed, 25) {
			cmd = g.corrupt(cmd)
		}
		if encoded, err := fsm.EncodeCommand(cmd); err == nil && encoded.Needs() <= version {
			entry = append(entry, cmd)
		}
	}
	if len(entry) == 0 {
		return nil
	}
	g.sent = append(g.sent, entry...)
	return g.cluster.Propose(entry...)
}

// repeat returns an earlier command again, as a client or the network does. The copy is often late.
func (g *Generator) repeat(*tenant) lease.Command {
	age := g.r.IntN(proptest.Pick(g.r, 1, 5, 60))
	if age >= len(g.sent) {
		return nil
	}
	switch cmd := g.sent[len(g.sent)-1-age]; cmd.(type) {
	case fsm.RestorePart, fsm.Restore:
		return nil
	default:
		return cmd
	}
}

func (g *Generator) has(scope Scope) bool { return g.scope&scope == scope }

// sometimes returns true with a probability of 1/n if the program has the scope.
func (g *Generator) sometimes(scope Scope, n int) bool { return g.has(scope) && g.r.OneIn(n) }

// usually returns true nine times out of ten. It shrinks to false.
func (g *Generator) usually() bool { return g.r.Weighted([]int{1, 9}) == 1 }

func (g *Generator) tenant() *tenant {
	if len(g.tenants) > 1 && g.r.OneIn(5) {
		return proptest.Pick(g.r, g.tenants[1:]...)
	}
	return g.tenants[0]
}

// read returns something that the generator looks up in the ledger.
func read[T any](g *Generator, get func(*lease.Ledger) T) (value T) {
	g.cluster.State().Read(func(ledger *lease.Ledger) { value = get(ledger) })
	return value
}

// someLease returns one of a tenant's leases. If states are given, the lease usually has one of them.
func (g *Generator) someLease(t *tenant, states ...lease.State) (l lease.Lease, found bool) {
	leases := read(g, func(ledger *lease.Ledger) []lease.Lease {
		leases, _ := ledger.Leases(lease.Filter{Tenant: t.name}, 0, 1000)
		return leases
	})
	if len(states) > 0 && !g.r.OneIn(5) {
		leases = slices.DeleteFunc(leases, func(l lease.Lease) bool { return !slices.Contains(states, l.State) })
	}
	// The listing is in the order of slots, which depends on other tenants.
	slices.SortStableFunc(leases, func(a, b lease.Lease) int { return int(a.Handle) - int(b.Handle) })
	return proptest.Pick(g.r, leases...), len(leases) > 0
}
