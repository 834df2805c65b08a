//go:build linux

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/jepsen/node"
	"github.com/seatkeeper/seatkeeper/jepsen/workload"
)

// World holds the parts of a run that faults can act on.
type World struct {
	Cluster *node.Cluster
	Probe   *Probe
	Rec     *workload.Recorder
	Workers *workload.Workers
	// Clients are the network namespaces that workers connect from. Spare is a namespace without workers.
	Clients []*node.Group
	Spare   *node.Group
	// MinOperations is how many operations the clients must start during each fault. A fault is extended until they have.
	MinOperations int
	// Log receives every event. Progress receives one line for each fault and one for each problem.
	Log, Progress func(format string, args ...any)
}

// Family is a kind of fault.
type Family struct {
	Name string
	// For is the duration of one fault.
	For time.Duration
	// Alone prevents other faults from overlapping with this one.
	Alone bool
	// Needs returns the reason why the fault cannot be injected in this run, or "" if it can. Needs may be nil.
	Needs func(*World) string
	// needsLoad means that the workload satisfies Needs after some time.
	needsLoad bool
	// begin chooses the targets and prepares the fault.
	begin func(context.Context, *attempt) (*active, error)
}

// attempt holds the information that is needed to prepare one fault.
type attempt struct {
	*World
	rng *rand.Rand
	// name is the fault's ID. The network switch stores the fault's packet rules under the same name.
	name string
	// free lists the running nodes that no other fault is using.
	free []*node.Node
}

// active is a fault whose targets have been chosen.
type active struct {
	nodes  []*node.Node
	cutOff []string
	// down lists the nodes that cannot take part in the cluster during the fault.
	down        []*node.Node
	noMajority  bool
	breaksClock bool
	// make injects the fault. The fault's start is recorded before make is called, so that the recorded interval covers
	// all effects of the fault.
	make func(context.Context) error
	// end undoes the fault. The results say whether the fault took effect and describe the evidence.
	end func(context.Context) (bit bool, proof string, err error)
}

// errNotNow means that a fault cannot be injected, because there is no suitable target at the moment.
var errNotNow = errors.New("no suitable target is available")

// Event is a line of nemesis.jsonl.
type Event struct {
	At    int64          `json:"at"`
	F     history.F      `json:"f"`
	Fault *history.Fault `json:"fault,omitempty"`
	Note  string         `json:"note,omitempty"`
}

// Nemesis injects faults. Do not call Once or Mixed concurrently.
type Nemesis struct {
	w    *World
	rng  *rand.Rand
	next int

	mu     sync.Mutex
	events []Event
	busy   map[string]int // number of faults that target each node
	down   map[string]int // number of faults that keep each node out of the cluster
	lost   string         // see Lost
}

// New returns a Nemesis whose random choices are determined by the seed.
func New(w *World, seed uint64) *Nemesis {
	return &Nemesis{w: w, rng: rand.New(rand.NewPCG(seed, 0xfa17)), busy: map[string]int{}, down: map[string]int{}}
}

// Events returns the events recorded so far.
func (n *Nemesis) Events() []Event {
	n.mu.Lock()
	defer n.mu.Unlock()
	return append([]Event(nil), n.events...)
}

// Note adds a message to the events and to the progress output.
func (n *Nemesis) Note(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	n.w.Progress("%s", text)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.events = append(n.events, Event{At: n.w.Rec.Now(), F: "note", Note: text})
}

func (n *Nemesis) record(f history.F, fault history.Fault) {
	op := n.w.Rec.Nemesis(f, &fault)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.events = append(n.events, Event{At: op.Time, F: f, Fault: &fault})
}

// healWait is the timeout for undoing a fault.
const healWait = 60 * time.Second

