package notify

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/mirrors"
)

const (
	lookEvery = 5 * time.Second
	// tryFor is how long a notice is offered to a hook that fails; the pauses double up to maxPause.
	tryFor   = day
	maxPause = 5 * time.Minute
	// overAfter is how long a condition must be gone to be news when it returns. It also gives a new
	// leader the time to find what the last one knew.
	overAfter = 5 * time.Minute
	// maxOfKind bounds the notices of one kind that are remembered, so that a thousand full pools
	// leave notes for a lost node. More wait until one is over.
	maxOfKind = 100
	// maxText and maxSubject, in bytes of JSON, keep a notice within a note.
	maxText    = 1200
	maxSubject = 400
	// ledgerTimeout bounds one read or write of the ledger: the next look tries again.
	ledgerTimeout = 10 * time.Second

	notePrefix = "notify/"
)

// Node is what a Notifier needs of a cluster.Node.
type Node interface {
	ID() string
	Leading() bool
	Leader() (fsm.Epoch, bool)
	Peers() []cluster.Peer
	Autopilot() (cluster.Autopilot, error)
	Raised() []lease.Alarm
	SetFault(kind string, err error)
	Read(context.Context, func(*lease.Book)) (fsm.Status, error)
	ReadStale(func(*lease.Book)) fsm.Status
	Propose(context.Context, lease.Command) (cluster.Applied, error)
}

// record is the text of a notice's note. Other builds read it: fields are only added.
type record struct {
	Notice
	// Done: it was delivered, or given up.
	Done bool `json:"done,omitempty"`
}

// attempts are what this process has tried with one notice.
type attempts struct {
	pause time.Duration
	next  time.Time
	done  bool
}

// Notifier makes and delivers notices while its node leads.
type Notifier struct {
	node    Node
	cluster string
	hook    func() config.Notify
	deliver func(context.Context, config.Notify, Notice) error
	log     hclog.Logger

	since, gone map[string]time.Time // by note key: since when a condition holds, or holds no more
	tried       map[string]attempts  // by id
	leaderless  time.Time            // since when no node leads
}

// New makes a Notifier; hook returns the settings as they are at the time.
func New(node Node, clusterName string, hook func() config.Notify, log hclog.Logger) *Notifier {
	return &Notifier{node: node, cluster: clusterName, hook: hook, deliver: Deliver, log: log, tried: map[string]attempts{}}
}

// Run works until ctx ends.
func (n *Notifier) Run(ctx context.Context) {
	for {
		select {
		case <-time.After(lookEvery):
			n.look(ctx, n.hook())
		case <-ctx.Done():
			return
		}
	}
}

func (n *Notifier) look(ctx context.Context, hook config.Notify) {
	_, led := n.node.Leader()
	if led {
		n.leaderless = time.Time{}
	}
	if hook.Wanted() && n.node.Leading() {
		if err := n.lead(ctx, hook); err != nil && ctx.Err() == nil {
			n.log.Warn("notices wait for the ledger", "error", err)
		}
		return
	}
	n.since, n.gone = nil, nil
	if hook.Wanted() && !led {
		n.reportNoLeader(ctx, hook)
	} else {
		n.node.SetFault(cluster.FaultNotify, nil)
	}
}

func (n *Notifier) lead(ctx context.Context, hook config.Notify) error {
	conditions, records, st, err := n.observe(ctx)
	if err != nil {
		return err
	}
	if err := n.raise(ctx, conditions, records, st); err != nil {
		return err
	}
	if err := n.sendPending(ctx, hook, records); err != nil {
		return err
	}
	return n.forget(ctx, records)
}

// observe returns what is wrong now, and the notices that there are, by note key.
func (n *Notifier) observe(ctx context.Context) ([]condition, map[string]record, fsm.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	var pools []lease.PoolStatus
	var alarms []lease.Alarm
	var notes []lease.NoteRecord
	st, err := n.node.Read(ctx, func(b *lease.Book) {
		pools, alarms, notes = b.Pools(""), append(b.Raised(""), mirrors.Alarms(b, "")...), b.Notes("")
	})
	if err != nil {
		return nil, nil, st, err
	}
	records := map[string]record{}
	for _, note := range notes {
		var r record
		if strings.HasPrefix(note.Key, notePrefix) && json.Unmarshal([]byte(note.Text), &r) == nil {
			records[note.Key] = r
		}
	}
	health, err := n.node.Autopilot()
	return slices.Concat(lostNodes(health), alarmConditions(n.node.Raised()), alarmConditions(alarms), endingSeats(pools, st.Calendar), fullPools(pools)), records, st, err
}

// raise adds a record for each condition that has lasted and has none.
func (n *Notifier) raise(ctx context.Context, conditions []condition, records map[string]record, st fsm.Status) error {
	ofKind := map[string]int{}
	for _, r := range records {
		ofKind[r.Kind]++
	}
	keys := make([]string, len(conditions))
	for i, c := range conditions {
		keys[i] = notePrefix + digest(c.Kind, c.Subject)
	}
	n.since = firstSeen(n.since, keys)
	for i, c := range conditions {
		key := keys[i]
		if _, known := records[key]; known || time.Since(n.since[key]) < c.lasts || ofKind[c.Kind] >= maxOfKind {
			continue
		}
		records[key] = record{Notice: Notice{ID: digest(st.ClusterID, key, time.Now().UnixNano()), Kind: c.Kind,
			Subject: shorten(c.Subject, maxSubject), Text: shorten(c.Text, maxText), Time: time.Now().UTC().Truncate(time.Second)}}
		if err := n.store(ctx, key, records[key], lease.MaxNoteTime); err != nil {
			return err
		}
		ofKind[c.Kind]++
	}
	return nil
}

