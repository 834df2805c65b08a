package client

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/disk"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/proofcheck"
)

// What a borrowed seat is verified by offline is kept in a folder: a file for each seat,
// and beside them the public keys of the cluster. All are for this user alone (0600).
const (
	keysFile      = "jwks.json"
	seatSuffix    = ".seat.json"
	borrowVersion = 1
	// maxSeatFile bounds what is read: a token and some times.
	maxSeatFile = 64 << 10
	// clockSlack is how far a clock may go back unnoticed: what a time service corrects.
	clockSlack = time.Minute
	// seenStep is how much later it must be for the highest time seen to be written anew.
	seenStep = time.Second
)

// BorrowFolder is where borrowed seats are kept if the program does not say where: in
// SEATKEEPER_BORROW_FOLDER, else in the user's configuration folder (os.UserConfigDir), under
// seatkeeper/borrowed.
func BorrowFolder() (string, error) {
	if dir := os.Getenv(EnvBorrowFolder); dir != "" {
		return dir, nil
	}
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("no folder for borrowed seats: %w", err)
	}
	return filepath.Join(dir, "seatkeeper", "borrowed"), nil
}

// savedSeat is the file of one seat.
type savedSeat struct {
	Version int `json:"version"`
	// SessionID and Secret are of the one request that borrowed it. They are on the disk
	// before it is sent: if its answer is lost, the same request is sent again.
	SessionID string `json:"session_id"`
	Secret    string `json:"session_secret"`
	Asked     asked  `json:"asked"`
	// Held: the session is one that held the seat before, in its run Incarnation.
	Held        bool   `json:"held,omitempty"`
	Incarnation uint64 `json:"incarnation,omitempty"`
	// Token is empty until the answer is here.
	Token string `json:"token,omitempty"`
	// Licence is as the cluster named it.
	Licence Licence `json:"license,omitzero"`
	// NotAfter bounds the use by this machine's own clock: its time when the request was
	// sent, and what the answer said remains.
	NotAfter time.Time `json:"not_after,omitzero"`
	// Seen is the latest time that this machine's clock ever showed.
	Seen time.Time `json:"seen,omitzero"`
	// Checked is when a checkout last tried to ask the cluster whether it was revoked.
	Checked time.Time `json:"checked,omitzero"`
	// Returning: it is being given back, and may not be used any more.
	Returning bool `json:"returning,omitempty"`
	// Revoked: the cluster said that it must not be used any more.
	Revoked bool `json:"revoked,omitempty"`
}

// asked is what was asked for.
type asked struct {
	Feature  string         `json:"feature"`
	Version  string         `json:"version,omitempty"`
	Count    int            `json:"count"`
	Term     time.Duration  `json:"term_ns"`
	Instance string         `json:"instance_id,omitempty"`
	Holder   offline.Holder `json:"holder"`
	Tenant   string         `json:"tenant,omitempty"`

	Display       string `json:"display,omitempty"`
	VendorDefined string `json:"vendor_defined,omitempty"`
	Project       string `json:"project,omitempty"`
}

// BorrowedSeat is a seat that may be used without network until its end. It is safe for
// concurrent use.
type BorrowedSeat struct {
	// Claims are what its token says; whether that is true, Verify says. A renewal changes
	// their times: beside KeepBorrowed ask Until.
	Claims offline.Claims
	path   string
	wall   func() time.Time
	clock  func() Instant
	// examiner is that of the client which borrowed or found it; nil without Config.VendorKeys.
	examiner *proofcheck.Examiner

	mu     sync.Mutex // not held while a file is written: Valid answers at once
	using  []*os.File // the locks by which this program has it to itself
	saved  savedSeat
	keys   offline.Keys
	signed Licence // as its proof has it
	// until is when a verified seat ends, by the clock that counts suspend.
	until Instant
}

// Path is the file of the seat.
func (s *BorrowedSeat) Path() string { return s.path }

// Until is when its use ends: as the token says, or earlier by this machine's clock.
func (s *BorrowedSeat) Until() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.end()
}

