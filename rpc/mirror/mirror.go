package mirror

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/mirror/report"
	"github.com/seatkeeper/seatkeeper/rpc/mirrors"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// syncInterval is the time between heartbeats and between updates of the mirror's status record. The interval is
	// half of the shortest TTL among the built-in lease profiles.
	syncInterval = 10 * time.Second
	// takeoverAge is how long the active mirror process may go without publishing its status before a standby takes over.
	takeoverAge = 3 * syncInterval
	// stopTimeout limits the last update of the mirror's status record during shutdown. The timeout is short, because
	// process supervisors typically kill a process that takes ten seconds to stop.
	stopTimeout = 5 * time.Second
)

// Config configures the mirror of one third-party license server.
type Config struct {
	Client *client.Client
	Logger *slog.Logger
	Name   string
	// Read fetches a usage report from the server.
	Read   func(context.Context) ([]byte, error)
	Format report.Format
	// Every is the interval between reports. If the last report is older than Stale, no new seats are granted.
	Every, Stale time.Duration
	// SignerKey is the private key that signs the mirror's license, which has the same seat counts as the third-party
	// server. If SignerKey is empty, Features must name features that already have a license in Seatkeeper.
	SignerKey string
	// Features lists the features to mirror, by their names on the third-party server. If Features is empty, all
	// features are mirrored. Prefix is prepended to each feature's name to form its name in Seatkeeper.
	Features []string
	Prefix   string
	// AnyHost matches checkouts on the third-party server to jobs by user only, ignoring the host.
	AnyHost bool
	// Headroom is the percentage of each feature's seats that is kept free for external checkouts.
	Headroom int
	// Secret is the key that the mirror uses to derive session IDs and session secrets. All processes that run the same
	// mirror should use the same Secret.
	Secret string
}

// Mirror is one of the processes that mirror a third-party license server.
type Mirror struct {
	cfg          Config
	tenant, self string

	active     bool
	wantReport bool
	reported   time.Time // time of the last report, whichever process received it
	failure    error     // error of the last attempt to get a report
	features   map[string]*feature
	problems   map[string]string
}

