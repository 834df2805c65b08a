package invariants

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/lease"
)

// A rewriter is a cluster that changes each command before it applies it.
type rewriter struct {
	*cluster
	rewrite func(lease.Command) lease.Command
}

func (c rewriter) Propose(cmds ...lease.Command) []lease.Reply {
	var entry []lease.Command
	for _, cmd := range cmds {
		entry = append(entry, c.rewrite(cmd))
	}
	return c.cluster.Propose(entry...)
}

// twinScope returns a wide scope. Half of the programs concentrate on a few products, whose seats are often shared.
func (r *run) twinScope() generator.Scope {
	return listingScope | pick(r, 0, 0, generator.SeparateSeats, generator.Overdrafts)
}

// compareTwins runs one generated program on two clusters, each of which gets its own version of every command. They must make the
// same decisions, and list the same seats and queue after each step.
func (r *run) compareTwins(scope generator.Scope, twins [2]*cluster, versions func(lease.Command) [2]lease.Command) {
	var seen [2][]string
	var generators [2]*generator.Generator
	r.Repeat(2, func(i int) {
		c, observe := twins[i], twins[i].observe
		c.observe = func(s result) {
			r.noteResult(s)
			seen[i] = append(seen[i], decisions(s)...)
			if observe != nil {
				observe(s)
			}
		}
		own := func(cmd lease.Command) lease.Command { return versions(cmd)[i] }
		generators[i] = generator.New(r.Run, rewriter{c, own}, scope, tenant)
	})

	for range r.Steps(200) {
		r.Repeat(2, func(i int) {
			generators[i].Step()
			seen[i] = append(seen[i], twins[i].seatsAndQueue()...)
		})
		for i := range min(len(seen[0]), len(seen[1])) {
			require(seen[0][i] == seen[1][i], "the first cluster has %q, but with other names the second has %q", seen[0][i], seen[1][i])
		}
		require(len(seen[0]) == len(seen[1]), "the first cluster has %q, but with other names the second has %q", seen[0], seen[1])
		seen = [2][]string{}
	}
}

// decisions describes the response to a command and its events, without any user, host or project.
func decisions(s result) []string {
	list := []string{fmt.Sprintf("%T %s", s.cmd, outcome(s))}
	for _, refused := range s.Refused {
		list = append(list, fmt.Sprint("refused item: ", refused.Refusal.Reason))
	}
	for _, e := range s.events {
		list = append(list, fmt.Sprint(e.Kind, " client ", generator.ClientNumber(e.Session), e.Lease, e.Count, e.Feature, e.Version, e.Reason, e.Release))
	}
	return list
}

// seatsAndQueue describes the seats in use and the order of the queue, without any user, host or project.
func (c *cluster) seatsAndQueue() (list []string) {
	c.fsm.Read(func(ledger *lease.Ledger) {
		for _, p := range ledger.Pools("") {
			list = append(list, fmt.Sprint(p.Feature, ":", p.Version, " in use ", p.InUse, " reserved ", p.Reserved, " free ", p.Free))
		}
		for _, entry := range ledger.Queue("", "", lease.MaxQueueEntries) {
			list = append(list, fmt.Sprint("ticket ", entry.Ticket, " priority ", entry.Priority, " aside ", entry.Aside))
		}
	})
	return list
}

func (c *cluster) leases() (leases []lease.Lease) {
	c.fsm.Read(func(ledger *lease.Ledger) { leases, _ = ledger.Leases(lease.Filter{}, 0, 10_000) })
	return leases
}

// onOneSeat reports whether two sessions share a seat or a suite seat.
func onOneSeat(x, y lease.Lease) bool {
	return x.Session != y.Session && (x.Charge == y.Charge || x.Drawn != nil && y.Drawn != nil && x.Drawn.ID == y.Drawn.ID)
}

