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
	"github.com/seatkeeper/seatkeeper/lease/names"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/disk"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/proofcheck"
)

// Borrowed seats are stored in a directory that has one file per seat and one file with the cluster's public
// keys. Only the owner can read the files (mode 0600).
const (
	keysFile      = "jwks.json"
	seatSuffix    = ".seat.json"
	borrowVersion = 1
	// maxSeatFile limits the size of a seat's file, which holds a borrow token and a few timestamps.
	maxSeatFile = 64 << 10
)

// BorrowFolder returns the default directory for borrowed seats. The default is the value of SEATKEEPER_BORROW_FOLDER.
// If that variable is not set, the default is seatkeeper/borrowed in the user's configuration directory
// ([os.UserConfigDir]).
func BorrowFolder() (string, error) {
	if dir := os.Getenv(EnvBorrowFolder); dir != "" {
		return dir, nil
	}
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("cannot determine the directory for borrowed seats (%w): set SEATKEEPER_BORROW_FOLDER", err)
	}
	return filepath.Join(dir, "seatkeeper", "borrowed"), nil
}

// savedSeat is the content of a borrowed seat's file.
type savedSeat struct {
	Version int `json:"version"`
	// SessionID and Secret identify the borrow request. They are saved before the request is sent, so that
	// the same request can be repeated if the response is lost.
	SessionID string `json:"session_id"`
	Secret    string `json:"session_secret"`
	Asked     asked  `json:"asked"`
	// Held is true if the seat was converted from a lease of an existing session. Incarnation is the restart counter of
	// that session.
	Held        bool   `json:"held,omitempty"`
	Incarnation uint64 `json:"incarnation,omitempty"`
	// DefaultUser is true if the program set no user, so that the request has the login name as a default.
	DefaultUser bool `json:"default_user,omitempty"`
	// Token is the borrow token. It is empty until the response arrives.
	Token string `json:"token,omitempty"`
	// License holds the license details as the cluster reported them.
	License License `json:"license,omitzero"`
	// NotAfter is the seat's deadline on this machine's clock. The deadline is the time when the request was sent, plus
	// the remaining lease time that the response reported. It moves back if the clock is set back.
	NotAfter time.Time `json:"not_after,omitzero"`
	// Seen is the latest time that this machine's clock has shown. The SDK uses Seen to detect that the clock was set
	// back.
	Seen time.Time `json:"seen,omitzero"`
	// Checked is when a checkout last tried to ask the cluster whether the seat was revoked.
	Checked time.Time `json:"checked,omitzero"`
	// Returning is true while the seat is being returned. A seat must not be used while it is being returned.
	Returning bool `json:"returning,omitempty"`
	// Revoked is true if the cluster reported that the seat must no longer be used.
	Revoked bool `json:"revoked,omitempty"`
}

// asked holds the parameters of a borrow request. If the cluster has lent the seat to the user of the client's credentials,
// Holder has the login name that stands for that user.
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
	Accept        Accept `json:"accept,omitzero"`
}

// BorrowedSeat is a seat that can be used offline until its borrow period expires. It is safe for concurrent
// use.
type BorrowedSeat struct {
	// Claims holds the contents of the borrow token. Do not trust the claims until Verify has succeeded. A renewal
	// changes the timestamps in Claims, so use the Until method instead while KeepBorrowed is running.
	Claims offline.Claims
	path   string
	wall   func() time.Time
	clock  func() Instant
	// examiner verifies the seat's signed proof, and is shared with the client that borrowed or found the seat. The
	// field is nil unless Config.VendorKeys is set.
	examiner *proofcheck.Examiner
	// onDeadline is set before a session shares the seat with other goroutines. See deadlineChanged.
	onDeadline func()

	mu     sync.Mutex // not held during file writes, so that Valid never blocks on the disk
	using  []*os.File // file locks that give this program exclusive use of the seats
	saved  savedSeat
	keys   offline.Keys
	signed License // the license details from the proof
	// until is the deadline of a verified seat on the client's clock, or 0 if the seat is not valid.
	until     Instant
	countdown countdown
	// neverSent is true for a request that this process has created, and false for one from an earlier attempt.
	neverSent bool
}

// Path returns the path of the seat's file.
func (s *BorrowedSeat) Path() string { return s.path }

// Until returns when the seat expires. The result is normally the expiry time in the borrow token, but is earlier if
// this machine's clock is behind the cluster's.
func (s *BorrowedSeat) Until() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.end()
}

