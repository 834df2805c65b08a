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
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	pollInterval = 5 * time.Second
	// resolveAfter is how long a problem must be gone before it counts as resolved. A problem that returns sooner does
	// not trigger a new notification. The delay also gives a new leader time to detect the problems that the old leader
	// had reported.
	resolveAfter = 5 * time.Minute
	// recountAfter is the shortest time between two notifications that count the unsent alarms of one kind.
	recountAfter = 24 * time.Hour
	// These constants limit the parts of a notification, in bytes of JSON, so that it fits in the replicated state.
	// recordOverhead is for the fields that a record has in addition to those that noticeOf sets.
	maxText        = 1200
	maxSubject     = 400
	maxAdvice      = 350
	recordOverhead = 160
	// stateTimeout limits one read or write of the replicated state. A failed read or write is retried at the next
	// poll.
	stateTimeout = 10 * time.Second

	notePrefix = "notify/"
)

// Node is the subset of cluster.Node that a Notifier uses.
type Node interface {
	alarms.Node
	Leading() bool
	SetFault(kind string, err error)
	Read(context.Context, func(*lease.Ledger)) (fsm.Status, error)
	ReadStale(func(*lease.Ledger)) fsm.Status
	Propose(context.Context, lease.Command) (cluster.Applied, error)
}

// A record is a notification as it is stored in the replicated state. Nodes on other releases read the same records, so
// never remove or rename a field.
type record struct {
	Notice
	// Done is true once the notification has been delivered or abandoned.
	Done bool `json:"done,omitempty"`
	// Lapses is as in alarms.Alarm.
	Lapses time.Time `json:"lapses,omitzero"`
	// Resolved is set while the notification about the problem's resolution waits for delivery.
	Resolved time.Time `json:"resolved,omitzero"`
	// OneTime is true if there was no room to track the problem. The record is then deleted after its delivery, so it is
	// neither repeated nor resolved, and only the sentSet remembers it.
	OneTime bool `json:"one_time,omitempty"`
}

// outgoing returns the notification that the record currently stands for.
func (r record) outgoing() Notice {
	if r.Resolved.IsZero() {
		return r.Notice
	}
	return r.resolution(r.Resolved)
}

// pending reports whether the outgoing notification has not been delivered or abandoned yet.
func (r record) pending() bool { return !r.Done || !r.Resolved.IsZero() }

// Notifier creates and delivers notifications while its node is the leader.
type Notifier struct {
	// Delay returns how long an alarm of a kind must last before a notification is sent.
	Delay func(kind string) time.Duration

	node     Node
	source   alarms.Source
	cluster  string
	settings func() *config.Config
	deliver  func(context.Context, config.Notify, Notice) error
	log      hclog.Logger

	since, gone map[string]time.Time // when each problem appeared or disappeared, by its key in the replicated state
	sentGone    map[string]time.Time // when the problem behind an entry of the sentSet disappeared
	tried       map[string]attempts  // by notification ID
	pause       receiverPause
	lastSent    time.Time // when the last attempt at a first delivery ended
	outage      outage
}

// New returns a Notifier. The Notifier gets the current settings from the callback on every poll.
func New(node Node, backups func() *pb.BackupStatus, clusterName string, settings func() *config.Config, log hclog.Logger) *Notifier {
	source := alarms.Source{Node: node, Backups: backups}
	delay := func(kind string) time.Duration { return alarms.KindOf(kind).Delay }
	return &Notifier{Delay: delay, node: node, source: source, cluster: clusterName, settings: settings, deliver: Deliver, log: log, tried: map[string]attempts{}}
}

// Run checks for problems and delivers notifications until ctx is canceled.
func (n *Notifier) Run(ctx context.Context) {
	ticks := time.Tick(pollInterval)
	for {
		select {
		case <-ticks:
			n.poll(ctx, n.settings())
		case <-ctx.Done():
			return
		}
	}
}

func (n *Notifier) poll(ctx context.Context, settings *config.Config) {
	hook := settings.Notify
	outageFailing := n.reportOutage(ctx, hook)
	if hook.Wanted() && n.node.Leading() {
		if err := n.lead(ctx, settings); err != nil && ctx.Err() == nil {
			n.log.Warn("failed to read or store notifications in the replicated state; retrying", "error", err)
		}
	} else {
		n.since, n.gone, n.sentGone = nil, nil, nil
		clear(n.tried)
	}
	if !outageFailing && !slices.ContainsFunc(slices.Collect(maps.Values(n.tried)), attempts.failing) {
		n.node.SetFault(cluster.FaultNotify, nil)
	}
}

