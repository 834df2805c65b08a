package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Defaults and limits of the retention settings.
const (
	// DefaultRecordDays is more than a year, so that a yearly report can be compared with the individual records.
	DefaultRecordDays  = 400
	DefaultSummaryDays = 3660
	MaxDays            = 36600
	DefaultUsageMiB    = 4096
	DefaultDenialsMiB  = 1024
	MaxMiB             = 1 << 20
)

// closeTimeout limits the wait for the last write, so that a hung disk cannot block shutdown.
const closeTimeout = 3 * time.Second

// damagedSuffix is appended to the name of a damaged database, which is kept until the operator deletes it.
const damagedSuffix = ".damaged"

var (
	// ErrUnavailable is returned while the node has no usable history database.
	ErrUnavailable = errors.New("this node's usage history is unavailable")
	// ErrReadFailed is returned if SQLite fails to read a database that is not damaged.
	ErrReadFailed = errors.New("this node failed to read its usage history database")
	errNoSpace    = errors.New("the disk has too little free space for more usage history")
	errTooSlow    = errors.New("the disk is too slow, so records were dropped")
)

// Retention limits the age and the size of the history. A zero value selects the default.
type Retention struct {
	RecordDays, SummaryDays int
	// UsageMiB limits the usage records and the summaries together.
	UsageMiB, DenialsMiB int
	// NameDays limits the age of the records, and of the names of users and hosts in the summaries. 0 sets no limit.
	NameDays int
}

// Config configures a Store.
type Config struct {
	Dir string
	Retention
	Logger hclog.Logger
	// View returns the current state of the node. If View is nil, the store only records entries.
	View func() View
	// Headroom returns how many more bytes the history may take from its disk. Migrating, fetching and importing records
	// wait for that space. The records of new log entries do not. If Headroom is nil, the disk always has room.
	Headroom func() int64
	// Wall is the node's clock. The default is time.Now.
	Wall func() time.Time
}

// View is the replicated state after one log entry.
type View struct {
	Cluster string
	Index   uint64
	Ledger  *lease.View
}

// Position returns the position of the entry.
func (v View) Position() Position { return Position{v.Ledger.Header().Calendar, int64(v.Index)} }

// Status describes the health of a Store. Each error is nil if there is no such problem.
type Status struct {
	// WriteError is why a recent write failed. MaintenanceError is why summarizing, deleting or migrating records failed.
	WriteError, MaintenanceError error
	// Damage is set while the file of a damaged database exists.
	Damage error
	// Squeezed is set if records were recently deleted before their time, for a size limit.
	Squeezed error
	// Missing lists the periods whose usage records the store should have but lacks.
	// OpenEnded is true if the first of them has no known start.
	Missing   Ranges
	OpenEnded bool
	// Bytes is the size of the database file.
	Bytes int64
}

// Store is a node's usage history. Its methods may be called concurrently.
type Store struct {
	cfg            Config
	ctx            context.Context
	stop           context.CancelFunc
	done           chan struct{}
	writeDue       chan struct{}
	maintenanceDue chan struct{}
	delay          *time.Timer
	revision       atomic.Uint32
	mib            byStream[atomic.Int64] // the size limits, which can rise above those in cfg

	// swap is held for reading while db is in use. Only the writer goroutine replaces db.
	swap sync.RWMutex
	db   *database

	maintaining sync.Mutex // guards maintainer
	maintainer  maintainer

	mu          sync.Mutex // guards the following fields, and is never held during I/O
	observer    observer
	next        batch
	status      Status
	writeFailed bool // the last write failed
	failedAt    time.Time
	// floor is the date before which records were deleted for a size limit, and must not be fetched again.
	floor        byStream[lease.Date]
	summaryFloor lease.Date
}

