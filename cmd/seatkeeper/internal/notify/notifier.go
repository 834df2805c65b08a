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
)

const (
	pollInterval = 5 * time.Second
	// retryPeriod is how long a failed delivery is retried. The delay between attempts doubles up to maxBackoff.
	retryPeriod = day
	maxBackoff  = 5 * time.Minute
	// resolveAfter is how long a problem must be gone before it counts as resolved. A problem that returns sooner does
	// not trigger a new notification. The delay also gives a new leader time to detect the problems that the old leader
	// had reported.
	resolveAfter = 5 * time.Minute
	// maxPerKind limits the number of unresolved notifications of one kind. Without the limit, notifications about a
	// thousand full pools could leave no room to store one about a lost node. When the limit is reached, a new problem
	// is not reported until an earlier one is resolved.
	maxPerKind = 100
	// maxText and maxSubject limit a notification's text and subject, in bytes of JSON. The limits keep a notification
	// small enough to store in the replicated state.
	maxText    = 1200
	maxSubject = 400
	// stateTimeout limits one read or write of the replicated state. A failed read or write is retried at the next
	// poll.
	stateTimeout = 10 * time.Second

	notePrefix = "notify/"
)

// Node is the subset of cluster.Node that a Notifier uses.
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

// A record is a notification as it is stored in the replicated state. Nodes on other releases read the same records, so
// never remove or rename a field.
type record struct {
	Notice
	// Done is true once the notification has been delivered or abandoned.
	Done bool `json:"done,omitempty"`
}

// The attempts type tracks the retries of one notification. The retry state is not replicated.
type attempts struct {
	pause time.Duration
	next  time.Time
	done  bool
}

// Notifier creates and delivers notifications while its node is the leader.
type Notifier struct {
	node    Node
	cluster string
	hook    func() config.Notify
	deliver func(context.Context, config.Notify, Notice) error
	log     hclog.Logger

	since, gone map[string]time.Time // when each problem appeared or disappeared, by its key in the replicated state
	tried       map[string]attempts  // by notification ID
	leaderless  time.Time            // when this node lost its leader; zero while it has one
}

// New returns a Notifier. The Notifier gets the current settings from the callback on every poll.
func New(node Node, clusterName string, hook func() config.Notify, log hclog.Logger) *Notifier {
	return &Notifier{node: node, cluster: clusterName, hook: hook, deliver: Deliver, log: log, tried: map[string]attempts{}}
}

// Run checks for problems and delivers notifications until ctx is canceled.
func (n *Notifier) Run(ctx context.Context) {
	for {
		select {
		case <-time.After(pollInterval):
			n.poll(ctx, n.hook())
		case <-ctx.Done():
			return
		}
	}
}