// begin injects one fault of the given kind, and returns a function that undoes it and returns its record. Both
// results are nil if there was no suitable target, or if a node has been lost.
func (n *Nemesis) begin(ctx context.Context, f Family, rng *rand.Rand) (end func() history.Fault, err error) {
	if n.Lost() != "" {
		return nil, nil
	}
	n.mu.Lock()
	n.next++
	name := fmt.Sprintf("f%d-%s", n.next, f.Name)
	var free []*node.Node
	for _, x := range n.w.Cluster.Nodes {
		if n.busy[x.Name] == 0 && x.Running() {
			free = append(free, x)
		}
	}
	n.mu.Unlock()
	before := len(n.w.Probe.Changes())
	fault := history.Fault{ID: name, Family: f.Name}
	a, err := f.begin(ctx, &attempt{World: n.w, rng: rng, name: name, free: free})
	if errors.Is(err, errNotNow) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	n.claim(a, &fault)
	n.record(history.FStart, fault)
	n.w.Log("%s begins: %s", name, strings.Join(append(fault.Nodes, fault.CutOff...), " "))
	invoked := n.w.Rec.Invoked()
	made := a.make(ctx)
	return func() history.Fault {
		n.awaitOperations(invoked)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), healWait)
		defer cancel()
		bit, proof, err := a.end(ctx)
		n.release(a)
		if made != nil {
			bit, proof = false, "injection failed: "+made.Error()
		}
		fault.Bit, fault.Proof = bit, proof
		if changes := n.w.Probe.Changes(); len(changes) > before {
			fault.Proof += fmt.Sprintf("; leader changes: %d", len(changes)-before)
		}
		if err != nil {
			fault.Proof += "; undoing the fault failed: " + err.Error()
		}
		n.record(history.FStop, fault)
		n.w.Log("%s ends: %s", name, fault.Proof)
		outcome := "took effect"
		if !bit {
			outcome = "had no effect"
		}
		if err != nil {
			outcome += ", and could not be undone"
		}
		n.w.Progress("%-20s %s", f.Name, outcome)
		return fault
	}, nil
}

// operationsWait limits how long a fault is extended. Without a quorum, every client may be waiting for a response, and
// starts its next operation only after a timeout.
const operationsWait = 10 * time.Second

// awaitOperations waits until the clients have started enough operations. The argument is their number at the start of
// the fault.
func (n *Nemesis) awaitOperations(before int) {
	waitUntil(context.Background(), operationsWait, func() bool { return n.w.Rec.Invoked()-before >= n.w.MinOperations })
}

// claim marks the fault's nodes as busy, and determines whether a quorum remains.
func (n *Nemesis) claim(a *active, fault *history.Fault) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, x := range a.nodes {
		n.busy[x.Name]++
		fault.Nodes = append(fault.Nodes, x.Name)
	}
	for _, x := range a.down {
		n.down[x.Name]++
	}
	lost := 0
	for _, k := range n.down {
		if k > 0 {
			lost++
		}
	}
	fault.CutOff, fault.BreaksClock = a.cutOff, a.breaksClock
	fault.NoMajority = a.noMajority || lost > (n.w.Cluster.Options.Nodes-1)/2
}

func (n *Nemesis) release(a *active) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, x := range a.nodes {
		n.busy[x.Name]--
	}
	for _, x := range a.down {
		n.down[x.Name]--
	}
}

// recoverWait is how long the cluster may take to become healthy after a fault.
const recoverWait = 40 * time.Second

// loadWait is how long the workload may take to create what a fault needs.
const loadWait = 90 * time.Second

// Once injects one fault of each kind in sequence, and waits for the cluster to recover after each fault. A fault that
// has no effect is tried up to three times. Once stops if a node does not come back.
func (n *Nemesis) Once(ctx context.Context, families []Family) error {
	const tries = 3
	var errs []error
	for _, f := range families {
		if n.stopped(ctx) {
			break
		}
		if f.needsLoad {
			waitUntil(ctx, loadWait, func() bool { return f.missing(n.w) == "" })
		}
		if why := f.missing(n.w); why != "" {
			n.Note("%-20s skipped: %s", f.Name, why)
			continue
		}
		for range tries {
			bit, err := n.one(ctx, f)
			if err != nil {
				errs = append(errs, err)
				n.Note("%v", err)
			}
			if bit || n.stopped(ctx) {
				break
			}
		}
	}
	return errors.Join(errs...)
}

// Harmless returns the kinds of fault that were injected but never took effect. If nothing was injected, it returns all
// kinds.
func (n *Nemesis) Harmless(families []Family) []Family {
	made, bit := map[string]bool{}, map[string]bool{}
	for _, e := range n.Events() {
		if e.F == history.FStop {
			made[e.Fault.Family] = true
			bit[e.Fault.Family] = bit[e.Fault.Family] || e.Fault.Bit
		}
	}
	if len(made) == 0 {
		return families
	}
	return slices.DeleteFunc(slices.Clone(families), func(f Family) bool { return !made[f.Name] || bit[f.Name] })
}

func (f *Family) missing(w *World) string {
	if f.Needs == nil {
		return ""
	}
	return f.Needs(w)
}

