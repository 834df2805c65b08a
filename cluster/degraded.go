package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/internal/sleep"
)

const (
	// checkInterval is how often a node checks itself and the other members' APIs.
	checkInterval = time.Second
	// slowAfter is how long a write to the log or a pause of the process may take on a healthy node. A checkout can wait
	// for four writes in a row, and a client abandons an attempt after 2 s.
	slowAfter = 250 * time.Millisecond
	// connectEvery is how many probes pass between two that also open a new connection, because a firewall's rule may
	// affect only new ones.
	connectEvery = 10
	// fasterDisk is how many times faster another node's disk must be to count as better. Disks that share a datastore
	// differ by less.
	fasterDisk = 4
	// doubtFor is how long a bad check of its API counts against a successor. A cause that affects all nodes now and then,
	// such as a busy host, would otherwise leave one of them looking healthy by chance.
	doubtFor = 15 * time.Second
)

// A strain sums up the recent checks of one subject. It reaches highStrain after three bad checks in a row, or if more
// than a fifth of the checks are bad.
type strain int

const (
	badCheck   strain = 4
	highStrain        = 3 * badCheck
	maxStrain         = 2 * highStrain
)

func (s strain) after(bad bool) strain {
	if bad {
		return min(s+badCheck, maxStrain)
	}
	return max(s-1, 0)
}

// API is what a node needs to find out whether an API is degraded.
type API interface {
	// ProbePeer returns an error if another node's API does not respond before ctx is done. If connect is true, that API
	// must also accept a new connection.
	ProbePeer(ctx context.Context, address string, connect bool) error
	// Overloaded reports whether this node's API has had more work than it can do since the last call.
	Overloaded() bool
	// CheckDescriptors returns an error if the process cannot open another file or connection.
	CheckDescriptors() error
}

// degradation finds out whether this node is alive, but too slow to serve as the leader.
type degradation struct {
	node *Node
	// unresponsive has the IDs of the members whose API has failed this node's last probe.
	unresponsive sync.Map
	last         atomic.Pointer[assessment] // nil until the first check
}

// An assessment is the result of a node's checks of itself.
type assessment struct {
	api, disk strain
	// badAPI is the time of the last bad check of the API.
	badAPI time.Time
	// write is the duration of the last write to the log. slowestWrite follows it upward at once, and downward slowly.
	write, slowestWrite time.Duration
}

// WatchDegradation raises FaultSlowAPI and FaultSlowDisk when they apply to this node, until ctx is done. A leader with
// either fault hands over to a better node (see succession.run).
func (n *Node) WatchDegradation(ctx context.Context, api API) {
	var tasks sync.WaitGroup
	tasks.Go(func() { n.degradation.probeMembers(ctx, api) })
	tasks.Go(func() { n.degradation.checkSelf(ctx, api) })
	tasks.Wait()
}

// probeMembers calls the API of every other member. The members learn the results from their queries (see Node.Answer).
func (d *degradation) probeMembers(ctx context.Context, api API) {
	n := d.node
	began := time.Now()
	for round := 1; sleep.For(ctx, checkInterval-time.Since(began)) == nil; round++ {
		began = time.Now()
		limited, cancel := context.WithTimeout(ctx, max(checkInterval, n.cfg.HeartbeatTimeout))
		var probes sync.WaitGroup
		for _, p := range n.Peers() {
			if p.ID == n.id || p.LastAPIAddress == "" {
				continue
			}
			probes.Go(func() {
				err := api.ProbePeer(limited, p.LastAPIAddress, round%connectEvery == 0 || d.accuses(p.ID))
				// A snapshot can saturate a slow link, which says nothing about the API behind it.
				if err == nil || n.acks.Receiving(raft.ServerID(p.ID)) {
					d.unresponsive.Delete(p.ID)
				} else {
					d.unresponsive.Store(p.ID, true)
				}
			})
		}
		probes.Wait()
		cancel()
	}
}

// accuses reports whether a member's API has failed this node's last probe.
func (d *degradation) accuses(id string) bool {
	_, failed := d.unresponsive.Load(id)
	return failed
}

