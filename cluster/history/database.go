package history

import (
	"context"
	"database/sql/driver"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

//go:embed schema.sql
var schema string

// laterColumns has the policy rules that caused denials, the editions of pools, and the columns of leases that concern
// bookings. They are in tables of their own, so that a node can be downgraded to a release that does not know them.
const laterColumns = `CREATE TABLE IF NOT EXISTS denial_rules (
  date INTEGER, log_index INTEGER, event INTEGER, rule TEXT, PRIMARY KEY (date, log_index, event)
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS pool_variants (id INTEGER PRIMARY KEY, variant TEXT);
CREATE TABLE IF NOT EXISTS booked_leases (
  date INTEGER, log_index INTEGER, id INTEGER, booking INTEGER, deducted INTEGER, deducted_drawn INTEGER, deducted_until INTEGER,
  PRIMARY KEY (date, log_index, id)
) WITHOUT ROWID`

// schemaVersion is stored as SQLite's user_version.
const schemaVersion = 1

// walBytes is the usual size of SQLite's write-ahead log.
const walBytes = 4 << 20

// The streams of records. Each has its own limit, so that a flood in one cannot displace the records of another.
const (
	Usage   = hv1.Stream_STREAM_USAGE
	Denials = hv1.Stream_STREAM_DENIALS
	Changes = hv1.Stream_STREAM_CHANGES
)

// The streams that summaries and imports of debug logs consist of, and all streams.
var (
	streams    = [...]hv1.Stream{Usage, Denials}
	allStreams = [...]hv1.Stream{Usage, Denials, Changes}
)

// byStream holds one value for each stream.
type byStream[T any] [Changes + 1]T

// state describes the contents of a database. It is stored in the same transaction as the records.
type state struct {
	// Covered is the ranges for which the database has all records.
	Covered byStream[Ranges]
	// Deleted is the date before which retention has deleted records.
	Deleted byStream[lease.Date]
	// Nameless is the date before which the summaries have no names of users or hosts.
	Nameless lease.Date `json:",omitempty"`
	// Counted is the start of the last quarter of an hour that has a count of denials.
	Counted lease.Date `json:",omitempty"`
	// Started is when the cluster started, and SampleUntil is when its sample data ends. Both are 0 if unknown.
	Started, SampleUntil lease.Date
	// Rewinds is the lease.Rewind.Count for which the records' dates have been corrected.
	Rewinds uint32
	// DenialBytes estimates the space that the denials take. SummaryBytes is the size of all summaries.
	DenialBytes, SummaryBytes int64
	// ChangeBytes estimates the space that the changes take.
	ChangeBytes int64 `json:",omitempty"`
	// Migrated is when the files of an earlier release were imported, and MigratedBytes is their size at that time.
	Migrated      lease.Date
	MigratedBytes int64
	// AfterMigration is the space that the history took just after that.
	AfterMigration sizes
	// The imports of debug logs have a table of their own, because most transactions do not change them.
	logs, removed logs
}

func (s *state) noteStart(date lease.Date) {
	if date > 0 && (s.Started == 0 || date < s.Started) {
		s.Started = date
	}
}

// lacking returns the parts of a range that a stream does not cover. Nothing is lacking before the cluster started.
func (s *state) lacking(stream hv1.Stream, r Range) Ranges {
	r.After = later(r.After, Before(s.Started))
	return s.Covered[stream].Lacking(r)
}

func loadState(c *conn) (s state, err error) {
	err = c.each("SELECT json FROM state", nil, func(r row) error {
		if err := json.Unmarshal([]byte(r.text(0)), &s); err != nil {
			return fmt.Errorf("%w: %w", errDamaged, err)
		}
		return nil
	})
	if err == nil {
		s.logs, s.removed, err = loadLogs(c)
	}
	return s, err
}

// held returns the time for which the database has any records of a stream.
func (s *state) held(stream hv1.Stream) Ranges { return s.Covered[stream].Union(s.logs.held(stream)) }

// database is the open history of one cluster.
type database struct {
	cluster, path string
	// ctx is canceled when the database is about to be closed, so that its readers stop.
	ctx     context.Context
	cancel  context.CancelFunc
	damaged atomic.Bool
	state   atomic.Pointer[state] // as of the last commit
	needs   needCache
	ownLogs sync.Map // the IDs of the imports that were started since the database was opened
	// ledgerImports is the list that was last merged into the database. Only the writer goroutine uses it.
	ledgerImports []*lease.LogImport

	mu     sync.Mutex // guards the following fields
	writer *conn
	stored map[int64]lifetime // of recently written pools and holders
}

func openDatabase(cluster, path string) (_ *database, err error) {
	// SQLite gives its other files the permissions of this one.
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	f.Close()
	c, err := openConn(path, "rw")
	if err != nil {
		return nil, err
	}
	s, err := prepare(c)
	if err != nil {
		return nil, errors.Join(err, c.close())
	}
	d := &database{cluster: cluster, path: path, writer: c, stored: map[int64]lifetime{}}
	d.ctx, d.cancel = context.WithCancel(context.Background())
	d.state.Store(&s)
	return d, nil
}

// prepare configures the writer's connection and creates the tables of a new database.
func prepare(c *conn) (state, error) {
	if err := c.run("PRAGMA secure_delete = ON"); err != nil { // deleted records have personal data
		return state{}, err
	}
	// Commits are not synced, because Raft replays the entries since its last snapshot after a crash.
	if err := c.run("PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA journal_size_limit = " + fmt.Sprint(walBytes)); err != nil {
		return state{}, err
	}
	switch version, err := c.number("PRAGMA user_version"); {
	case err != nil:
		return state{}, err
	case version > schemaVersion:
		return state{}, fmt.Errorf("the history database has format %d, but this build supports format %d: run the Seatkeeper version that wrote it, or a later one",
			version, schemaVersion)
	case version == 0:
		if err := c.run(fmt.Sprintf("BEGIN; %s; PRAGMA user_version = %d; COMMIT", schema, schemaVersion)); err != nil {
			return state{}, err
		}
	}
	if err := c.run(laterColumns + ";" + changesTable + ";" + countsIndex); err != nil {
		return state{}, err
	}
	return loadState(c)
}

// update is a write transaction.
type update struct {
	*conn
	state
	stored map[int64]lifetime
	ids    map[any]int64   // the IDs of the pools and holders that this transaction has seen, by pointer
	leases []any           // the values of the leases that have not been inserted yet
	counts map[count]int64 // the denials that have not been added to their counts yet
}

// update runs a write transaction. Keep it short, because the records of new log entries wait for it.
func (d *database) update(change func(*update) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.updateLocked(change)
}

// updateDurably is like update, but returns only when this transaction and all earlier ones are on disk.
func (d *database) updateDurably(change func(*update) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.writer.run("PRAGMA synchronous = FULL; SELECT 1"); err != nil { // a script is parsed each time, as a pragma must be
		return err
	}
	return errors.Join(d.updateLocked(func(u *update) error {
		// SQLite does not sync a transaction that has changed nothing.
		return errors.Join(change(u), u.run("DELETE FROM state"))
	}), d.writer.run("PRAGMA synchronous = NORMAL; SELECT 1"))
}

func (d *database) updateLocked(change func(*update) error) (err error) {
	if err := d.writer.run("BEGIN IMMEDIATE"); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = d.writer.run("ROLLBACK") // fails if SQLite has already rolled back
			clear(d.stored)
		}
	}()
	u := &update{conn: d.writer, state: *d.state.Load(), stored: d.stored, ids: map[any]int64{}, counts: map[count]int64{}}
	if err := change(u); err != nil {
		return err
	}
	if err := errors.Join(u.flushLeases(), u.flushCounts()); err != nil {
		return err
	}
	text, err := json.Marshal(u.state)
	if err != nil {
		return err
	}
	if err := u.run("INSERT OR REPLACE INTO state VALUES (1, ?)", string(text)); err != nil {
		return err
	}
	if err := u.run("COMMIT"); err != nil {
		return err
	}
	d.state.Store(new(u.state))
	return nil
}

