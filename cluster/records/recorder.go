package records

import (
	"errors"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/history"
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
	// LogHeadroom returns how many more bytes the audit log or the debug log at a path may take. If it is nil, the logs
	// grow until their disk is full.
	LogHeadroom func(path string) int64
	// History configures the usage history. Its directory and logger are set from the fields above.
	History history.Config
}

// Recorder passes the state machine's results to the history, the audit log and the debug log.
type Recorder struct {
	History *history.Store
	audit   *auditLog // nil if disabled
	debug   *debugLog // nil if disabled
	denials recentDenials
}

// HistoryDir returns the directory of the usage history within a data directory.
func HistoryDir(dataDir string) string { return filepath.Join(dataDir, "history") }

// Open opens or creates the history and the configured logs.
func Open(cfg Config) (r *Recorder, err error) {
	cfg.History.Dir = HistoryDir(cfg.DataDir)
	cfg.History.Logger = cfg.Logger.Named("history")
	r = &Recorder{History: history.Open(cfg.History)}
	if cfg.AuditLog != "" {
		r.audit, err = openAuditLog(cfg.AuditLog, cfg.NodeID, cfg.Version, cfg.LogHeadroom, cfg.Logger.Named("audit"))
	}
	if err == nil && cfg.DebugLog != "" {
		r.debug, err = openDebugLog(cfg.DebugLog, cfg.DataDir, time.Local, cfg.LogHeadroom, cfg.Logger.Named("debuglog"))
	}
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// Observe records an applied entry; see fsm.Options.
func (r *Recorder) Observe(l *raft.Log, e *logv1.Entry, o fsm.Outcome, ld *lease.Ledger, events []lease.Event) {
	if !o.Stale {
		r.History.Observe(history.Entry{Cluster: fsm.OriginalID(o.ClusterID), Index: l.Index, Events: events, Recounted: ld.TakeRecounted(), Changes: changesOf(e, o)}, ld)
		r.denials.observe(events)
	}
	if r.audit != nil {
		r.audit.addObject(fsm.Audit(l, e, o, ld, events))
	}
	if r.debug != nil {
		r.debug.observe(l.Index, ld.Calendar(), events, ld)
	}
}

// changesOf returns the records that the commands of an entry carry, if the commands have taken effect.
func changesOf(e *logv1.Entry, o fsm.Outcome) (changes []*history.Change) {
	for i, cmd := range e.Commands {
		if len(cmd.Change) == 0 || !fsm.Changed(&o.Replies[i]) {
			continue
		}
		if c := (&history.Change{Command: int64(i)}); c.UnmarshalVT(cmd.Change) == nil {
			changes = append(changes, c)
		}
	}
	return changes
}

// Restored records that a snapshot has replaced the state.
func (r *Recorder) Restored(s fsm.Status, ld *lease.Ledger) {
	r.History.Restored(fsm.OriginalID(s.ClusterID), s.AppliedIndex, ld)
	if r.audit != nil {
		r.audit.addLine(fsm.AuditState(s, ld))
	}
	if r.debug != nil {
		r.debug.restored(s, ld)
	}
}

// Persist waits until the history and the debug log are synced to disk, or until writing them has failed.
func (r *Recorder) Persist(fsm.Status) {
	r.History.Persist()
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

// AuditError returns why the audit log is not being written, or nil. It blocks if the log's disk hangs.
func (r *Recorder) AuditError() error {
	if r.audit == nil {
		return nil
	}
	return r.audit.check()
}

// Close writes the queued records and closes the files. Close stops waiting if the disk is hung.
func (r *Recorder) Close() (err error) {
	r.History.Close()
	if r.audit != nil {
		err = errors.Join(err, r.audit.close())
	}
	if r.debug != nil {
		err = errors.Join(err, r.debug.close())
	}
	return err
}
