package client

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/machine"
	"github.com/seatkeeper/seatkeeper/internal/owner"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/statefile"
)

// ErrStateInUse is returned when another process has locked the state file.
var ErrStateInUse = statefile.ErrInUse

// StatePath returns the path of the state file for an application name. The file is in seatkeeper/sessions/host-HOST in
// the user's configuration directory ([os.UserConfigDir]), so hosts that share a home directory never share the file. The name
// must be a valid file name. The SDK may remove another host's files if they have not changed for 30 days.
func StatePath(application string) (string, error) {
	reserved := application == "" || application == "." || application == ".."
	if reserved || len(application) > lease.MaxNameLen || strings.ContainsAny(application, `/\:*?"<>|`+"\x00") {
		return "", &Error{
			Reason:  lease.Invalid,
			Message: fmt.Sprintf("application name %.40q is invalid: it must be a file name without a directory or special characters", application),
			Final:   true,
		}
	}
	dir, err := hostStateDir()
	if err != nil {
		return "", fmt.Errorf("cannot determine the directory for the state file (%w): set StateFile", err)
	}
	return filepath.Join(dir, application+".json"), nil
}

// hostStateDir returns the directory of this host's state files.
func hostStateDir() (string, error) {
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", err
	}
	host, err := machine.Name()
	if err != nil {
		return "", err
	}
	return filepath.Join(dir, "seatkeeper", "sessions", statefile.HostDir(host)), nil
}

// LockState locks the state file at path, using a separate file with the suffix ".lock". The lock is held
// until the returned file is closed or the process exits. If the state file is already locked, the error
// wraps [ErrStateInUse].
func LockState(path string) (*os.File, error) { return statefile.Lock(path) }

// DiscardStateFile removes and unlocks the session's state file, so that another process can use the path for a new
// session. This session keeps its leases, but can no longer be resumed after a crash.
func (s *Session) DiscardStateFile() error {
	s.starting.Lock()
	defer s.starting.Unlock()
	return s.state.Discard()
}

// mintOrResume resumes the saved session if there is one, and otherwise generates a new session ID.
func (s *Session) mintOrResume(ctx context.Context) error {
	if s.cfg.Remember != nil {
		if s.cfg.Resumed == (SavedSession{}) {
			s.startAfresh()
			return nil
		}
		return s.resume(ctx, s.cfg.Resumed)
	}
	saved, err := s.openState()
	switch {
	case err != nil && (!s.cfg.FreshIfInUse || reasonIs(err, lease.Invalid)):
		return err
	case saved.SessionID == "":
		s.startAfresh()
		return nil
	}

	others := saved.Sessions()
	var own *statefile.State
	if i := slices.IndexFunc(others, s.isOwn); i >= 0 {
		own = new(others[i])
		others = slices.Delete(others, i, i+1)
	}
	if n := len(others); n > lease.MaxReplaced { // the oldest is the last one that is known to have had seats
		others = slices.Delete(others, lease.MaxReplaced-1, n-1)
	}
	s.mu.Lock()
	s.crashed = others
	s.mu.Unlock()

	if own == nil {
		s.startAfresh()
		return nil
	}
	id, _ := lease.ParseSessionID(own.SessionID)
	return s.resume(ctx, SavedSession{ID: id, Secret: own.Secret, Incarnation: own.Incarnation})
}

func (s *Session) owner() owner.Owner {
	return owner.Owner{Tenant: s.c.cfg.Tenant, User: s.cfg.Principal.User, Project: s.cfg.Principal.Project, Booking: s.cfg.Booking}
}

// isOwn reports whether a saved session has the same values as this one. A session keeps them for its whole life.
func (s *Session) isOwn(saved statefile.State) bool {
	sameOwner := saved.Owner == nil || owner.Compare(*saved.Owner, s.owner()) == nil
	return sameOwner && saved.VendorDefined == s.cfg.Principal.VendorDefined
}

// openState locks and reads the state file, if the session is configured to have one.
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

	open := statefile.Open
	if dir, _ := hostStateDir(); dir == filepath.Dir(path) {
		open = statefile.OpenInHostDir
	}
	s.state, saved, err = open(path)
	return saved, err
}

