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
	// beat is the time between two pulses and heartbeats: half the lifespan of the shortest profile.
	beat = 10 * time.Second
	// takeover is the age of a pulse at which another process goes on.
	takeover = 3 * beat
	// stopTimeout bounds the last pulse; supervisors lose patience after ten seconds.
	stopTimeout = 5 * time.Second
)

// Config describes one foreign server.
type Config struct {
	Client *client.Client
	Logger *slog.Logger
	Name   string
	// Read asks the server.
	Read   func(context.Context) ([]byte, error)
	Format report.Format
	// Every is the time between two reports; after Stale without one nothing more is granted.
	Every, Stale time.Duration
	// SignerKey signs a licence that follows the server's counts. Without one, Features must name pools
	// that exist.
	SignerKey string
	// Features are the server's names of what is mirrored; none means all. Prefix is put before them here.
	Features []string
	Prefix   string
	// AnyHost recognises a job by its user alone.
	AnyHost bool
	// Headroom is the percentage of each feature that is left free for outsiders.
	Headroom int
	// Secret protects the sessions. All processes of the mirror should have the same.
	Secret string
}

// Mirror is one process of a mirror.
type Mirror struct {
	cfg          Config
	tenant, self string

	active     bool
	wantReport bool
	reported   time.Time // when the server last answered this process or the one before it
	failure    error     // of the last attempt
	features   map[string]*feature
	problems   map[string]string
}

// New returns an error if the key cannot sign.
func New(cfg Config) (*Mirror, error) {
	m := &Mirror{cfg: cfg, tenant: cmp.Or(cfg.Client.Tenant(), lease.DefaultTenant), self: rand.Text(), features: map[string]*feature{}}
	if cfg.SignerKey != "" {
		if _, err := m.sign(map[string]int{"trial": 1}); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// Run mirrors until ctx ends, or until the cluster refuses its token. Leases and reservations stay for
// the next process.
func (m *Mirror) Run(ctx context.Context) error {
	var reader sync.WaitGroup
	defer reader.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	beats, polls := time.NewTicker(beat), time.NewTicker(m.cfg.Every)
	defer beats.Stop()
	defer polls.Stop()
	observed := make(chan *observation, 1)
	due, reading := true, false
	err := m.step(ctx, nil)
	for {
		if reason := client.ReasonOf(err); reason == client.Unauthenticated || reason == lease.Forbidden {
			return err
		} else if err != nil && ctx.Err() == nil {
			m.cfg.Logger.Warn("the cluster was not brought up to date", "error", err)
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
		case <-beats.C:
			err = m.step(ctx, nil)
		case o := <-observed:
			reading, err = false, m.step(ctx, o)
		}
	}
}

// step brings the cluster up to date if this process is the active one. o is a new observation, or nil.
func (m *Mirror) step(ctx context.Context, o *observation) error {
	if o != nil {
		if m.failure = o.err; o.err != nil {
			m.cfg.Logger.Warn("no report", "error", o.err)
			o = nil
		}
	}
	if err := m.elect(ctx, o != nil); err != nil || !m.active {
		return err
	}
	problems := map[string]string{}
	err := m.reconcile(ctx, o, problems)
	if err != nil {
		problems["cluster"] = "the pools are not up to date: " + err.Error()
	}
	for key, text := range problems {
		if m.problems[key] != text {
			m.cfg.Logger.Warn("alarm", "text", text)
		}
	}
	m.problems = problems
	return cmp.Or(err, m.writePulse(ctx, m.self))
}

// elect decides whether this process is active. It takes over from one that is gone, and from one that
// gets no reports if it has just got one itself.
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
		m.cfg.Logger.Info("active")
		m.reported, m.features, m.problems = time.Now().Add(-p.ReportAge), map[string]*feature{}, p.Problems
		return m.writePulse(ctx, m.self)
	case was && !m.active:
		m.cfg.Logger.Info("standing by: another process is active")
	}
	return nil
}

func running(p mirrors.Pulse) bool { return p.Active != "" && p.Age < takeover }

// readPulse returns the zero pulse before the first start.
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

// resign spares the next process the wait.
func (m *Mirror) resign(ctx context.Context) {
	if m.active {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
		defer cancel()
		delete(m.problems, "cluster") // the stop itself may have cut a step off
		_ = m.writePulse(ctx, "")     // else it waits
	}
}

// ErrRunning is returned by Remove while a process of the mirror is active.
var ErrRunning = errors.New("the mirror is running: stop all its processes first, and wait 30 s if one was killed")

// Remove takes away the mirror's licence, leases, reservations and alarms. Running jobs keep their seats.
func (m *Mirror) Remove(ctx context.Context) error {
	if p, err := m.readPulse(ctx); err != nil || running(p) {
		return cmp.Or(err, ErrRunning)
	}
	v, err := m.look(ctx)
	if err != nil {
		return err
	}
	if err := m.license(ctx, v, nil); err != nil {
		return err
	}
	if err := m.letGo(ctx, v); err != nil {
		return err
	}
	return m.setNote(ctx, "", 0)
}
