package lease_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func ms(d time.Duration) lease.Date { return lease.Date(d / time.Millisecond) }

// expiring returns a world with a feature that expires after one day.
func expiring(t *testing.T) *world {
	e := feature("cad", 1)
	e.Expiry = startDate + ms(day)
	return newWorld(t, e)
}

func TestSettingTheClockBackDoesNotReviveAnExpiredLicense(t *testing.T) {
	w := expiring(t)
	w.wait(day)
	w.mustRefuse(lease.LicenseExpired, checkout(1, "cad", 1))
	for range 100 {
		w.Advance(w.Now().Add(time.Minute), startDate)
		w.mustRefuse(lease.LicenseExpired, checkout(1, "cad", 1))
	}
	w.equal("calendar", w.Calendar(), startDate+ms(day))
	w.equal("alarms", len(w.Alarms("")), 0)
}

func TestLargeForwardClockJumpIsAcceptedOnlyAfterAWaitingPeriod(t *testing.T) {
	w := expiring(t)
	jumped := startDate + ms(400*day)
	w.wait(time.Minute)
	for passed := time.Duration(0); passed < lease.CalendarHold; passed += time.Minute {
		w.Advance(w.Now().Add(time.Minute), jumped+ms(passed))
		// The ledger's date advances only by the elapsed time, and ignores the jump of the wall clock.
		w.equal("calendar", w.Calendar(), startDate+ms(passed+2*time.Minute))
		w.equal("alarms", len(w.Alarms("")), 1)
	}
	w.must(checkout(1, "cad", 1))
	w.must(lease.CheckIn{Session: session(1)})
	w.Advance(w.Now().Add(time.Minute), jumped+ms(lease.CalendarHold))
	w.equal("calendar", w.Calendar(), jumped+ms(lease.CalendarHold))
	w.equal("alarms", len(w.Alarms("")), 0)
	w.mustRefuse(lease.LicenseExpired, checkout(2, "cad", 1))
}

// All nodes were down for four days. A license that started in the meantime is valid as soon as their clocks agree on the date.
func TestDateThatAllClocksAgreeOnIsAcceptedImmediately(t *testing.T) {
	w := newWorld(t)
	begins := feature("cad", 1)
	begins.Start = startDate + ms(day)
	w.must(lease.InstallLicense{License: license("next", begins)})
	now := startDate + ms(4*day)
	w.Advance(w.Now().Add(time.Second), now)
	w.mustRefuse(lease.NotStarted, checkout(1, "cad", 1))
	w.must(lease.Tick{Agreed: now})
	w.equal("calendar", w.Calendar(), now)
	w.equal("alarms", len(w.Alarms("")), 0)
	w.must(checkout(1, "cad", 1))
	w.must(lease.Tick{Agreed: startDate}) // a Tick command with an earlier date does not set the ledger's date back
	w.must(lease.Tick{Agreed: now + ms(day)})
	w.equal("calendar when no clock jump is pending", w.Calendar(), now)
}

func TestCorrectedClockJumpHasNoLastingEffect(t *testing.T) {
	w := expiring(t)
	for range 200 {
		w.Advance(w.Now().Add(time.Minute), startDate+ms(400*day))
		w.Advance(w.Now().Add(time.Minute), startDate+ms(w.Now().Add(time.Minute).Sub(0)))
		w.equal("alarms", len(w.Alarms("")), 0)
	}
	w.must(checkout(1, "cad", 1))
	w.equal("calendar", w.Calendar(), startDate+ms(400*time.Minute))
}

func TestClockJumpWithinTheToleranceIsAcceptedImmediately(t *testing.T) {
	w := newWorld(t)
	w.Advance(w.Now(), startDate+ms(lease.CalendarSlack))
	w.equal("calendar", w.Calendar(), startDate+ms(lease.CalendarSlack))
	w.Advance(w.Now(), startDate+ms(lease.CalendarSlack)+1)
	w.equal("calendar", w.Calendar(), startDate+ms(lease.CalendarSlack))
	w.equal("alarms", len(w.Alarms("")), 1)
}

// Cluster time, which measures lease TTLs, deliberately runs slightly slower than the wall clock. That difference alone must
// never raise an alarm or delay the date that licenses are checked against.
func TestSlowDriftBetweenClusterTimeAndTheWallClockIsNotAClockJump(t *testing.T) {
	w := newWorld(t)
	wall := startDate
	for range 30 * 24 * 6 { // one month in steps of ten minutes
		const step = 10 * time.Minute
		wall += ms(step)
		w.Advance(w.Now().Add(step-step/500), wall)
		w.equal("calendar", w.Calendar(), wall)
		w.equal("alarms", len(w.Alarms("")), 0)
	}
}

// Many small forward jumps of the wall clock must not move the ledger's date ahead by more than CalendarSlack plus 1% of the
// elapsed time.
func TestRepeatedSmallClockJumpsCannotExceedTheDriftLimit(t *testing.T) {
	w := newWorld(t)
	for range 600 {
		w.Advance(w.Now().Add(time.Second), w.Calendar()+ms(lease.CalendarSlack))
	}
	if ahead := w.Calendar() - startDate - ms(10*time.Minute); ahead > ms(lease.CalendarSlack+10*time.Minute/100) {
		t.Fatalf("%v gained in ten minutes", time.Duration(ahead)*time.Millisecond)
	}
}

func TestClusterTimeNeverDecreases(t *testing.T) {
	w := newWorld(t)
	w.wait(time.Hour)
	now := w.Now()
	w.Advance(now-1, 0)
	w.Advance(-5, -5)
	w.equal("now", w.Now(), now)
}

// A pool whose license has expired shows that expiry date, and does not appear to be permanent.
func TestExpiredPoolShowsItsExpiryDate(t *testing.T) {
	ends := startDate + lease.Date(day/time.Millisecond)
	e := feature("cad", 2)
	e.Expiry = ends
	w := newWorld(t, e)
	w.must(checkout(1, "cad", 1))
	w.wait(2 * day)
	w.must(lease.Tick{})
	w.equal("expiry", w.Pools("")[0].Expiry, ends)
	later := feature("cad", 1)
	later.Expiry = ends + lease.Date(9*day/time.Millisecond)
	later.Serial = "later"
	w.must(lease.InstallLicense{License: license("L-2", later)})
	w.equal("expiry after a valid license was added", w.Pools("")[0].Expiry, later.Expiry)
}
