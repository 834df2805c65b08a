package client

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// A deadlineMirror keeps the last deadline that WatchDeadline reported.
type deadlineMirror struct {
	l     *Lease
	until atomic.Int64
}

func mirrorDeadline(l *Lease) *deadlineMirror {
	m := &deadlineMirror{l: l}
	l.WatchDeadline(func(until Instant, _ lease.Reason) { m.until.Store(int64(until)) })
	return m
}

func (m *deadlineMirror) remaining() time.Duration {
	return max(0, Instant(m.until.Load()).Sub(m.l.s.c.now()))
}

// want checks that the last deadline from WatchDeadline matches the lease's own deadline. It reads the reported deadline first,
// because querying the lease could trigger a new report.
func (m *deadlineMirror) want(t *testing.T, valid bool) {
	t.Helper()
	synctest.Wait()
	if got, want := m.remaining(), m.l.Remaining(); got != want || (got > 0) != valid {
		t.Fatalf("the mirror has %v left and the lease %v, want them equal and valid=%t", got, want, valid)
	}
}

func TestWatchDeadlineReportsWhenALeaseIsRenewedLostAndCheckedOutAgain(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		l := mustCheckout(t, s, "cad")
		m := mirrorDeadline(l)
		for range 30 {
			m.want(t, true)
			time.Sleep(17 * time.Second)
		}
		f.set(func() { clear(f.sessions) })
		_ = s.Renew(t.Context())
		m.want(t, false)
		if err := l.Retake(t.Context()); err != nil {
			t.Fatal(err)
		}
		m.want(t, true)
		time.Sleep(time.Hour)
		m.want(t, true)
	})
}

func TestWatchDeadlineIsUnaffectedWhenASecondHandleToTheLeaseIsClosed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		first, second := mirrorDeadline(mustCheckout(t, s, "cad")), mirrorDeadline(mustCheckout(t, s, "cad"))
		_ = first.l.Close()
		time.Sleep(time.Hour)
		first.want(t, false)
		second.want(t, true)
	})
}

func TestWatchDeadlineReportsExpiryBeforeTheCheckInIsSent(t *testing.T) {
	for name, release := range map[string]func(*Lease) error{
		"check-in":      (*Lease).Close,
		"session close": func(l *Lease) error { return l.Session().Close(context.Background()) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newFake(t, "a:1")
				_, s := f.open(t, f.config("a:1"), SessionConfig{})
				m := mirrorDeadline(mustCheckout(t, s, "cad"))
				f.set(func() {
					f.before = func(method string, _ any) error {
						if left := m.remaining(); method == "checkin" && left > 0 {
							t.Errorf("the check-in arrived while the mirror had %v left", left)
						}
						return nil
					}
				})
				if err := release(m.l); err != nil || f.count("checkin") != 1 {
					t.Fatalf("%d check-ins, error %v", f.count("checkin"), err)
				}
			})
		})
	}
}

func TestWatchDeadlineReportsWhenABorrowedSeatIsRenewedAndReturned(t *testing.T) {
	bubble(t, func(t *testing.T) {
		lender, c := newLender(t)
		start, dir := time.Now(), t.TempDir()
		c.now = func() Instant { return Instant(time.Since(start)) }
		mustBorrow(t, c, dir).Release()
		s, err := c.OpenSession(t.Context(), SessionConfig{BorrowFolder: dir})
		if err != nil {
			t.Fatal(err)
		}
		m := mirrorDeadline(mustCheckout(t, s, "cad"))
		m.want(t, true)
		if err := c.RenewBorrowed(t.Context(), m.l.Borrowed(), 2*time.Hour); err != nil {
			t.Fatal(err)
		}
		m.want(t, true)
		time.Sleep(5 * time.Hour) // the session renews the borrowed seat during this time
		m.want(t, true)
		m.l.WatchDeadline(func(until Instant, _ lease.Reason) {
			lender.set(func() {
				if before := m.until.Swap(int64(until)); before != 0 && len(lender.returned) > 0 {
					t.Error("the seat was returned while the mirror had time left")
				}
			})
		})
		if err := c.ReturnBorrowed(t.Context(), m.l.Borrowed()); err != nil {
			t.Fatal(err)
		}
		m.want(t, false)
	})
}