// resume takes over the session of an earlier run.
func (s *Session) resume(ctx context.Context, saved SavedSession) error {
	s.mu.Lock()
	s.id = saved.ID
	s.secret = saved.Secret
	s.epoch = s.c.links.access.Load().epoch
	s.incarnation = nextRun(saved.Incarnation)
	s.stored = false
	s.mu.Unlock()
	if err := s.store(); err != nil {
		return err
	}
	s.mu.Lock()
	s.opened = true
	s.resuming = true
	s.mu.Unlock()
	mayBeOffline := s.cfg.Remember == nil && s.hasBorrowed()
	if mayBeOffline {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, startupTimeout)
		defer cancel()
	}
	err := s.beat(ctx)
	switch ReasonOf(err) {
	case Unreachable, UnknownOutcome:
		if mayBeOffline {
			return nil // work offline while the heartbeat keeps retrying
		}
	case lease.SessionUnknown:
		return nil // beatFailed has generated a new session ID
	case lease.Forbidden:
		s.startAfresh() // the saved session is not ours on this cluster, so start a new one
		return nil
	}
	return err
}

// nextRun returns the next incarnation, which is the number that identifies one run of a session. The upper 32 bits are
// a counter and the lower 32 bits are random. Several processes can start from copies of one state file, for example in
// a machine image. The random bits give these processes different numbers, so that the cluster accepts only one of
// them.
func nextRun(last uint64) uint64 {
	var apart [4]byte
	_, _ = rand.Read(apart[:]) // crypto/rand does not fail
	return (last>>32+1)<<32 | uint64(binary.BigEndian.Uint32(apart[:]))
}

// startAfresh calls mint with mu held.
func (s *Session) startAfresh() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mint()
}

// mint generates a new session ID and secret. The new credentials must be saved with store before they are used. The
// caller must hold mu, unless the session is not shared yet.
func (s *Session) mint() {
	var secret [statefile.SecretLen]byte
	// crypto/rand never returns an error. If the system has no source of randomness, crypto/rand terminates the
	// program.
	_, _ = rand.Read(s.id[:])
	_, _ = rand.Read(secret[:])
	s.secret = hex.EncodeToString(secret[:])
	s.gen++
	s.epoch = s.c.links.access.Load().epoch
	s.incarnation = 1
	s.seq = 0
	s.stored = false
	s.opened = false
	s.resuming = false
	s.nextBeat = 0
	s.failures = 0
	s.beatRefusal = nil
	s.doubtUntil = 0
	s.cluster = ""
	clear(s.returning) // these leases belonged to the old session ID
}

// store saves the session's credentials if they have not been saved yet. The caller must hold the s.calls semaphore,
// unless no other goroutine has the session yet. The caller must not hold mu, because a slow disk would then block
// Lease.Valid.
func (s *Session) store() error {
	s.mu.Lock()
	now := SavedSession{ID: s.id, Secret: s.secret, Incarnation: s.incarnation}
	state := statefile.Join(statefile.State{
		SessionID: s.id.String(), Secret: s.secret, Incarnation: s.incarnation, VendorDefined: s.cfg.Principal.VendorDefined, Owner: new(s.owner()),
	}, s.crashed)
	done := s.stored || s.over != nil
	s.mu.Unlock()
	if done {
		return nil
	}

	save := s.cfg.Remember
	if save == nil {
		save = func(SavedSession) error { return s.state.Remember(state) }
	}
	// With FreshIfInUse, ignore a failure to write the state file. A session that cannot be resumed is better
	// than no seat at all.
	if err := save(now); err != nil && (s.cfg.Remember != nil || !s.cfg.FreshIfInUse) {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stored = true // the ID cannot have changed, because it has not been used yet
	return nil
}

// SavedSession holds the credentials that a later run needs to resume a session. Store the credentials securely,
// because anyone who has the secret can take over the session's leases.
type SavedSession struct {
	ID          lease.SessionID
	Secret      string
	Incarnation uint64
}