// size returns the bytes that hold data, and the size of the file.
func (d *database) size() (used, file int64, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	err = d.writer.each("SELECT (page_count - freelist_count) * page_size, page_count * page_size FROM pragma_page_count, pragma_freelist_count, pragma_page_size", nil,
		func(r row) error {
			used = r.int(0)
			file = r.int(1)
			return nil
		})
	return used, file, err
}

// checkpoint moves the write-ahead log into the database file, as far as the readers allow.
func (d *database) checkpoint() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.writer.run("PRAGMA wal_checkpoint(PASSIVE)")
}

// shrink returns the space of deleted records to the file system.
func (d *database) shrink() error {
	for {
		used, file, err := d.size()
		if err != nil || used == file || d.ctx.Err() != nil {
			return err
		}
		d.mu.Lock()
		err = d.writer.run("PRAGMA incremental_vacuum(500); PRAGMA wal_checkpoint(PASSIVE)")
		d.mu.Unlock()
		if err != nil {
			return err
		}
	}
}

// check looks for damage in the whole file.
func (d *database) check() error {
	c, err := openConn(d.path, "rw")
	if err != nil {
		return err
	}
	defer c.close()
	rows, err := c.Conn.(driver.QueryerContext).QueryContext(d.ctx, "PRAGMA quick_check(1)", nil)
	if err != nil {
		return err
	}
	defer rows.Close()
	result := make(row, 1)
	if err := rows.Next(result); err != nil || result.text(0) == "ok" {
		return err
	}
	return fmt.Errorf("%w: %s", errDamaged, result.text(0))
}