// end is Until. The caller holds mu.
func (s *BorrowedSeat) end() time.Time {
	until := s.Claims.Until()
	if !s.saved.NotAfter.IsZero() && s.saved.NotAfter.Before(until) {
		return s.saved.NotAfter
	}
	return until
}

// RenewDue says whether the time has come to renew it while online.
func (s *BorrowedSeat) RenewDue() bool { return !s.wall().Before(s.renewAt()) }

func (s *BorrowedSeat) renewAt() time.Time { return s.Until().Add(-s.term() / 2) }

// renewed takes in the claims of a newer token. The caller holds mu; the application may be
// reading what does not change.
func (s *BorrowedSeat) renewed(c offline.Claims) {
	times := c
	times.IssuedAt, times.NotBefore, times.Expires = s.Claims.IssuedAt, s.Claims.NotBefore, s.Claims.Expires
	if times != s.Claims {
		s.Claims = c
		return
	}
	s.Claims.IssuedAt, s.Claims.NotBefore, s.Claims.Expires = c.IssuedAt, c.NotBefore, c.Expires
}

// Verify says whether h may use the seat now, asking nobody: signature, times and
// holder. The error is an *offline.Error, or an *Error of the reason NotGenuine.
// It remembers the latest time that the clock
// showed, so that a clock that is wound back ends the use (until it is right again).
func (s *BorrowedSeat) Verify(h offline.Holder) error {
	now := s.wall()
	err := s.verify(h, now)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.until = 0
	if err == nil && !s.saved.Returning {
		s.countFrom(now)
	}
	return err
}

// countFrom has a verified seat be valid to its end. The caller holds mu.
func (s *BorrowedSeat) countFrom(now time.Time) { s.until = s.clock().Add(s.end().Sub(now)) }

func (s *BorrowedSeat) verify(h offline.Holder, now time.Time) error {
	s.mu.Lock()
	saved := s.saved
	s.mu.Unlock()
	if saved.Token == "" {
		return &offline.Error{Code: offline.Unanswered, Message: "whether the seat of " + saved.Asked.Feature + " was borrowed is not known: borrow it again, or return it"}
	}
	c, err := s.readToken()
	if err != nil {
		return err
	}
	end := s.Until()
	switch {
	case saved.Returning:
		return &offline.Error{Code: offline.Expired, Message: "the seat of " + c.Feature + " is being returned; borrow it again"}
	case saved.Revoked:
		return &offline.Error{Code: offline.Revoked, Message: "the cluster has ended or revoked the seat of " + c.Feature + ": it may not be used any more"}
	case now.Before(saved.Seen.Add(-clockSlack)):
		return &offline.Error{Code: offline.ClockBack, Message: fmt.Sprintf("the clock shows %s, but it was %s before: set it right", now.UTC().Format(time.RFC3339), saved.Seen.UTC().Format(time.RFC3339))}
	}
	if err := c.At(now); err != nil {
		return err
	}
	if !now.Before(end) {
		return c.At(c.Until()) // over by this machine's clock
	}
	if err := c.For(h); err != nil {
		return err
	}
	if now.After(saved.Seen.Add(seenStep)) {
		if err := s.amend(func(f *savedSeat) { f.Seen = later(f.Seen, now) }); err != nil {
			return &offline.Error{Code: offline.Unreadable, Message: "the time cannot be remembered, which a borrowed seat needs: " + err.Error()}
		}
	}
	return nil
}

// Valid says whether a seat that was verified may still be used: by the clock that counts
// suspend, which nobody winds back while the process runs. Should the wall clock have been set
// forward by mistake, Verify makes it valid again.
func (s *BorrowedSeat) Valid() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.until != 0 && s.clock() < s.until
}

// Covers says whether the seat is for the item: its feature, at its version or later, with
// enough seats.
func (s *BorrowedSeat) Covers(it Item) bool { return covers(s.claims(), it) }

func covers(c offline.Claims, it Item) bool {
	return c.Feature == it.Feature && lease.CompareVersions(c.Version, it.Version) >= 0 && c.Count >= max(1, it.Count)
}

