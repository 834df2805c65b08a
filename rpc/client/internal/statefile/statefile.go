package statefile

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
	"github.com/seatkeeper/seatkeeper/internal/filelock"
	"github.com/seatkeeper/seatkeeper/lease"
)

// ErrInUse is returned when another process holds the state file.
var ErrInUse = errors.New("state file is in use by another process")

// SecretLen is the length of a session's secret, in bytes.
const SecretLen = 32

// stateVersion is the format of the state file.
const stateVersion = 1

// maxStateFile bounds what is read: a state file is a few hundred bytes.
const maxStateFile = 64 << 10

// State is what the next run of the application needs to take over.
type State struct {
	Version     int    `json:"version"`
	SessionID   string `json:"session_id"`
	Secret      string `json:"session_secret"`
	Incarnation uint64 `json:"incarnation"`
}

// File is the locked file of one session. The lock is on a file beside it, which
// stays: the state file itself is replaced at each write. A nil File keeps
// nothing.
type File struct {
	path string
	lock *os.File
}

// Open locks the state file at path and reads it. A file that does not exist or
// cannot be understood is an empty state: its session then ends by itself. One of single steps
// (seatkeeper checkout --state) is refused, for those who use it would lose their seats.
func Open(path string) (*File, State, error) {
	var saved State
	var lock *os.File
	err := os.MkdirAll(filepath.Dir(path), 0o700)
	if err == nil {
		lock, err = Lock(path)
	}
	if errors.Is(err, ErrInUse) {
		return nil, saved, err
	}
	if err != nil {
		return nil, saved, fmt.Errorf("state file: %w; name one as StateFile that can be written", err)
	}
	f := &File{path: path, lock: lock}
	if saved, err = f.load(); err != nil {
		f.Release()
		return nil, saved, err
	}
	return f, saved, nil
}

// Lock takes the lock of a state file, which is on a file beside it, until what it returns
// is closed or the process ends. The error is ErrInUse if somebody else has it.
func Lock(path string) (*os.File, error) {
	lock, err := os.OpenFile(path+".lock", os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := filelock.TryLock(lock); err != nil {
		_ = lock.Close()
		if errors.Is(err, filelock.ErrLocked) {
			return nil, fmt.Errorf("%s: %w", path, ErrInUse)
		}
		return nil, fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	return lock, nil
}

func (f *File) load() (State, error) {
	info, err := os.Stat(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return State{}, nil
	}
	if err != nil {
		return State{}, fmt.Errorf("state file: %w", err)
	}
	if !info.Mode().IsRegular() || info.Size() > maxStateFile {
		return State{}, fmt.Errorf("state file %s: not a state file; remove it or name another", f.path)
	}
	data, err := os.ReadFile(f.path)
	if err != nil {
		return State{}, fmt.Errorf("state file: %w", err)
	}
	var s State
	_, idErr := lease.ParseSessionID(s.SessionID)
	if err := json.Unmarshal(data, &s); err == nil {
		_, idErr = lease.ParseSessionID(s.SessionID)
	}
	if idErr == nil && s.Version == 0 {
		return State{}, fmt.Errorf("state file %s: it keeps a session of seatkeeper checkout; name another file, or give that back first: seatkeeper checkin --state %s", f.path, f.path)
	}
	if secret, err := hex.DecodeString(s.Secret); idErr != nil || err != nil || len(secret) != SecretLen ||
		s.Version != stateVersion || s.Incarnation == 0 {
		return State{}, nil
	}
	return s, nil
}

// Remember replaces the file in one step and returns when it is on the disk, so that an
// incarnation is never used twice, not even after a power failure.
func (f *File) Remember(id lease.SessionID, secret string, incarnation uint64) error {
	if f == nil {
		return nil
	}
	data, err := json.Marshal(State{Version: stateVersion, SessionID: id.String(), Secret: secret, Incarnation: incarnation})
	if err != nil {
		return err
	}
	if err := atomicfile.Write(f.path, append(data, '\n')); err != nil {
		return fmt.Errorf("state file: %w", err)
	}
	return nil
}

// Forget removes the state: the session is over.
func (f *File) Forget() error {
	if f == nil {
		return nil
	}
	if err := os.Remove(f.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Release gives up the lock; closing the file does it on every system.
func (f *File) Release() {
	if f != nil {
		_ = f.lock.Close()
	}
}