func (n *Notifier) poll(ctx context.Context, hook config.Notify) {
	_, led := n.node.Leader()
	if led {
		n.leaderless = time.Time{}
	}
	if hook.Wanted() && n.node.Leading() {
		if err := n.lead(ctx, hook); err != nil && ctx.Err() == nil {
			n.log.Warn("failed to read or store notifications in the replicated state; retrying", "error", err)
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

// The observe method returns the current problems, and the stored notifications by their keys in the replicated state.
func (n *Notifier) observe(ctx context.Context) ([]condition, map[string]record, fsm.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, stateTimeout)
	defer cancel()
	var pools []lease.PoolStatus
	var alarms []lease.Alarm
	var notes []lease.NoteRecord
	st, err := n.node.Read(ctx, func(b *lease.Book) {
		pools, alarms, notes = b.Pools(""), b.Raised(""), b.Notes("")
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
	return slices.Concat(lostNodes(health), alarmConditions(n.node.Raised()), alarmConditions(alarms), expiringSeats(pools, st.Calendar), fullPools(pools)), records, st, err
}

// The raise method stores a notification for each problem that has lasted long enough and has not been reported yet.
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
		if _, known := records[key]; known || time.Since(n.since[key]) < c.delay || ofKind[c.Kind] >= maxPerKind {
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

// sendPending delivers the notifications that are due, starting with those that have waited longest. sendPending stops
// when the next poll is due, so that an unresponsive webhook cannot delay the detection of new problems.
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
		if time.Since(began) > pollInterval || !n.node.Leading() {
			break
		}
		if r := records[key]; n.tryDeliver(ctx, hook, r.Notice) {
			if err := n.store(ctx, key, record{r.Notice, true}, lease.MaxNoteTime); err != nil {
				return err
			}
			delete(n.tried, r.ID)
		}
	}
	return nil
}

// tryDeliver tries to deliver a notification, unless the delay after the last failed attempt has not passed yet. The
// result is true if the notification has been delivered or abandoned.
func (n *Notifier) tryDeliver(ctx context.Context, hook config.Notify, notice Notice) (done bool) {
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
		n.log.Info("notification delivered", "id", notice.ID, "kind", notice.Kind)
	case time.Since(notice.Time) >= retryPeriod:
		a.done = true
		n.log.Error("failed to deliver a notification for a day; giving up", "id", notice.ID, "text", notice.Text, "error", err)
	default:
		a.pause = min(max(2*a.pause, pollInterval), maxBackoff)
		a.next = time.Now().Add(a.pause)
		n.log.Warn("failed to deliver a notification; retrying", "id", notice.ID, "again_in", a.pause, "error", err)
	}
	n.tried[notice.ID] = a
	return a.done
}

// The forget method deletes the stored notifications about problems that have been resolved.
func (n *Notifier) forget(ctx context.Context, records map[string]record) error {
	over := slices.DeleteFunc(slices.Collect(maps.Keys(records)), func(key string) bool { return !n.since[key].IsZero() })
	n.gone = firstSeen(n.gone, over)
	for _, key := range over {
		if records[key].Done && time.Since(n.gone[key]) >= resolveAfter {
			if err := n.store(ctx, key, record{}, 0); err != nil {
				return err
			}
		}
	}
	return nil
}

// reportNoLeader sends a notification that the cluster has no leader. Without a leader, the notification cannot be
// stored in the replicated state. Among the nodes that can reach each other, only the node with the lowest ID sends the
// notification. The notification's ID depends on when the last leader took over, so both sides of a network partition
// send the same ID.
func (n *Notifier) reportNoLeader(ctx context.Context, hook config.Notify) {
	if n.leaderless.IsZero() {
		n.leaderless = time.Now()
	}
	peers := n.node.Peers()
	first := !slices.ContainsFunc(peers, func(p cluster.Peer) bool { return p.Health == "alive" && p.ID < n.node.ID() })
	if len(peers) == 0 || !first || time.Since(n.leaderless) < lossDelay {
		return
	}
	st := n.node.ReadStale(func(*lease.Book) {})
	n.tryDeliver(ctx, hook, Notice{ID: digest(st.ClusterID, kindNoLeader, st.Epoch.Index), Kind: kindNoLeader, Time: n.leaderless.UTC().Truncate(time.Second),
		Text: fmt.Sprintf("node %s cannot find a leader; checkouts are failing unless only this node is disconnected; run `seatkeeper doctor`", n.node.ID())})
}

func (n *Notifier) store(ctx context.Context, key string, r record, keep time.Duration) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, stateTimeout)
	defer cancel()
	applied, err := n.node.Propose(ctx, lease.SetNote{Note: lease.Note{Key: key, Text: string(text)}, Keep: keep})
	if err == nil && applied.Reply.Refusal != nil {
		return applied.Reply.Refusal
	}
	return err
}

// firstSeen maps each key to the time when the key first appeared. A key that disappears and returns gets a new time.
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

// The shorten function truncates text so that its JSON encoding fits in the given number of bytes. One character can
// take up to six bytes in JSON.
func shorten(text string, limit int) string {
	for i, r := range text {
		quoted, _ := json.Marshal(string(r))
		if limit -= len(quoted) - len(`""`); limit < 0 {
			return text[:i] + "…"
		}
	}
	return text
}