// UnansweredBorrows reads what was asked for and never answered: the cluster may count a seat for
// it. Client.FinishBorrow asks again.
func UnansweredBorrows(dir string) ([]*BorrowedSeat, error) {
	all, err := readSeats(dir, nil)
	return slices.DeleteFunc(all, func(s *BorrowedSeat) bool { return s.saved.Token != "" }), err
}

// BorrowedSeats reads the seats of a folder, those that end first first. One whose file is
// damaged, or whose answer never came, is not among them.
func BorrowedSeats(dir string) ([]*BorrowedSeat, error) { return answeredSeats(dir, nil) }

func answeredSeats(dir string, examiner *proofcheck.Examiner) ([]*BorrowedSeat, error) {
	all, err := readSeats(dir, examiner)
	if err != nil {
		return nil, err
	}
	seats := slices.DeleteFunc(all, func(s *BorrowedSeat) bool { return s.saved.Token == "" })
	slices.SortStableFunc(seats, func(x, y *BorrowedSeat) int {
		return cmp.Or(cmp.Compare(x.Claims.Expires, y.Claims.Expires), cmp.Compare(x.path, y.path))
	})
	return seats, nil
}

// FindBorrowed gives the seat of a folder that h may use for the item, the one that lasts
// longest, and has this program use it: no other one on this machine can until Release, or until
// this one drops the seat or ends. The error is that of the best one that h may not use; if there
// is none at all, it wraps fs.ErrNotExist. It trusts the keys in the folder: a program with
// Config.VendorKeys finds its borrowed seats by a checkout.
func FindBorrowed(dir string, it Item, h offline.Holder) (*BorrowedSeat, error) {
	return findBorrowed(dir, nil, it, func(s *BorrowedSeat) error { return s.verifyAndUse(h, it.Count) })
}

func (s *BorrowedSeat) verifyAndUse(h offline.Holder, count int) error {
	if err := s.Verify(h); err != nil {
		return err
	}
	return s.use(count)
}

// LookForBorrowed is FindBorrowed for who does not use the seat: other programs may.
func LookForBorrowed(dir string, it Item, h offline.Holder) (*BorrowedSeat, error) {
	return findBorrowed(dir, nil, it, func(s *BorrowedSeat) error { return s.Verify(h) })
}

func findBorrowed(dir string, examiner *proofcheck.Examiner, it Item, take func(*BorrowedSeat) error) (*BorrowedSeat, error) {
	seats, err := answeredSeats(dir, examiner)
	if err != nil {
		return nil, err
	}
	err = fmt.Errorf("no seat of %s is borrowed on this machine: %w", it.Feature, fs.ErrNotExist)
	for _, s := range slices.Backward(seats) {
		if s.Covers(it) {
			e := take(s)
			if e == nil {
				return s, nil
			}
			if errors.Is(err, fs.ErrNotExist) {
				err = e
			}
		}
	}
	return nil, err
}

// use locks as many of the token's seats as one program wants. (Whom the licence would let share
// a seat the token does not say.)
func (s *BorrowedSeat) use(count int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := 0; i < s.Claims.Count && len(s.using) < max(1, count); i++ {
		lock, err := LockState(fmt.Sprintf("%s.%d", s.path, i+1))
		switch {
		case err == nil:
			s.using = append(s.using, lock)
		case !errors.Is(err, ErrStateInUse):
			return &offline.Error{Code: offline.Unreadable, Message: "whether another program uses the seat cannot be seen: " + err.Error()}
		}
	}
	if len(s.using) < max(1, count) {
		s.release()
		return &offline.Error{Code: offline.InUse, Message: "another program on this machine uses the seat of " + s.Claims.Feature + ": end it, or borrow one more"}
	}
	return nil
}

// Release lets other programs on this machine use the seat.
func (s *BorrowedSeat) Release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.release()
}

// release is Release. The caller holds mu.
func (s *BorrowedSeat) release() {
	for _, lock := range s.using {
		_ = lock.Close()
	}
	s.using = nil
}