// sendPending offers the notices that are due, those that have waited longest first. It stops when a
// look is due, so that a hook that hangs hides nothing new.
func (n *Notifier) sendPending(ctx context.Context, hook config.Notify, records map[string]record) error {
	pending := slices.DeleteFunc(slices.Sorted(maps.Keys(records)), func(key string) bool { return records[key].Done })
	slices.SortStableFunc(pending, func(a, b string) int { return records[a].Time.Compare(records[b].Time) })
	slices.SortStableFunc(pending, func(a, b string) int { return n.tried[records[a].ID].next.Compare(n.tried[records[b].ID].next) })
	if len(pending) == 0 {
		clear(n.tried)
		n.node.SetFault(cluster.FaultNotify, nil)
	}
	began := time.Now()
	for _, key := range pending {
		if time.Since(began) > lookEvery || !n.node.Leading() {
			break
		}
		if r := records[key]; n.offer(ctx, hook, r.Notice) {
			if err := n.store(ctx, key, record{r.Notice, true}, lease.MaxNoteTime); err != nil {
				return err
			}
			delete(n.tried, r.ID)
		}
	}
	return nil
}

// offer calls the hook unless the notice has to pause, and reports whether it is done with.
func (n *Notifier) offer(ctx context.Context, hook config.Notify, notice Notice) (done bool) {
	a := n.tried[notice.ID]
	if a.done || time.Now().Before(a.next) {
		return a.done
	}
	notice.Cluster = n.cluster
	err := n.deliver(ctx, hook, notice)
	n.node.SetFault(cluster.FaultNotify, err)
	switch {
	case err == nil:
		a.done = true
		n.log.Info("notice delivered", "id", notice.ID, "kind", notice.Kind)
	case time.Since(notice.Time) >= tryFor:
		a.done = true
		n.log.Error("notice given up after a day", "id", notice.ID, "text", notice.Text, "error", err)
	default:
		a.pause = min(max(2*a.pause, lookEvery), maxPause)
		a.next = time.Now().Add(a.pause)
		n.log.Warn("notice not delivered", "id", notice.ID, "again_in", a.pause, "error", err)
	}
	n.tried[notice.ID] = a
	return a.done
}

// forget removes the records of conditions that are over.
func (n *Notifier) forget(ctx context.Context, records map[string]record) error {
	over := slices.DeleteFunc(slices.Collect(maps.Keys(records)), func(key string) bool { return !n.since[key].IsZero() })
	n.gone = firstSeen(n.gone, over)
	for _, key := range over {
		if records[key].Done && time.Since(n.gone[key]) >= overAfter {
			if err := n.store(ctx, key, record{}, 0); err != nil {
				return err
			}
		}
	}
	return nil
}

// reportNoLeader needs no ledger. The first of the nodes that see each other sends it, and its id
// names the leadership that ended, so that nodes that are cut apart send the same.
func (n *Notifier) reportNoLeader(ctx context.Context, hook config.Notify) {
	if n.leaderless.IsZero() {
		n.leaderless = time.Now()
	}
	peers := n.node.Peers()
	first := !slices.ContainsFunc(peers, func(p cluster.Peer) bool { return p.Health == "alive" && p.ID < n.node.ID() })
	if len(peers) == 0 || !first || time.Since(n.leaderless) < lossLasts {
		return
	}
	st := n.node.ReadStale(func(*lease.Book) {})
	n.offer(ctx, hook, Notice{ID: digest(st.ClusterID, kindNoLeader, st.Epoch.Index), Kind: kindNoLeader, Time: n.leaderless.UTC().Truncate(time.Second),
		Text: fmt.Sprintf("node %s finds no leader: unless it is cut off, nothing can be checked out; see seatkeeper doctor", n.node.ID())})
}

func (n *Notifier) store(ctx context.Context, key string, r record, keep time.Duration) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	applied, err := n.node.Propose(ctx, lease.SetNote{Note: lease.Note{Key: key, Text: string(text)}, Keep: keep})
	if err == nil && applied.Reply.Refusal != nil {
		return applied.Reply.Refusal
	}
	return err
}

// firstSeen returns since when each of the keys has been there without a break.
func firstSeen(before map[string]time.Time, keys []string) map[string]time.Time {
	seen := make(map[string]time.Time, len(keys))
	for _, key := range keys {
		if seen[key] = before[key]; seen[key].IsZero() {
			seen[key] = time.Now()
		}
	}
	return seen
}

func digest(parts ...any) string {
	sum := sha256.Sum256(fmt.Appendln(nil, parts...))
	return fmt.Sprintf("%x", sum[:16])
}

// shorten cuts a text to so many bytes of JSON, in which a letter takes up to six.
func shorten(text string, limit int) string {
	for i, r := range text {
		quoted, _ := json.Marshal(string(r))
		if limit -= len(quoted) - len(`""`); limit < 0 {
			return text[:i] + "…"
		}
	}
	return text
}