// somePair reports whether a condition holds for two different leases.
func somePair(leases []lease.Lease, holds func(x, y lease.Lease) bool) bool {
	for i, x := range leases {
		if slices.ContainsFunc(leases[:i], func(y lease.Lease) bool { return holds(x, y) }) {
			return true
		}
	}
	return false
}

var spellingCases = []string{
	"Checkout ok", "Checkout max_reached", "Checkout excluded", "Checkout not_included", "Checkout forbidden", "Borrow ok", "MakeBooking ok",
	"UpdateMirror ok", "Kill ok", "served from the queue", "two spellings share a seat",
}

// compareSpellings compares a program with its twin, in which names are spelled differently.
func (r *run) compareSpellings(versions func(lease.Command) [2]lease.Command) {
	twins := [2]*cluster{r.newClusterWith(0), r.newClusterWith(0)}
	spelled := sessionSpellings{}
	r.compareTwins(r.twinScope(), twins, func(cmd lease.Command) [2]lease.Command {
		both := versions(cmd)
		return [2]lease.Command{both[0], spelled.keep(both[1])}
	})
	r.Note("two spellings share a seat", somePair(twins[1].leases(), func(x, y lease.Lease) bool {
		return onOneSeat(x, y) && x.Principal.User != y.Principal.User
	}))
}

// sessionSpellings holds the identity that each session reported first. A program does not change its spelling, and a restore would
// take a session with another spelling for a new one.
type sessionSpellings map[lease.SessionID]lease.Principal

func (first sessionSpellings) keep(cmd lease.Command) lease.Command {
	of := func(session lease.SessionRef, who lease.Principal) lease.Principal {
		first[session.ID] = cmp.Or(first[session.ID], who)
		return first[session.ID]
	}
	switch c := cmd.(type) {
	case lease.Checkout:
		c.Principal = of(c.Session, c.Principal)
		return c
	case lease.Borrow:
		c.Principal = of(c.Session, c.Principal)
		return c
	}
	return cmd
}

// letterCase runs a program twice, the second time with every user, host and project in a random letter case. No decision may change.
func letterCase(r *run) {
	anyCase := generator.Speller(func(_ lease.SubjectType, name string) string { return generator.AnyCase(r.Run, name) })
	r.compareSpellings(func(cmd lease.Command) [2]lease.Command { return [2]lease.Command{cmd, anyCase.Command(cmd)} })
}

// oneDomain runs a program twice, the second time with one domain added to some of the logins that no credentials prove. Policies
// keep the short names. No decision may change.
func oneDomain(r *run) {
	short := logins(func(login string) string {
		short, _ := splitLogin(login)
		return short
	})
	withDomain := logins(func(login string) string { return generator.AnyLogin(r.Run, login) })

	r.compareSpellings(func(cmd lease.Command) [2]lease.Command {
		cmd, reported := generator.Unverified(short.Command(cmd))
		if _, isPolicy := cmd.(lease.ApplyPolicy); isPolicy || !reported {
			return [2]lease.Command{cmd, cmd}
		}
		return [2]lease.Command{cmd, withDomain.Command(cmd)}
	})
}

// logins returns a speller that changes only users.
func logins(change func(login string) string) generator.Speller {
	return func(of lease.SubjectType, name string) string {
		if of != lease.SubjectUser {
			return name
		}
		return change(name)
	}
}

var raiseCases = []string{"spellings hold several shared seats", "spellings hold several named seats", "spellings exceed a cap"}