// New creates a mirror process. It returns an error if cfg.SignerKey is set but cannot sign a license.
func New(cfg Config) (*Mirror, error) {
	m := &Mirror{cfg: cfg, tenant: cmp.Or(cfg.Client.Tenant(), lease.DefaultTenant), self: rand.Text(), features: map[string]*feature{}}
	if cfg.SignerKey != "" {
		if _, err := m.sign(map[string]int{"trial": 1}); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// Run keeps the pools in sync until ctx is done or the cluster rejects the access token. When Run returns, the mirror's
// leases and reservations stay in place, so that another process can take over.
func (m *Mirror) Run(ctx context.Context) error {
	var reader sync.WaitGroup
	defer reader.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	syncs, polls := time.NewTicker(syncInterval), time.NewTicker(m.cfg.Every)
	defer syncs.Stop()
	defer polls.Stop()
	observed := make(chan *observation, 1)
	due, reading := true, false
	err := m.step(ctx, nil)
	for {
		if reason := client.ReasonOf(err); reason == client.Unauthenticated || reason == lease.Forbidden {
			return err
		} else if err != nil && ctx.Err() == nil {
			m.cfg.Logger.Warn("failed to sync mirrored seats to the cluster", "error", err)
		}
		if due && !reading && m.wantReport {
			due, reading = false, true
			known := slices.Collect(maps.Keys(m.features))
			reader.Go(func() { observed <- m.observe(ctx, known) })
		}
		select {
		case <-ctx.Done():
			m.resign(ctx)
			return nil
		case <-polls.C:
			due, err = true, nil
		case <-syncs.C:
			err = m.step(ctx, nil)
		case o := <-observed:
			reading, err = false, m.step(ctx, o)
		}
	}
}

// step syncs the mirrored seats to the cluster, unless this process is a standby. The observation is nil if there is no
// new usage report.
func (m *Mirror) step(ctx context.Context, o *observation) error {
	if o != nil {
		if m.failure = o.err; o.err != nil {
			m.cfg.Logger.Warn("failed to get a report from the third-party server", "error", o.err)
			o = nil
		}
	}
	if err := m.elect(ctx, o != nil); err != nil || !m.active {
		return err
	}
	problems := map[string]string{}
	err := m.reconcile(ctx, o, problems)
	if err != nil {
		problems["cluster"] = "failed to sync mirrored seats to the cluster: " + err.Error()
	}
	for key, text := range problems {
		if m.problems[key] != text {
			m.cfg.Logger.Warn("alarm", "text", text)
		}
	}
	m.problems = problems
	return cmp.Or(err, m.writePulse(ctx, m.self))
}

// elect decides whether this process is active. A standby takes over if the active process has stopped. A standby also
// takes over if it can get usage reports but the active process cannot.
func (m *Mirror) elect(ctx context.Context, hasReport bool) error {
	p, err := m.readPulse(ctx)
	if err != nil {
		return err
	}
	overdue := p.ReportAge > m.cfg.Stale/2
	was := m.active
	m.active = p.Active == m.self || !running(p) || overdue && hasReport
	m.wantReport = m.active || overdue
	switch {
	case m.active && !was:
		m.cfg.Logger.Info("this process is now active")
		m.reported, m.features, m.problems = time.Now().Add(-p.ReportAge), map[string]*feature{}, p.Problems
		return m.writePulse(ctx, m.self)
	case was && !m.active:
		m.cfg.Logger.Info("standing by: another process is active")
	}
	return nil
}

func running(p mirrors.Pulse) bool { return p.Active != "" && p.Age < takeoverAge }

// readPulse reads the mirror's status record from the cluster. It returns the zero Pulse if the mirror has never run.
func (m *Mirror) readPulse(ctx context.Context) (p mirrors.Pulse, err error) {
	list, err := pb.NewNotesClient(m.cfg.Client).NoteList(ctx, &pb.NoteListRequest{Tenant: m.tenant})
	for _, n := range list.GetNotes() {
		if n.Key == mirrors.PulseKey(m.cfg.Name) {
			p, _ = mirrors.ParsePulse(n.Text, time.Duration(n.RemainingMs)*time.Millisecond)
		}
	}
	return p, err
}

func (m *Mirror) writePulse(ctx context.Context, active string) error {
	return m.setNote(ctx, mirrors.Pulse{Active: active, ReportAge: time.Since(m.reported), Problems: m.problems}.Text(), mirrors.KeepPulse)
}

func (m *Mirror) setNote(ctx context.Context, text string, keep time.Duration) error {
	_, err := pb.NewNotesClient(m.cfg.Client).NoteSet(ctx, &pb.NoteSetRequest{
		Tenant: m.tenant, Key: mirrors.PulseKey(m.cfg.Name), Text: text, KeepMs: uint64(keep.Milliseconds())})
	return err
}

// resign records in the cluster that no process is active, so that a standby can take over immediately.
func (m *Mirror) resign(ctx context.Context) {
	if m.active {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
		defer cancel()
		delete(m.problems, "cluster") // the shutdown itself may have interrupted a sync
		_ = m.writePulse(ctx, "")     // if this fails, the standby waits for takeoverAge
	}
}

// ErrRunning is returned by Remove while a process of the mirror is active.
var ErrRunning = errors.New("the mirror is running: stop all its processes first, and wait 30 s if one was killed")

// Remove deletes the mirror's license, leases, reservations and alarms. Running jobs keep their seats.
func (m *Mirror) Remove(ctx context.Context) error {
	if p, err := m.readPulse(ctx); err != nil || running(p) {
		return cmp.Or(err, ErrRunning)
	}
	v, err := m.readView(ctx)
	if err != nil {
		return err
	}
	if err := m.license(ctx, v, nil); err != nil {
		return err
	}
	if err := m.releaseDeparted(ctx, v); err != nil {
		return err
	}
	return m.setNote(ctx, "", 0)
}
