package client

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/statefile"
)

// ErrStateInUse is returned when another process holds the state file.
var ErrStateInUse = statefile.ErrInUse

// StatePath is the state file used for an application name: in the user's
// configuration folder (os.UserConfigDir), under seatkeeper/sessions.
func StatePath(application string) (string, error) {
	if application == "" || application == "." || application == ".." || len(application) > lease.MaxNameLen ||
		strings.ContainsAny(application, `/\:*?"<>|`+"\x00") {
		return "", &Error{Reason: lease.Invalid, Message: fmt.Sprintf("application name %.40q: want a plain file name", application), Final: true}
	}
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("no folder for the state file (%w): name the file as StateFile", err)
	}
	return filepath.Join(dir, "seatkeeper", "sessions", application+".json"), nil
}

// LockState takes the lock of a state file, which is on a file beside it, until what it returns
// is closed or the process ends. The error is ErrStateInUse if somebody else has it.
func LockState(path string) (*os.File, error) { return statefile.Lock(path) }

// mintOrResume mints the session, or resumes the remembered one.
func (s *Session) mintOrResume(ctx context.Context) error {
	if s.cfg.Remember != nil {
		if s.cfg.Resumed == (SavedSession{}) {
			s.mint()
			return nil
		}
		return s.resume(ctx, s.cfg.Resumed)
	}
	saved, err := s.openState()
	switch {
	case err != nil && (!s.cfg.FreshIfInUse || reasonIs(err, lease.Invalid)):
		return err
	case saved.SessionID == "":
		s.mint()
		return nil
	}
	id, _ := lease.ParseSessionID(saved.SessionID)
	return s.resume(ctx, SavedSession{ID: id, Secret: saved.Secret, Incarnation: saved.Incarnation})
}

// openState opens the state file, if there is to be one.
func (s *Session) openState() (saved statefile.State, err error) {
	path := s.cfg.StateFile
	if path == "" {
		if s.cfg.Application == "" {
			return saved, nil
		}
		if path, err = StatePath(s.cfg.Application); err != nil {
			return saved, err
		}
	}
	s.state, saved, err = statefile.Open(path)
	return saved, err
}

// resume takes over the session of an earlier run.
func (s *Session) resume(ctx context.Context, saved SavedSession) error {
	s.id, s.secret, s.incarnation = saved.ID, saved.Secret, nextRun(saved.Incarnation)
	if err := s.store(); err != nil {
		return err
	}
	s.opened, s.resuming = true, true
	mayBeOffline := s.cfg.Remember == nil && s.hasBorrowed()
	if mayBeOffline {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, startPatience)
		defer cancel()
	}
	err := s.beat(ctx)
	switch ReasonOf(err) {
	case Unreachable, UnknownOutcome:
		if mayBeOffline {
			return nil // the heartbeat goes on trying
		}
	case lease.SessionUnknown:
		return nil // a new one was minted
	case lease.Forbidden:
		s.mint() // the cluster is another one: leave that session alone
		return nil
	}
	return err
}

// nextRun numbers a run: above all before it, and apart from others that begin with a copy of
// the same state (a machine's image, a synced folder), so that one of them fences the rest.
func nextRun(last uint64) uint64 {
	var apart [4]byte
	_, _ = rand.Read(apart[:]) // crypto/rand does not fail
	return (last>>32+1)<<32 | uint64(binary.BigEndian.Uint32(apart[:]))
}

// mint makes a new identity; store is to be called before it is used. The caller holds mu,
// or is alone.
func (s *Session) mint() {
	var secret [statefile.SecretLen]byte
	// crypto/rand does not fail; the program ends if the system has no randomness.
	_, _ = rand.Read(s.id[:])
	_, _ = rand.Read(secret[:])
	s.secret = hex.EncodeToString(secret[:])
	s.gen++
	s.incarnation, s.seq, s.stored, s.opened, s.resuming = 1, 0, false, false, false
	s.nextBeat, s.failures, s.doubtUntil = 0, 0, 0
	s.cluster = ""
	clear(s.returning) // they belonged to the old id
}

// store remembers a new identity. A disk may take its time, and Valid must not: the caller has
// the session's turn, or is alone, and does not hold mu.
func (s *Session) store() error {
	s.mu.Lock()
	now := SavedSession{ID: s.id, Secret: s.secret, Incarnation: s.incarnation}
	done := s.stored || s.over != nil
	s.mu.Unlock()
	if done {
		return nil
	}
	save := s.cfg.Remember
	if save == nil {
		save = func(x SavedSession) error { return s.state.Remember(x.ID, x.Secret, x.Incarnation) }
	}
	// Better a seat that the next run does not find than none.
	if err := save(now); err != nil && (s.cfg.Remember != nil || !s.cfg.FreshIfInUse) {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stored = true // nobody mints another while this one is not used
	return nil
}

// SavedSession is what the next run needs to take over a session. Who has the secret can
// take its seats: keep it as one.
type SavedSession struct {
	ID          lease.SessionID
	Secret      string
	Incarnation uint64
}
