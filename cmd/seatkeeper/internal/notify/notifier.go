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
	pollInterval = 5 * time.Second
	// retryPeriod is how long a failed delivery is retried. The delay between attempts doubles up to maxBackoff.
	retryPeriod = day
	maxBackoff  = 5 * time.Minute
	// resolveAfter is how long a condition must be absent before its return triggers a new notification. The delay also
	// gives a new leader time to rediscover the conditions that the old leader knew about.
	resolveAfter = 5 * time.Minute
	// maxPerKind limits the open notifications of one kind, so that a thousand full pools cannot use up the space in the
	// replicated state that is needed to report a lost node. Further conditions wait until an earlier one is resolved.
	maxPerKind = 100
	// maxText and maxSubject, measured in bytes of JSON, keep a notification within the size limit of a record in the
	// replicated state.
	maxText    = 1200
	maxSubject = 400
	// stateTimeout limits one read or write of the replicated state. The next poll retries a failed one.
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

// record is a notification as stored in the replicated state. Other releases read these records too, so fields may
// only be added.
type record struct {
	Notice
	// Done is true once the notification has been delivered or abandoned.
	Done bool `json:"done,omitempty"`
}

// attempts is this process's retry state for one notification.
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

	since, gone map[string]time.Time // when each condition appeared or disappeared, by note key
	tried       map[string]attempts  // by notification ID
	leaderless  time.Time            // when this node lost its leader; zero while it has one
}

// New returns a Notifier. The Notifier gets the current settings from the callback on every poll.
func New(node Node, clusterName string, hook func() config.Notify, log hclog.Logger) *Notifier {
	return &Notifier{node: node, cluster: clusterName, hook: hook, deliver: Deliver, log: log, tried: map[string]attempts{}}
}

// Run polls for conditions and delivers notifications until ctx is canceled.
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

// observe returns the current conditions and the stored notifications, indexed by note key.
func (n *Notifier) observe(ctx context.Context) ([]condition, map[string]record, fsm.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, stateTimeout)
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
	return slices.Concat(lostNodes(health), alarmConditions(n.node.Raised()), alarmConditions(alarms), expiringSeats(pools, st.Calendar), fullPools(pools)), records, st, err
}

// raise stores a new notification for each condition that has persisted long enough and has none yet.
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

// sendPending delivers the notifications that are due, starting with those that have waited longest. It stops when
// the next poll is due, so that a hanging webhook cannot delay the detection of new conditions.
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

// tryDeliver makes a delivery attempt unless the notification is in backoff. It reports whether the notification has
// been delivered or abandoned.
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

// forget deletes the records of resolved conditions.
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

// reportNoLeader sends the no_leader notification, which cannot be stored because there is no leader. Among the nodes
// that can reach each other, the one with the lowest ID sends the notification. The notification's ID is derived from
// the last leader's epoch, so nodes on different sides of a partition send the same ID.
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

// firstSeen returns, for each key, the time since which it has been continuously present.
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

// shorten truncates text to the given number of bytes of JSON encoding, in which one character can take up to six
// bytes.
func shorten(text string, limit int) string {
	for i, r := range text {
		quoted, _ := json.Marshal(string(r))
		if limit -= len(quoted) - len(`""`); limit < 0 {
			return text[:i] + "…"
		}
	}
	return text
}