func (n *Nemesis) one(ctx context.Context, f Family) (bit bool, err error) {
	end, err := n.begin(ctx, f, n.rng)
	if err != nil || end == nil {
		workload.Sleep(ctx, time.Second)
		return false, err
	}
	workload.Sleep(ctx, f.For)
	fault := end()
	if err := n.awaitCluster(ctx, "fault "+fault.ID); err != nil {
		return fault.Bit, err
	}
	return fault.Bit, n.waitServed(ctx)
}

// waitServed waits until a client gets a new response and every steady holder has renewed its lease, so that the
// effects of two faults do not add up.
func (n *Nemesis) waitServed(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, recoverWait)
	defer cancel()
	before, renewed := n.w.Rec.Answered(), func() bool { return true }
	if n.w.Workers != nil {
		renewed = n.w.Workers.WatchRenewals()
	}
	for before > 0 && n.w.Rec.Answered() == before || !renewed() { // the response count stays 0 if the run has no clients
		select {
		case <-ctx.Done():
			return fmt.Errorf("no client got a response for %v, although all nodes are healthy", recoverWait)
		case <-time.After(10 * time.Millisecond):
		}
	}
	return nil
}

// Mixed injects random faults until ctx is done or a node does not come back, with at most atOnce faults active at a
// time. Mixed undoes all of the faults before it returns.
func (n *Nemesis) Mixed(ctx context.Context, families []Family, atOnce int) error {
	families = slices.DeleteFunc(slices.Clone(families), func(f Family) bool {
		why := f.missing(n.w)
		if why != "" {
			n.Note("%-20s skipped: %s", f.Name, why)
		}
		return why != ""
	})
	var wg sync.WaitGroup
	slots := make(chan struct{}, atOnce)
	var mu sync.Mutex
	var errs []error
	for !n.stopped(ctx) && len(families) > 0 {
		f := families[n.rng.IntN(len(families))]
		seed, pause := n.rng.Uint64(), time.Duration(500+n.rng.IntN(3000))*time.Millisecond
		last := f.For/2 + time.Duration(n.rng.Int64N(int64(f.For)))
		take := 1
		if f.Alone {
			take = atOnce
		}
		for range take {
			slots <- struct{}{}
		}
		wg.Go(func() {
			defer func() {
				for range take {
					<-slots
				}
			}()
			if endsWithin(ctx, minFaultDuration) {
				return
			}
			if err := n.oneOfMany(ctx, f, rand.New(rand.NewPCG(seed, 0)), last); err != nil {
				mu.Lock()
				errs = append(errs, err)
				mu.Unlock()
				n.Note("%v", err)
			}
		})
		workload.Sleep(ctx, pause)
	}
	wg.Wait()
	return errors.Join(errs...)
}

// oneOfMany injects one fault of a mixed run for the given time, and waits for its nodes to come back.
func (n *Nemesis) oneOfMany(ctx context.Context, f Family, rng *rand.Rand, last time.Duration) error {
	end, err := n.begin(ctx, f, rng)
	if end == nil {
		return err
	}
	workload.Sleep(ctx, last)
	fault := end()
	if !f.Alone {
		return n.awaitTargets(ctx, fault)
	}
	if err := n.awaitCluster(ctx, "fault "+fault.ID); ctx.Err() == nil {
		return err
	}
	return nil // the time for faults is over, and Heal waits for the cluster
}

// minFaultDuration is the time that must remain in the fault phase for a new fault to start. A shorter fault might
// overlap no client operation.
const minFaultDuration = 2 * time.Second

func endsWithin(ctx context.Context, d time.Duration) bool {
	deadline, ok := ctx.Deadline()
	return ok && time.Until(deadline) < d
}

// Heal undoes all remaining faults, whatever their source, and starts every node.
func (n *Nemesis) Heal(ctx context.Context) error {
	var errs []error
	n.w.Cluster.Switch.RemoveAll()
	for _, x := range n.w.Cluster.Nodes {
		errs = append(errs, heal(x))
	}
	errs = append(errs, n.awaitCluster(ctx, "all faults had ended"))
	return errors.Join(errs...)
}

// waitUntil waits until the condition is true, the limit has passed, or ctx is done.
func waitUntil(ctx context.Context, limit time.Duration, condition func() bool) {
	const pollEvery = 50 * time.Millisecond
	for end := time.Now().Add(limit); !condition() && ctx.Err() == nil && time.Now().Before(end); {
		workload.Sleep(ctx, pollEvery)
	}
}
