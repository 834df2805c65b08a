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

// Config specifies what a node records and where.
type Config struct {
	DataDir            string
	AuditLog, DebugLog string // file paths; empty disables the log
	NodeID, Version    string // written to the audit log's run line
	Logger             hclog.Logger
	History            HistorySize
}

// Recorder passes the state machine's results to the history, the audit log and the debug log.
type Recorder struct {
	History *History
	audit   *auditLog // nil if disabled
	debug   *debugLog // nil if disabled
}

// Open opens or creates the history and the configured logs.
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

// Persist waits until the history and the debug log are synced to disk, or until writing them has failed.
func (r *Recorder) Persist(s fsm.Status) {
	r.History.persist(s.Calendar)
	if r.debug != nil {
		r.debug.persist()
	}
}

// ReopenAudit switches to a new audit log file if the old one was rotated away. It does not block.
func (r *Recorder) ReopenAudit() {
	if r.audit != nil {
		r.audit.reopen()
	}
}

// Close writes the queued records and closes the files. Close stops waiting if the disk is hung.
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