// Open returns the history in a directory. Each cluster ID has its own database file, which is opened when the first
// entry or snapshot names the cluster. Problems with the files are reported through Status.
func Open(cfg Config) *Store {
	r := &cfg.Retention
	r.RecordDays = cmp.Or(r.RecordDays, DefaultRecordDays)
	r.SummaryDays = cmp.Or(r.SummaryDays, DefaultSummaryDays)
	r.UsageMiB = cmp.Or(r.UsageMiB, DefaultUsageMiB)
	r.DenialsMiB = cmp.Or(r.DenialsMiB, DefaultDenialsMiB)
	cfg.Logger = cmp.Or(cfg.Logger, hclog.NewNullLogger())
	if cfg.Wall == nil {
		cfg.Wall = time.Now
	}
	s := &Store{cfg: cfg, done: make(chan struct{}), writeDue: make(chan struct{}, 1), maintenanceDue: make(chan struct{}, 1), delay: time.NewTimer(writeDelay)}
	s.mib[Usage].Store(int64(r.UsageMiB))
	s.mib[Denials].Store(int64(r.DenialsMiB))
	s.revision.Store(rand.Uint32()) // differs from the revision before a restart
	s.ctx, s.stop = context.WithCancel(context.Background())
	go func() {
		defer close(s.done)
		var maintenance sync.WaitGroup
		if cfg.View != nil {
			maintenance.Go(s.keepMaintaining)
		}
		s.keepWriting()
		s.closeDatabase()
		maintenance.Wait()
	}()
	return s
}

// Close writes the queued records and closes the database. It stops waiting if the disk is hung.
func (s *Store) Close() {
	s.stop()
	select {
	case <-s.done:
	case <-time.After(closeTimeout):
		s.cfg.Logger.Warn("timed out closing the usage history: its disk is not responding")
	}
}

// View returns the current state of the node.
func (s *Store) View() View { return s.cfg.View() }

// Status returns the health of the store. It does not block.
func (s *Store) Status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.status.WriteError != nil && s.cfg.Wall().Sub(s.failedAt) > failedFor {
		if s.writeFailed {
			s.enqueueProgress() // find out whether writing works again
		} else {
			s.status.WriteError = nil
		}
	}
	return s.status
}

func (s *Store) report(change func(*Status)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.status)
}

// use runs a function on the open database. If the function finds the database damaged, the writer replaces it. The
// function must not wait for the writer.
func (s *Store) use(fn func(*database) error) error {
	s.swap.RLock()
	defer s.swap.RUnlock()
	d := s.db
	if d == nil {
		return s.unavailable()
	}
	err := fn(d)
	if isDamage(err) && !d.damaged.Swap(true) {
		s.cfg.Logger.Error("the usage history database is damaged; starting a new one", "file", d.path, "error", err)
		s.mu.Lock()
		s.enqueueProgress()
		s.mu.Unlock()
	}
	return err
}

func (s *Store) unavailable() error {
	if err := s.Status().WriteError; err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return ErrUnavailable
}

// FileOf returns the path of a cluster's database in a history directory.
func FileOf(dir, cluster string) string {
	return filepath.Join(dir, "usage-"+url.QueryEscape(cluster)+".db")
}

// switchTo opens a cluster's database, unless it is already open. A damaged database is renamed and replaced.
func (s *Store) switchTo(cluster string) error {
	if d := s.db; d != nil && d.cluster == cluster && !d.damaged.Load() {
		return nil
	}
	if old := s.closeDatabase(); old != nil && old.damaged.Load() {
		if err := setAside(old.path); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(s.cfg.Dir, 0o700); err != nil {
		return err
	}
	path := FileOf(s.cfg.Dir, cluster)
	d, err := openDatabase(cluster, path)
	if isDamage(err) {
		s.cfg.Logger.Error("the usage history database is damaged; starting a new one", "file", path, "error", err)
		if err = setAside(path); err == nil {
			d, err = openDatabase(cluster, path)
		}
	}
	if err != nil {
		return err
	}
	s.swap.Lock()
	s.db = d
	s.swap.Unlock()
	s.revision.Add(1)
	wake(s.maintenanceDue)
	return nil
}

// closeDatabase stops the users of the open database, closes it and returns it.
func (s *Store) closeDatabase() *database {
	d := s.db
	if d == nil {
		return nil
	}
	d.cancel()
	s.swap.Lock()
	defer s.swap.Unlock()
	s.db = nil
	if err := d.writer.close(); err != nil && !d.damaged.Load() {
		s.cfg.Logger.Warn("failed to close the usage history database", "file", d.path, "error", err)
	}
	return d
}

// setAside renames a damaged database and its write-ahead log. They replace the files of any earlier damaged database.
func setAside(path string) error {
	for _, suffix := range []string{"-shm", "-wal", ""} {
		_ = os.Remove(path + damagedSuffix + suffix)
		if err := atomicfile.Rename(path+suffix, path+damagedSuffix+suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
