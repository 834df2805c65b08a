package records

import (
	"errors"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Config says what a node records, and where.
type Config struct {
	DataDir            string
	AuditLog, DebugLog string // paths; empty: none is written
	NodeID, Version    string // for the audit log's line about this run
	Logger             hclog.Logger
	History            HistorySize
}

// Recorder feeds a node's records from its state machine.
type Recorder struct {
	History *History
	audit   *auditLog // nil: none is written
	debug   *debugLog // likewise
}

// Open continues the records of earlier runs, or begins them.
func Open(cfg Config) (r *Recorder, err error) {
	r = &Recorder{}
	if r.History, err = openHistory(cfg.DataDir, cfg.History, cfg.Logger.Named("history")); err != nil {
		return nil, err
	}
	if cfg.AuditLog != "" {
		r.audit, err = openAuditLog(cfg.AuditLog, cfg.NodeID, cfg.Version, cfg.Logger.Named("audit"))
	}
	if err == nil && cfg.DebugLog != "" {
		r.debug, err = openDebugLog(cfg.DebugLog, cfg.DataDir, time.Local, cfg.Logger.Named("debuglog"))
	}
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// Observe records an applied entry; see fsm.Options.
func (r *Recorder) Observe(l *raft.Log, e *logv1.Entry, o fsm.Outcome, b *lease.Book, events []lease.Event) {
	r.History.observe(l, b.Calendar(), events)
	if r.audit != nil {
		r.audit.addObject(fsm.Audit(l, e, o, b, events))
	}
	if r.debug != nil {
		r.debug.observe(l.Index, b.Calendar(), events, b)
	}
}

// Restored records that a snapshot has replaced the state.
func (r *Recorder) Restored(s fsm.Status, b *lease.Book) {
	r.History.restored(s)
	if r.audit != nil {
		r.audit.addLine(fsm.AuditState(s, b))
	}
	if r.debug != nil {
		r.debug.restored(s, b)
	}
}

// Persist returns when history and debug log are synced, or cannot be.
func (r *Recorder) Persist(s fsm.Status) {
	r.History.persist(s.Calendar)
	if r.debug != nil {
		r.debug.persist()
	}
}

// ReopenAudit continues the audit log in a new file, if the old one was moved away. It does not wait.
func (r *Recorder) ReopenAudit() {
	if r.audit != nil {
		r.audit.reopen()
	}
}

// Close writes what is queued and closes the files. It gives up on a disk that hangs.
func (r *Recorder) Close() error {
	err := r.History.close()
	if r.audit != nil {
		err = errors.Join(err, r.audit.close())
	}
	if r.debug != nil {
		err = errors.Join(err, r.debug.close())
	}
	return err
}
