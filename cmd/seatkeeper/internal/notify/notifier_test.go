package notify

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

const (
	day           = 24 * time.Hour
	lossDelay     = time.Minute
	poolFullDelay = 10 * time.Minute
)

// unpaced is a hook that gets any number of notifications in one poll.
var unpaced = config.Notify{Command: config.CommandLine{"true"}, TenantAlarms: true}

// world is the test environment: two nodes that share a real ledger and a mock webhook, running on virtual time.
type world struct {
	t            *testing.T
	ledger       *lease.Ledger
	index        uint64
	notifiers    []*Notifier
	leader       string
	alarms       []lease.Alarm
	health       cluster.Autopilot
	certificates []cluster.CertificateEnd
	tokens       *access.Table
	denied       bool             // whether requests for every feature were denied recently
	faults       map[string]error // the errors that the notifiers report, keyed by node name

	hook                 config.Notify
	access               config.Access
	hookErr              error
	duringHook           func()
	attempted, delivered []Notice
}

type node struct {
	*world
	id string
}

func (n node) ID() string                            { return n.id }
func (n node) Leading() bool                         { return n.leader == n.id }
func (n node) Leader() (fsm.Epoch, bool)             { return fsm.Epoch{}, n.leader != "" }
func (n node) Autopilot() (cluster.Autopilot, error) { return n.health, nil }
func (n node) Raised() []lease.Alarm                 { return n.alarms }
func (n node) SetFault(_ string, err error)          { n.faults[n.id] = err }

func (n node) Access() (*access.Table, lease.Date)            { return n.tokens, 0 }
func (node) Shares(string) []history.Share                    { return nil }
func (node) WantedVoters() int                                { return 0 }
func (n node) CertificateEnds() []cluster.CertificateEnd      { return n.certificates }
func (n node) DeniedRecently(string, string, lease.Date) bool { return n.denied }

func (n node) Peers() []cluster.Peer {
	return []cluster.Peer{{ID: "a", Health: "alive"}, {ID: "b", Health: "alive"}}
}

func (n node) ReadStale(fn func(*lease.Ledger)) fsm.Status {
	fn(n.ledger)
	return fsm.Status{Calendar: n.ledger.Calendar()}
}

func (n node) Read(_ context.Context, fn func(*lease.Ledger)) (fsm.Status, error) {
	return n.ReadStale(fn), nil
}

func (n node) Propose(_ context.Context, c lease.Command) (cluster.Applied, error) {
	if !n.Leading() {
		return cluster.Applied{}, &cluster.NotLeaderError{}
	}
	n.apply(c)
	return cluster.Applied{Reply: &lease.Reply{}}, nil
}

func inWorld(t *testing.T, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, ledger: lease.NewLedger(), leader: "a", faults: map[string]error{}, duringHook: func() {}, hook: config.Notify{URL: "set", TenantAlarms: true}}
		w.ledger.Advance(0, lease.DateOf(time.Now()))
		w.restart()
		test(w)
	})
}

// restart simulates a restart of both nodes. It replaces their notifiers, so that only the replicated state remains.
func (w *world) restart() {
	w.notifiers = nil
	for _, id := range []string{"a", "b"} {
		n := New(node{w, id}, nil, "prod", nil, hclog.NewNullLogger())
		n.deliver = func(_ context.Context, _ config.Notify, notice Notice) error {
			if w.attempted = append(w.attempted, notice); w.hookErr == nil {
				w.delivered = append(w.delivered, notice)
			}
			w.duringHook()
			return w.hookErr
		}
		w.notifiers = append(w.notifiers, n)
	}
}

func (w *world) apply(c lease.Command) {
	w.index++
	if r := w.ledger.Apply(w.index, c); r.Refusal != nil {
		w.t.Fatal(r.Refusal)
	}
}

// pass advances the clock by d, and lets the notifiers poll after each step.
func (w *world) pass(d, step time.Duration) {
	for ; d > 0; d -= step {
		time.Sleep(step)
		w.ledger.Advance(w.ledger.Now().Add(step), lease.DateOf(time.Now()))
		for _, n := range w.notifiers {
			n.poll(w.t.Context(), &config.Config{Notify: w.hook, Access: w.access})
		}
	}
}

// expect advances the clock by d, and checks that exactly one notification is delivered for each of the texts, in order.
func (w *world) expect(d time.Duration, texts ...string) {
	w.t.Helper()
	w.delivered = nil
	w.pass(d, max(pollInterval, d/500))
	if !slices.EqualFunc(w.delivered, texts, func(n Notice, text string) bool { return strings.Contains(n.Text, text) }) {
		w.t.Fatalf("notifications %+v, want %q", w.delivered, texts)
	}
}

func (w *world) distinctIDs() int {
	ids := map[string]bool{}
	for _, n := range w.attempted {
		ids[n.ID] = true
	}
	return len(ids)
}

func (w *world) install(lines ...lease.Entitlement) {
	for i := range lines {
		lines[i].Serial, lines[i].Profile = fmt.Sprint(w.index, "-", i), lease.DefaultProfile
	}
	w.apply(lease.InstallLicense{License: lease.License{ID: fmt.Sprint("L", w.index), Vendor: "acme", Tenant: "default", Entitlements: lines}})
}

func backupAlarm(text string) []lease.Alarm {
	return []lease.Alarm{{Kind: cluster.FaultBackup, Subject: "a", Text: text}}
}

