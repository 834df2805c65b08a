package client

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease/offline"
)

// laptop has one seat that is borrowed for an hour, and a wall clock that the test can set.
type laptop struct {
	t       *testing.T
	dir     string
	began   time.Time
	elapsed time.Duration // real time
	wrongBy time.Duration
}

func newLaptop(t *testing.T) *laptop {
	_, c := newLender(t)
	m := &laptop{t: t, dir: t.TempDir()}
	seat := mustBorrow(t, c, m.dir)
	seat.Release()
	m.began = seat.saved.Seen
	return m
}

// start loads the seat as a new program does.
func (m *laptop) start() *BorrowedSeat {
	s := loadSeatAt(m.t, m.dir, time.Time{})
	s.wall = func() time.Time { return m.began.Add(m.elapsed + m.wrongBy) }
	s.clock = func() Instant { return Instant(time.Hour + m.elapsed) }
	return s
}

// wantRestOfPeriod lets each program reread the seat, and checks that it is valid for exactly the rest of the hour.
func (m *laptop) wantRestOfPeriod(programs ...*BorrowedSeat) {
	m.t.Helper()
	want := max(time.Hour-m.elapsed, 0)
	for _, s := range programs {
		err := s.reload(Here(""))
		if s.Remaining() != want || want == 0 && offline.CodeOf(err) != offline.Expired {
			m.t.Fatalf("after %v, with the clock wrong by %v: %v remain, want %v (%v)", m.elapsed, m.wrongBy, s.Remaining(), want, err)
		}
	}
}

func TestClockThatIsSetBackByUpToADayLeavesTheRestOfTheBorrowPeriod(t *testing.T) {
	m := newLaptop(t)
	m.elapsed = 20 * time.Minute
	m.wantRestOfPeriod(m.start())
	m.wrongBy = -24 * time.Hour
	for ; m.elapsed <= 80*time.Minute; m.elapsed += 20 * time.Minute {
		m.wantRestOfPeriod(m.start())
	}
}

func TestSettingTheClockBackBeforeEveryStartDoesNotExtendTheBorrowPeriod(t *testing.T) {
	m := newLaptop(t)
	for range 8 {
		program := m.start()
		m.wantRestOfPeriod(program)
		m.elapsed += min(10*time.Minute, time.Hour-m.elapsed)
		m.wantRestOfPeriod(program)
		m.wrongBy -= 15 * time.Minute
	}
}

func TestStoppingTheClockDoesNotExtendTheBorrowPeriodOfRunningPrograms(t *testing.T) {
	m := newLaptop(t)
	first, second := m.start(), m.start()
	for ; m.elapsed <= time.Hour; m.elapsed += reloadEvery {
		m.wrongBy = -m.elapsed
		m.wantRestOfPeriod(first, second)
	}
	m.wantRestOfPeriod(m.start())
}

func TestClockThatWasBrieflyPastTheBorrowPeriodCostsNoTime(t *testing.T) {
	m := newLaptop(t)
	program := m.start()
	m.wantRestOfPeriod(program)
	m.elapsed = 90 * 24 * time.Hour // the client's clock follows the wall clock forward
	m.wantRestOfPeriod(program, m.start())
	m.elapsed = time.Minute
	m.wantRestOfPeriod(m.start())
}

func TestCheckoutRenewsABorrowedSeatWhoseRecordedTimeIsFarAhead(t *testing.T) {
	l, c := newLender(t)
	dir := t.TempDir()
	seat := mustBorrow(t, c, dir)
	seat.Release()
	if err := seat.amend(func(f *savedSeat) { f.Seen = f.Seen.AddDate(0, 0, 90) }); err != nil {
		t.Fatal(err)
	}
	s, err := c.OpenSession(t.Context(), SessionConfig{BorrowFolder: dir})
	if err != nil {
		t.Fatal(err)
	}
	l.set(func() { l.rejectWith = errors.New("the cluster is not available") })
	if _, err := s.fromBorrowed(t.Context(), cad()); offline.CodeOf(err) != offline.ClockBack {
		t.Fatalf("without a renewal: %v", err)
	}
	l.set(func() { l.rejectWith = nil })
	eventuallyValid := func() bool {
		lic, _ := s.fromBorrowed(t.Context(), cad())
		if lic == nil {
			return false
		}
		releaseAtEnd(t, lic.Borrowed())
		return lic.Valid()
	}
	for deadline := time.Now().Add(hangTimeout); !eventuallyValid(); { // an attempt can time out on a busy machine
		if time.Now().After(deadline) {
			t.Fatal("the seat was not repaired")
		}
	}
	if _, err := LookForBorrowed(dir, cad(), Here("")); err != nil {
		t.Errorf("the next program gets %v", err)
	}
}

// A name that leaves no room for the suffix of a temporary file makes every write fail, even for root.
func TestSeatThatCannotBeWrittenLastsForRunningProgramsButStartsNoOther(t *testing.T) {
	for _, setBack := range []bool{false, true} {
		m := newLaptop(t)
		program := m.start()
		m.wantRestOfPeriod(program)
		long := filepath.Join(m.dir, strings.Repeat("x", 254-len(seatSuffix))+seatSuffix)
		if err := os.Rename(program.path, long); err != nil {
			t.Fatal(err)
		}
		program.path = long
		m.elapsed = reloadEvery
		if err := m.start().reload(Here("")); offline.CodeOf(err) != offline.Unreadable {
			t.Errorf("a new program gets %v", err)
		}
		for ; m.elapsed <= time.Hour; m.elapsed += reloadEvery {
			if setBack {
				m.wrongBy = -m.elapsed
			}
			m.wantRestOfPeriod(program)
		}
	}
}

func TestRunningProgramKeepsItsSeatWithoutThePublicKeysButNotAfterARevocation(t *testing.T) {
	m := newLaptop(t)
	program, other := m.start(), m.start()
	m.wantRestOfPeriod(program)
	keys := filepath.Join(m.dir, keysFile)
	for _, fault := range []func() error{func() error { return os.Remove(keys) }, func() error { return os.Mkdir(keys, 0o700) }} {
		if err := fault(); err != nil {
			t.Fatal(err)
		}
		m.elapsed += reloadEvery
		m.wantRestOfPeriod(program)
	}
	if err := other.amend(func(f *savedSeat) { f.Revoked = true }); err != nil {
		t.Fatal(err)
	}
	if err := program.reload(Here("")); offline.CodeOf(err) != offline.Revoked {
		t.Errorf("after the revocation: %v", err)
	}
}