func (n *Notifier) lead(ctx context.Context, settings *config.Config) error {
	hook := settings.Notify
	sent := sentSet{}
	active, records, st, err := n.observe(ctx, sent)
	if err != nil {
		return err
	}
	active = slices.DeleteFunc(active, func(a alarms.Alarm) bool { return !wanted(a, settings) })
	if err := n.raise(ctx, active, records, sent, st); err != nil {
		return err
	}
	if err := n.resolve(ctx, hook, records, st); err != nil {
		return err
	}
	return n.sendDue(ctx, hook, records)
}

// wanted reports whether the leader sends an alarm. A notification about failed deliveries could not arrive until
// deliveries work again, and reportOutage sends the one about a missing leader.
func wanted(a alarms.Alarm, settings *config.Config) bool {
	lowest := settings.Notify.MinSeverity
	onlyForTenant := a.Tenant != "" && slices.Contains([]string{alarms.PoolFull, alarms.TokenEnds, alarms.RenewalDue}, a.Kind)
	switch {
	case a.Kind == cluster.FaultNotify, a.Kind == alarms.NoLeader:
		return false
	case a.Tenant != "" && !settings.Notify.TenantAlarms:
		return false
	case lowest == "":
		return true
	case onlyForTenant && settings.Access.HideNodeAlarms: // the hook belongs to a vendor that hosts its customers
		return false
	}
	return alarms.Rank(a.Severity) <= alarms.Rank(lowest)
}

// The observe method returns the active alarms, and the stored notifications by their keys in the replicated state.
// It also fills in the sentSet.
func (n *Notifier) observe(ctx context.Context, sent sentSet) ([]alarms.Alarm, map[string]record, fsm.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, stateTimeout)
	defer cancel()
	var reading alarms.Reading
	var notes []lease.NoteRecord
	st, err := n.node.Read(ctx, func(ld *lease.Ledger) {
		reading = alarms.Read(ld, alarms.Scope{})
		notes = ld.Notes("")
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
		if strings.HasPrefix(note.Key, sentPrefix) {
			sent[note.Key] = note.Text
		}
	}
	return n.source.Facts(reading).List(), records, st, nil
}

// The raise method stores a notification for each problem that has lasted long enough and has not been reported yet. If
// there are too many to track, the urgent ones get one-time notifications, and the others are counted.
func (n *Notifier) raise(ctx context.Context, active []alarms.Alarm, records map[string]record, sent sentSet, st fsm.Status) error {
	keys := make([]string, len(active))
	for i, c := range active {
		keys[i] = notePrefix + digest(c.Kind, c.Subject)
	}
	n.since = firstSeen(n.since, keys)
	if err := n.forgetSent(ctx, sent, keys); err != nil {
		return err
	}
	add := func(key string, r record) error {
		r.ID = digest(st.ClusterID, key, time.Now().UnixNano())
		r.Time = timestamp()
		records[key] = r
		return n.store(ctx, key, r, lease.MaxNoteTime)
	}
	room := newQuota(records, active, keys)
	urgent := urgentOf(active)
	unsent := map[string][]alarms.Alarm{}
	for i, c := range active {
		key := keys[i]
		var err error
		r, known := records[key]
		if known && r.Severity != c.Severity && r.Resolved.IsZero() { // repetitions have the current severity
			updated := recordOf(c, r.OneTime)
			updated.ID = r.ID
			updated.Time = r.Time
			updated.Done = r.Done
			records[key] = updated
			err = n.store(ctx, key, updated, lease.MaxNoteTime)
		}
		if !known && !sent.has(key) {
			n.since[countKey(c.Kind)] = time.Now() // the count stays unresolved while a new leader waits for the delay
			switch {
			case time.Since(n.since[key]) < n.Delay(c.Kind):
			case room.track(c):
				err = add(key, recordOf(c, false))
			case !urgent[i] || !sent.hasRoomFor(key):
				unsent[c.Kind] = append(unsent[c.Kind], c)
			case room.oneTime < maxOneTime: // otherwise it waits for the next poll
				room.oneTime++
				err = add(key, recordOf(c, true))
			}
		}
		if err == nil && records[key].OneTime { // a previous leader may have failed between the two writes
			err = n.rememberSent(ctx, sent, key)
		}
		if err != nil {
			return err
		}
	}
	for kind, list := range unsent {
		text := shorten(countText(list), maxText)
		last, known := records[countKey(kind)]
		if known && (last.pending() || last.Text == text || time.Since(last.Time) < recountAfter) {
			continue
		}
		if err := add(countKey(kind), record{Notice: Notice{Kind: kind, Subject: "more", Text: text, Severity: list[0].Severity, Page: list[0].Page}}); err != nil {
			return err
		}
	}
	return nil
}