// end implements Until. The caller must hold mu.
func (s *BorrowedSeat) end() time.Time {
	until := s.Claims.Until()
	if !s.saved.NotAfter.IsZero() && s.saved.NotAfter.Before(until) {
		return s.saved.NotAfter
	}
	return until
}

// RenewDue reports whether half of the borrow period has passed, so that the seat should be renewed.
func (s *BorrowedSeat) RenewDue() bool { return !s.wall().Before(s.renewAt()) }

func (s *BorrowedSeat) renewAt() time.Time { return s.Until().Add(-s.term() / 2) }

// renewed updates Claims from a newer borrow token. If only the timestamps have changed, renewed leaves the other
// fields untouched, because the application may be reading them. The caller must hold mu.
func (s *BorrowedSeat) renewed(c offline.Claims) {
	times := c
	times.IssuedAt = s.Claims.IssuedAt
	times.NotBefore = s.Claims.NotBefore
	times.Expires = s.Claims.Expires
	if times != s.Claims {
		s.Claims = c
		return
	}
	s.Claims.IssuedAt = c.IssuedAt
	s.Claims.NotBefore = c.NotBefore
	s.Claims.Expires = c.Expires
}

// Verify checks offline that the given user, host or instance may use the seat now. It verifies the borrow token's
// signature, validity period and holder. The error is an [*offline.Error], or an [*Error] with the reason NotGenuine.
//
// If the seat was borrowed for the user of an access token or certificate, it is also valid for the borrower's login name.
//
// Verify records the latest time that it has seen. If the clock is set back by up to a day, the end of the borrow period
// moves back with it. If it is set back further, Verify fails until the clock is corrected or the seat is renewed.
func (s *BorrowedSeat) Verify(h offline.Holder) error {
	defer s.deadlineChanged()
	now := s.wall()
	err := s.verify(h, now)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.until = 0
	if err == nil && !s.saved.Returning {
		s.countFrom(now)
	} else {
		s.countdown = countdown{}
	}
	return err
}

func (s *BorrowedSeat) verify(h offline.Holder, now time.Time) error {
	s.mu.Lock()
	saved := s.saved
	s.mu.Unlock()
	if saved.Token == "" {
		return &offline.Error{
			Code:    offline.Unanswered,
			Message: "the request to borrow " + saved.Asked.Feature + " got no response, so its outcome is unknown: borrow the seat again, or return it",
		}
	}
	c, err := s.readToken()
	if err != nil {
		return err
	}
	switch {
	case saved.Returning:
		return &offline.Error{Code: offline.Expired, Message: "the borrowed seat of " + c.Feature + " is being returned: borrow it again to use it"}
	case saved.Revoked:
		return &offline.Error{
			Code:    offline.Revoked,
			Message: "the borrowed seat of " + c.Feature + " was revoked or has expired on the cluster, and can no longer be used",
		}
	}
	h.User = s.userFor(h.User)
	if err := c.For(h); err != nil {
		return cmp.Or(c.At(now), err)
	}
	return s.checkTime(c, now)
}

// userFor returns the user in the borrow token if the seat was borrowed under the given name, and otherwise that name.
func (s *BorrowedSeat) userFor(name string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if name != "" && names.User(name).Matches(names.User(s.saved.Asked.Holder.User)) {
		return cmp.Or(s.Claims.User, name)
	}
	return name
}

// Valid reports whether the seat has been verified and has not expired since. Valid uses a clock that keeps running
// during suspend and cannot be set back while the process runs. If the seat expired because the wall clock was set
// forward by mistake, correct the clock and call Verify again.
func (s *BorrowedSeat) Valid() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.until != 0 && s.clock() < s.until
}

// Covers reports whether the borrowed seat satisfies a checkout item. The borrow token must have the same feature, the
// same or a later version, and at least as many seats as the item. The item must also accept its license.
func (s *BorrowedSeat) Covers(it Item) bool {
	return covers(s.claims(), it) && s.License().acceptedBy(it) && s.hasAcceptedLicense(it.Accept)
}

func covers(c offline.Claims, it Item) bool {
	return c.Feature == it.Feature && lease.CompareVersions(c.Version, it.Version) >= 0 && c.Count >= max(1, it.Count)
}

// UnansweredBorrows returns the borrow requests in dir that never got a response. The cluster may have granted these
// requests, so their seats may count as in use. Complete each request with [Client.FinishBorrow].
func UnansweredBorrows(dir string) ([]*BorrowedSeat, error) {
	all, err := readSeats(dir, nil)
	return slices.DeleteFunc(all, func(s *BorrowedSeat) bool { return s.saved.Token != "" }), err
}