// checkSelf assesses this node's API and disk.
func (d *degradation) checkSelf(ctx context.Context, api API) {
	var a assessment
	for due := time.Now().Add(checkInterval); sleep.For(ctx, time.Until(due)) == nil; {
		late := time.Since(due)
		// A fixed schedule meets periodic pauses in all their phases. The checks that a long pause has missed are skipped.
		due = due.Add(checkInterval + late.Truncate(checkInterval))

		trouble := d.apiTrouble(api, late)
		a.api = a.api.after(trouble != nil)
		if trouble != nil {
			a.badAPI = time.Now()
		}
		d.setFault(FaultSlowAPI, a.api, trouble)

		a.write = d.node.raftLog.WriteTime()
		a.slowestWrite = max(a.write, a.slowestWrite*7/8)
		trouble = nil
		if a.write > slowAfter {
			trouble = fmt.Errorf("a write to the Raft log took %v", a.write.Round(time.Millisecond))
		}
		a.disk = a.disk.after(trouble != nil)
		d.setFault(FaultSlowDisk, a.disk, trouble)

		d.last.Store(new(a))
	}
}

// apiTrouble returns why clients could not use this node's API during the last interval, or nil. The argument late says
// how long this check had to wait for the CPU. An overload does not count, because it would follow the leadership.
func (d *degradation) apiTrouble(api API, late time.Duration) error {
	overloaded := api.Overloaded()
	switch err := api.CheckDescriptors(); {
	case err != nil:
		return err
	case overloaded:
		return nil
	case late > slowAfter:
		return fmt.Errorf("the process did not run for %v", late.Round(time.Millisecond))
	case d.accusedByAll():
		return errors.New("no other node gets a response from " + d.node.cfg.APIAddress)
	}
	return nil
}

// accusedByAll reports whether this node's API has failed the probes of all members that respond to queries. A build that
// sends no probes never accuses a node.
func (d *degradation) accusedByAll() bool {
	others := slices.DeleteFunc(slices.Clone(d.node.divergence.reports()), func(r report) bool { return r.err != nil || r.ID == d.node.id })
	return len(others) > 0 && !slices.ContainsFunc(others, func(r report) bool { return !r.AskerUnresponsive })
}

// setFault raises a fault when its strain is high, and clears it only when the strain is gone.
func (d *degradation) setFault(kind string, s strain, trouble error) {
	if s == 0 || s >= highStrain && trouble != nil {
		d.node.SetFault(kind, trouble)
	}
}

// condition returns what the other members need to know about this node as a successor, or nil before the first check.
func (d *degradation) condition() *transport.Condition {
	a := d.last.Load()
	if a == nil {
		return nil
	}
	slowest := max(a.slowestWrite, d.node.raftLog.WriteTime()) // the disk may have slowed down since the last check
	return &transport.Condition{APIDoubtful: a.api > 0 || time.Since(a.badAPI) < doubtFor, WriteMS: slowest.Milliseconds()}
}

// isWorseThan reports whether this node is degraded, and a member in the given condition would be a better leader. A
// single bad check makes the member's API doubtful, so a cause that affects all nodes shows there before this node's
// strain is high.
func (d *degradation) isWorseThan(other *transport.Condition) bool {
	a := d.last.Load()
	if a == nil || other == nil {
		return false
	}
	slowAPI := a.api >= highStrain
	if slowAPI && !other.APIDoubtful {
		return true
	}
	slowDisk := a.disk >= highStrain && a.write > slowAfter
	return slowDisk && fasterDisk*other.WriteMS < a.write.Milliseconds() && (slowAPI || !other.APIDoubtful)
}

// wouldHandBack reports whether a member in the given condition might find this node better, and return the leadership.
func wouldHandBack(other, own *transport.Condition) bool {
	if !isDegraded(other) || own == nil {
		return false
	}
	return other.APIDoubtful && !own.APIDoubtful || other.WriteMS > max(slowAfter.Milliseconds(), fasterDisk*own.WriteMS)
}

// isDegraded reports whether a node in the given condition should lead only if no other can.
func isDegraded(c *transport.Condition) bool {
	return c != nil && (c.APIDoubtful || c.WriteMS > slowAfter.Milliseconds())
}