func TestAlarmIsNotifiedAgainOnlyAfterItHasBeenClearForAWhile(t *testing.T) {
	inWorld(t, func(w *world) {
		w.alarms = backupAlarm("first")
		w.expect(time.Minute, "first")
		w.alarms, w.leader = backupAlarm("other numbers, other leader"), "b"
		w.expect(3 * day)
		w.alarms = nil
		w.expect(time.Minute)
		w.alarms = backupAlarm("it flickers")
		w.expect(time.Hour)
		w.alarms = nil
		w.expect(time.Hour)
		w.alarms = backupAlarm("second")
		if w.expect(time.Minute, "second"); w.distinctIDs() != 2 {
			w.t.Errorf("two notifications have %d distinct IDs, want 2", w.distinctIDs())
		}
	})
}

func TestFailedNotificationIsRetriedForADayAcrossLeaders(t *testing.T) {
	for away, want := range map[time.Duration][]string{23 * time.Hour: {"fails"}, 25 * time.Hour: nil} {
		inWorld(t, func(w *world) {
			w.alarms, w.hookErr = backupAlarm("fails"), errors.New("503")
			w.expect(time.Minute)
			w.alarms, w.leader = nil, "b"
			if w.expect(away); w.faults["a"] != nil || (w.faults["b"] != nil) != (away < day) {
				w.t.Errorf("alarms about the webhook: %v", w.faults)
			}
			w.hookErr = nil
			w.expect(time.Hour, want...)
			if w.distinctIDs() != 1 || len(w.attempted) > 320 || len(w.ledger.Notes("")) != 0 || w.faults["b"] != nil {
				w.t.Errorf("%d IDs in %d attempts, notes %v, alarms %v", w.distinctIDs(), len(w.attempted), w.ledger.Notes(""), w.faults)
			}
		})
	}
}

func TestNotificationIsResentWithTheSameIDIfTheLeaderChangesDuringDelivery(t *testing.T) {
	inWorld(t, func(w *world) {
		w.alarms, w.duringHook = backupAlarm("fails"), func() { w.leader = "b" }
		if w.expect(time.Hour, "fails", "fails"); w.distinctIDs() != 1 {
			w.t.Errorf("one notification has %d distinct IDs, want 1", w.distinctIDs())
		}
	})
}

func TestLicenseExpiryIsAnnouncedThirtyDaysSevenDaysAndOneDayAhead(t *testing.T) {
	inWorld(t, func(w *world) {
		end := lease.DateOf(time.Now().Add(40 * day))
		w.install(lease.Entitlement{Feature: "cad", Version: "1", Count: 5, Expiry: end}, lease.Entitlement{Feature: "cad", Version: "1", Count: 5},
			lease.Entitlement{Feature: "mesh", Version: "1", Count: 2, Expiry: end})
		w.expect(9 * day)
		w.expect(23*day, "within 30 days (last valid day 2000-02-09): 5 of 10 seats of cad 1, 2 of 2 seats of mesh 1")
		w.leader = "b"
		w.install(lease.Entitlement{Feature: "cad", Version: "2", Count: 5, Start: end})
		w.expect(6*day, "within 7 days (last valid day 2000-02-09): 2 of 2 seats of mesh 1")
		w.expect(9*day, "within a day", "has expired")
	})
}

func TestCertificateExpiryIsAnnouncedInStagesThatAreNotResolved(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hook.Resolved = true
		w.certificates = []cluster.CertificateEnd{{Node: "b", Use: "api", End: time.Now().Add(40 * day)}}
		w.expect(41*day, "within 30 days", "within 7 days", "within a day", "expired on")
		w.certificates = nil
		w.expect(time.Hour, "resolved: the API certificate")
	})
}

func TestNotificationIsSentWhenNoVersionOfAFeatureHasAFreeSeatForTenMinutes(t *testing.T) {
	inWorld(t, func(w *world) {
		w.install(lease.Entitlement{Feature: "cad", Version: "1", Count: 1}, lease.Entitlement{Feature: "cad", Version: "2", Count: 1})
		take := func(n byte) {
			w.apply(lease.Checkout{Session: lease.SessionRef{ID: lease.SessionID{n}, Digest: lease.SecretDigest{n}, Incarnation: 1},
				Principal: lease.Principal{User: fmt.Sprint("user", n), Host: "ws"}, Items: []lease.Item{{Feature: "cad", Count: 1}}})
		}
		take(1)
		w.expect(3 * time.Minute)
		take(2)
		w.expect(poolFullDelay)
		w.expect(time.Hour, "has no free seat", "has no free seat")
	})
}

func TestUnreachableNodeOrMissingLeaderIsNotifiedAfterAMinute(t *testing.T) {
	inWorld(t, func(w *world) {
		w.health.Servers = []cluster.ServerHealth{{Peer: cluster.Peer{ID: "c"}}}
		w.expect(lossDelay)
		w.expect(time.Hour, "node c is unreachable")
		w.leader = ""
		w.expect(lossDelay)
		w.expect(time.Hour, "node a cannot find a leader")
	})
}

func TestFloodOfOneAlarmKindDoesNotSuppressOtherNotifications(t *testing.T) {
	inWorld(t, func(w *world) {
		long := strings.Repeat("<ü", 1000)
		w.hook = unpaced
		w.hook.Resolved = true
		for i := range lease.MaxNotes {
			w.alarms = append(w.alarms, lease.Alarm{Kind: lease.AlarmSoftLimit, Subject: fmt.Sprint(long, i), Text: long, Tenant: strings.Repeat("<", lease.MaxNameLen)})
		}
		w.expect(20*time.Second, append(slices.Repeat([]string{"…"}, maxPerKind), "not sent: 924 ")...)
		w.alarms = append(w.alarms, backupAlarm("fails")...)
		w.expect(20*time.Second, "fails")
		w.alarms = nil
		w.expect(resolveAfter+20*time.Second, slices.Repeat([]string{"resolved: "}, maxPerKind+2)...)
	})
}