// BorrowedSeats returns the borrowed seats in dir, ordered by expiry time with the earliest first. BorrowedSeats skips
// damaged files and borrow requests that got no response.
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

// FindBorrowed looks in a directory for a borrowed seat that satisfies the item and is valid for the given holder. If
// there are several, FindBorrowed returns the one that expires last. The seat is locked, so that no other program on
// this machine can use it. The lock lasts until you call Release or Close, the seat is garbage collected, or the
// process exits.
//
// If no borrowed seat matches the item, the error wraps [fs.ErrNotExist]. If some seats match but none is usable, the
// error describes the seat that expires last.
//
// FindBorrowed trusts the public keys in dir. If your program sets Config.VendorKeys, use a checkout instead,
// which verifies borrowed seats against those keys.
func FindBorrowed(dir string, it Item, h offline.Holder) (*BorrowedSeat, error) {
	return findBorrowed(dir, nil, it, func(s *BorrowedSeat) error { return s.verifyAndUse(h, it.Count) })
}

// verifyAndUse locks and verifies the seat. It reads the file again once it has the locks, because the seat may have been
// returned just before.
func (s *BorrowedSeat) verifyAndUse(h offline.Holder, count int) error {
	if err := s.use(count); err != nil {
		return err
	}
	err := s.reload(h)
	if err != nil {
		s.Release()
	}
	return err
}

// LookForBorrowed is like [FindBorrowed], but does not lock the seat, so other programs can still use it.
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
	if errors.Is(err, fs.ErrNotExist) {
		err = cmp.Or(unreadableSeat(dir), err)
	}
	return nil, err
}

// use locks the given number of borrowed seats, so that only this program can use them. Programs never share a borrowed
// seat, because the token does not contain the license's sharing rules.
func (s *BorrowedSeat) use(count int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	locks, err := s.lockMore(max(1, count), "close that program, or borrow another seat")
	s.using = append(s.using, locks...)
	return err
}

// lockMore returns the locks that this program lacks to have count of the seats. If it cannot get them all, it keeps none.
// The caller must hold mu.
func (s *BorrowedSeat) lockMore(count int, advice string) (locks []*os.File, err error) {
	missing := count - len(s.using)
	for i := 0; i < s.Claims.Count && len(locks) < missing; i++ {
		lock, err := LockState(fmt.Sprintf("%s.%d", s.path, i+1))
		switch {
		case err == nil:
			locks = append(locks, lock)
		case !errors.Is(err, ErrStateInUse):
			unlock(locks)
			return nil, &offline.Error{Code: offline.Unreadable, Message: "cannot lock the borrowed seat: " + err.Error()}
		}
	}
	if len(locks) < missing {
		unlock(locks)
		return nil, &offline.Error{
			Code:    offline.InUse,
			Message: "another program on this machine is using the borrowed seat of " + s.Claims.Feature + ": " + advice,
		}
	}
	return locks, nil
}

func unlock(locks []*os.File) {
	for _, lock := range locks {
		_ = lock.Close()
	}
}

// Release unlocks the seat, so that other programs on this machine can use or return it. Stop using the seat first.
func (s *BorrowedSeat) Release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.release()
}

// release implements Release. The caller must hold mu.
func (s *BorrowedSeat) release() {
	unlock(s.using)
	s.using = nil
}

func seatFilesIn(dir string) ([]string, error) {
	return filepath.Glob(filepath.Join(escapeGlob(dir), "*"+seatSuffix))
}

// readKeys returns the public keys in dir. It returns none if the file is missing, or if the examiner replaces them.
func readKeys(dir string, examiner *proofcheck.Examiner) (keys offline.Keys, err error) {
	path := filepath.Join(dir, keysFile)
	data, err := disk.Read(path, maxSeatFile)
	switch {
	case examiner != nil, errors.Is(err, fs.ErrNotExist):
		return keys, nil
	case err != nil:
		return keys, err
	}
	if keys, err = offline.ParseKeys(data); err != nil {
		return keys, fmt.Errorf("%s: %w", path, err)
	}
	return keys, nil
}

func readSaved(path string) (saved savedSeat, err error) {
	data, err := disk.Read(path, maxSeatFile)
	if err == nil && (json.Unmarshal(data, &saved) != nil || saved.Version != borrowVersion) {
		err = fmt.Errorf("%s is damaged", path)
	}
	return saved, err
}