func recordOf(a alarms.Alarm, oneTime bool) record {
	return record{Notice: noticeOf(a), Lapses: a.Lapses, OneTime: oneTime}
}

// noticeOf returns the notification about an alarm, without an ID or a time. The text gets the room that the other
// fields leave.
func noticeOf(a alarms.Alarm) Notice {
	n := Notice{Kind: a.Kind, Subject: shorten(a.Subject, maxSubject), Severity: a.Severity, Tenant: a.Tenant, Advice: shorten(a.Advice, maxAdvice), Page: a.Page}
	others, _ := json.Marshal(n) // cannot fail for plain data
	n.Text = shorten(a.Text, min(maxText, lease.MaxNoteText-recordOverhead-len(others)))
	return n
}

// The resolve method handles the problems that have been gone long enough. It marks their stored notifications as
// resolved if a resolution is to be sent, and deletes them otherwise. If a problem returns while its resolution waits
// for delivery, the problem is raised again afterwards, so the receiver gets the notifications in order.
func (n *Notifier) resolve(ctx context.Context, hook config.Notify, records map[string]record, st fsm.Status) error {
	over := slices.DeleteFunc(slices.Collect(maps.Keys(records)), func(key string) bool { return !n.since[key].IsZero() && records[key].Resolved.IsZero() })
	n.gone = firstSeen(n.gone, over)
	for _, key := range over {
		r := records[key]
		lapsed := (r.Kind == alarms.LicenseEnds || !r.Lapses.IsZero()) && !st.Calendar.Time().Before(r.Lapses)
		var err error
		switch {
		case !r.Done, r.Resolved.IsZero() && time.Since(n.gone[key]) < resolveAfter:
		case !hook.Resolved, r.Resolved.IsZero() && lapsed:
			delete(records, key)
			err = n.store(ctx, key, record{}, 0)
		case r.Resolved.IsZero():
			r.Resolved = timestamp()
			records[key] = r
			err = n.store(ctx, key, r, lease.MaxNoteTime)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (n *Notifier) store(ctx context.Context, key string, r record, keep time.Duration) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return n.setNote(ctx, key, string(text), keep)
}

func (n *Notifier) setNote(ctx context.Context, key, text string, keep time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, stateTimeout)
	defer cancel()
	applied, err := n.node.Propose(ctx, lease.SetNote{Note: lease.Note{Key: key, Text: text}, Keep: keep})
	if err == nil && applied.Reply.Refusal != nil {
		return applied.Reply.Refusal
	}
	return err
}

// firstSeen maps each key to the time when the key first appeared. A key that disappears and returns gets a new time.
func firstSeen(before map[string]time.Time, keys []string) map[string]time.Time {
	seen := make(map[string]time.Time, len(keys))
	for _, key := range keys {
		seen[key] = before[key]
		if seen[key].IsZero() {
			seen[key] = time.Now()
		}
	}
	return seen
}

func timestamp() time.Time { return time.Now().UTC().Truncate(time.Second) }

func digest(parts ...any) string {
	sum := sha256.Sum256(fmt.Appendln(nil, parts...))
	return fmt.Sprintf("%x", sum[:16])
}

// The shorten function truncates text so that its JSON encoding fits in the given number of bytes. One character can
// take up to six bytes in JSON.
func shorten(text string, limit int) string {
	for i, r := range text {
		quoted, _ := json.Marshal(string(r))
		limit -= len(quoted) - len(`""`)
		if limit < 0 {
			return text[:i] + "…"
		}
	}
	return text
}