// raiseKeepsLeases runs a program with mixed spellings on two clusters, at the last log version that told spellings apart. One cluster
// then raises its version, and all programs continue to send heartbeats. That cluster must keep every lease that the other one keeps.
// Its state must stay consistent, and a snapshot must load to the same state.
func raiseKeepsLeases(r *run) {
	scope := r.twinScope()&^(generator.FaultyClients|generator.Disasters) | generator.Spellings
	var twins [2]*cluster
	var generators [2]*generator.Generator
	r.Repeat(2, func(i int) {
		twins[i] = r.newClusterAt(min(r.version, namesVersion-1), 0)
		generators[i] = generator.New(r.Run, rewriter{twins[i], crowdOnAnn}, scope, tenant)
	})
	for range r.Steps(r.Between(20, 120)) {
		r.Repeat(2, func(i int) { generators[i].Step() })
	}

	unchanged, raised := twins[0], twins[1]
	running := slices.DeleteFunc(raised.leases(), func(l lease.Lease) bool { return l.State == lease.Lingering })
	r.noteSpellings(raised, running)
	raised.checks = consistencyChecks
	unchanged.commit(lease.Tick{})
	s := raised.commit(fsm.RaiseVersion{Version: r.version})
	require(s.ok(), "the raise was refused: %v", s.Refusal)
	raised.ReloadReplica()

	for range 4 {
		for _, c := range twins {
			for _, l := range running {
				c.commit(lease.Renew{Session: lease.SessionRef{ID: l.Session, Digest: generator.Session(0).Digest}})
			}
			c.advance(3 * time.Second)
		}
		kept, left := unchanged.leases(), raised.leases()
		for _, l := range running {
			runs := func(x lease.Lease) bool { return x.Ref == l.Ref && x.State != lease.Lingering }
			require(slices.ContainsFunc(left, runs) || !slices.ContainsFunc(kept, runs), "the raise ends lease %v of %v", l.ID, l.Principal)
		}
	}
	raised.ReloadReplica()
}

// crowdOnAnn gives most requests to ann. It adds a cap for each host to every policy, and a place for each of her logins.
func crowdOnAnn(cmd lease.Command) lease.Command {
	if c, isPolicy := cmd.(lease.ApplyPolicy); isPolicy {
		rules := []lease.Rule{{Kind: lease.RuleMax, Feature: "cad", Per: lease.SubjectHost, Seats: 1}}
		for _, login := range []string{"ann", "ann@corp", `corp\ann`} {
			rules = append(rules, lease.Rule{Kind: lease.RuleInclude, Feature: "cad", Who: user(login)})
		}
		c.Policy.Rules = append(rules, c.Policy.Rules...)
		return c
	}
	return logins(toAnn.Replace).Command(cmd)
}

var toAnn = strings.NewReplacer("cy", "ann", "Cy", "Ann", "CY", "ANN", "dee", "ann", "Dee", "Ann", "DEE", "ANN")

// noteSpellings notes the situations in which the new rules would not have granted all running leases.
func (r *run) noteSpellings(c *cluster, running []lease.Lease) {
	var listed *listing
	var rules []lease.Rule
	c.fsm.Read(func(ledger *lease.Ledger) { listed, rules = listingOf(ledger), ledger.Policy(tenant).Rules })

	apart := func(x, y lease.Lease) bool {
		pool := listed.byID[x.ID].pool
		return x.Feature == y.Feature && !onOneSeat(x, y) && x.Principal.User != y.Principal.User && mayShare(pool.Share, x.Principal, y.Principal)
	}
	r.Note("spellings hold several shared seats", somePair(running, apart))
	r.Note("spellings hold several named seats", somePair(running, func(x, y lease.Lease) bool {
		return apart(x, y) && listed.byID[x.ID].pool.NamedUsers && listed.byID[y.ID].pool.NamedUsers
	}))

	for _, rule := range rules {
		perHost := rule.Per == lease.SubjectHost && rule.Who.Type == lease.Everybody
		r.Note("spellings exceed a cap", rule.Kind == lease.RuleMax && somePair(running, func(x, y lease.Lease) bool {
			a, b := x.Principal.Host, y.Principal.Host
			capped := x.Feature == rule.Feature && y.Feature == rule.Feature && (perHost || strings.EqualFold(rule.Who.Name, a))
			return capped && a != b && sameMachine(a, b) && !onOneSeat(x, y) && x.Count+y.Count > rule.Seats
		}))
	}
}