// unreadableSeat returns an error if the system cannot read one of the seat files in dir.
func unreadableSeat(dir string) error {
	names, _ := seatFilesIn(dir) // readSeats has accepted the name of the directory
	for _, name := range names {
		if _, err := disk.Read(name, maxSeatFile); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return &offline.Error{Code: offline.Unreadable, Message: "cannot read a borrowed seat: " + err.Error()}
		}
	}
	return nil
}

// readSeats reads all seat files in dir. If examiner is not nil, it ignores the public keys in dir.
func readSeats(dir string, examiner *proofcheck.Examiner) ([]*BorrowedSeat, error) {
	names, err := seatFilesIn(dir)
	if err != nil {
		return nil, err
	}
	keys, err := readKeys(dir, examiner)
	if err != nil {
		return nil, err
	}
	var seats []*BorrowedSeat
	for _, name := range names {
		s := newSeat(name, keys)
		s.examiner = examiner
		if s.saved, err = readSaved(name); err != nil {
			continue
		}
		if s.saved.Token == "" {
			q := &s.saved.Asked
			s.Claims = offline.Claims{Feature: q.Feature, Version: q.Version, Count: q.Count, InstanceID: q.Instance, User: q.Holder.User, Host: q.Holder.Host}
			firstKey, _, _ := strings.Cut(q.Accept.Keys, " ")
			s.Claims.Vendor, _, _ = strings.Cut(firstKey, "+") // selects the connection for finishing the request
		} else {
			s.Claims, _ = offline.Peek(s.saved.Token)
		}
		seats = append(seats, s)
	}
	return seats, nil
}

// reload reads the seat's files again to pick up changes by other programs, and then verifies the seat. A seat that is in
// use keeps what it knows about a file that cannot be read.
func (s *BorrowedSeat) reload(h offline.Holder) error {
	seatFiles.Lock()
	saved, err := readSaved(s.path)
	keys, keysErr := readKeys(filepath.Dir(s.path), s.examiner)
	claims, _ := offline.Peek(saved.Token)
	gone := disk.Deleted(s.path, err) || err == nil && claims.Ref() != s.ref()
	s.mu.Lock()
	inUse := s.countdown.running()
	if err == nil && !gone {
		s.saved = saved
	}
	if len(keys.Keys) > 0 {
		s.keys = keys
	}
	s.mu.Unlock()
	seatFiles.Unlock()
	switch err := cmp.Or(err, keysErr); {
	case gone:
		return &offline.Error{Code: offline.Expired, Message: "the borrowed seat of " + s.Feature() + " was returned"}
	case err != nil && !inUse:
		return &offline.Error{Code: offline.Unreadable, Message: err.Error()}
	}
	return s.Verify(h)
}

func newSeat(path string, keys offline.Keys) *BorrowedSeat {
	return &BorrowedSeat{path: path, keys: keys, wall: wallClock, clock: SystemClock}
}

// escapeGlob escapes the characters of a path that have a special meaning in a glob pattern.
func escapeGlob(dir string) string {
	if os.PathSeparator == '\\' {
		return strings.ReplaceAll(dir, "[", "[[]") // Windows patterns have no escape character, and its names have no * or ?
	}
	return strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`).Replace(dir)
}

// seatFiles serializes changes to seat files within this process, so that recording a timestamp cannot overwrite a
// renewal. The mutex does not protect against other processes. If this process overwrites a renewal that another
// process saved, the seat is simply renewed again later.
var seatFiles sync.Mutex

// amend applies a change both to the seat in memory and to the seat's file. The file is read again first, so that
// changes by other programs are preserved. The file of a returned seat is not created again.
func (s *BorrowedSeat) amend(note func(*savedSeat)) error {
	seatFiles.Lock()
	defer seatFiles.Unlock()
	s.mu.Lock()
	note(&s.saved)
	fresh := s.saved
	s.mu.Unlock()
	data, err := disk.Read(s.path, maxSeatFile)
	if err != nil {
		return err
	}
	if json.Unmarshal(data, &fresh) == nil {
		note(&fresh)
	}
	return fresh.save(s.path)
}

// save runs the callback with mu held, and then writes the seat to its file.
func (s *BorrowedSeat) save(change func()) error {
	defer s.deadlineChanged()
	seatFiles.Lock()
	defer seatFiles.Unlock()
	s.mu.Lock()
	change()
	saved := s.saved
	s.mu.Unlock()
	return saved.save(s.path)
}

// save atomically replaces the seat's file.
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
		_ = os.Remove(l) // the seat can no longer be used, so its locks are obsolete
	}
	return disk.Remove(s.path)
}