// readSeats reads a folder. With an examiner the keys in it do not matter.
func readSeats(dir string, examiner *proofcheck.Examiner) ([]*BorrowedSeat, error) {
	names, err := filepath.Glob(filepath.Join(escapeGlob(dir), "*"+seatSuffix))
	if err != nil {
		return nil, err
	}
	var keys offline.Keys
	data, err := disk.Read(filepath.Join(dir, keysFile), maxSeatFile)
	switch {
	case examiner != nil, errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, err
	default:
		if keys, err = offline.ParseKeys(data); err != nil {
			return nil, fmt.Errorf("%s: %w", filepath.Join(dir, keysFile), err)
		}
	}
	var seats []*BorrowedSeat
	for _, name := range names {
		s := newSeat(name, keys)
		s.examiner = examiner
		if data, err := disk.Read(name, maxSeatFile); err != nil || json.Unmarshal(data, &s.saved) != nil || s.saved.Version != borrowVersion {
			continue
		}
		if s.saved.Token == "" {
			q := &s.saved.Asked
			s.Claims = offline.Claims{Feature: q.Feature, Version: q.Version, Count: q.Count, InstanceID: q.Instance, User: q.Holder.User, Host: q.Holder.Host}
		} else {
			s.Claims, _ = offline.Peek(s.saved.Token)
		}
		seats = append(seats, s)
	}
	return seats, nil
}

// reload takes in what other programs have done with the seat, and verifies it anew.
func (s *BorrowedSeat) reload(h offline.Holder) error {
	seatFiles.Lock()
	all, err := readSeats(filepath.Dir(s.path), s.examiner)
	i := slices.IndexFunc(all, func(x *BorrowedSeat) bool { return x.path == s.path })
	same := i >= 0 && all[i].ref() == s.ref()
	if same {
		s.mu.Lock()
		s.saved, s.keys = all[i].saved, all[i].keys
		s.mu.Unlock()
	}
	seatFiles.Unlock()
	switch {
	case err != nil:
		return &offline.Error{Code: offline.Unreadable, Message: err.Error()}
	case !same:
		return &offline.Error{Code: offline.Expired, Message: "the seat of " + s.Feature() + " was returned"}
	}
	return s.Verify(h)
}

func newSeat(path string, keys offline.Keys) *BorrowedSeat {
	return &BorrowedSeat{path: path, keys: keys, wall: time.Now, clock: SystemClock}
}

// escapeGlob takes the meaning from characters of a folder's name.
func escapeGlob(dir string) string {
	if os.PathSeparator == '\\' {
		return dir // there is no escape, and no such name
	}
	return strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`).Replace(dir)
}

// seatFiles lets one goroutine at a time change a file: to note the time must not undo a
// renewal. Another process may still come between; its renewal is then made again.
var seatFiles sync.Mutex

// amend notes a time, and leaves in the file what other programs have written there.
func (s *BorrowedSeat) amend(note func(*savedSeat)) error {
	seatFiles.Lock()
	defer seatFiles.Unlock()
	s.mu.Lock()
	note(&s.saved)
	fresh := s.saved
	s.mu.Unlock()
	if data, err := disk.Read(s.path, maxSeatFile); err == nil && json.Unmarshal(data, &fresh) == nil {
		note(&fresh)
	}
	return fresh.save(s.path)
}

// save changes what is remembered, here and in the file.
func (s *BorrowedSeat) save(change func()) error {
	seatFiles.Lock()
	defer seatFiles.Unlock()
	s.mu.Lock()
	change()
	saved := s.saved
	s.mu.Unlock()
	return saved.save(s.path)
}

// save replaces the file of the seat in one step.
func (s savedSeat) save(path string) error {
	s.Version = borrowVersion
	data, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return disk.WriteLine(path, data)
}

// forget removes the files of the seat.
func (s *BorrowedSeat) forget() error {
	s.Release()
	locks, _ := filepath.Glob(escapeGlob(s.path) + ".*.lock")
	for _, l := range append(locks, s.path+proofSuffix) {
		_ = os.Remove(l) // nobody can use the seat any more
	}
	if err := os.Remove(s.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
