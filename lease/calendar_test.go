package lease_test

import (
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

const threeYears = 3 * 365 * day

// expiringWorld returns a test ledger with one active lease, and a license that expires after 100 days.
func expiringWorld(t *testing.T) *world {
	cad := feature("cad", 5)
	cad.Expiry = startDate + ms(100*day)
	w := newWorld(t, cad)
	w.must(checkout(1, "cad", 1))
	return w
}

// restartOn simulates a cluster restart after which the clocks of all nodes agree on the given date.
func (w *world) restartOn(date lease.Date) {
	w.Advance(w.Now(), date)
	w.must(lease.Tick{Agreed: date})
}

func TestDateIgnoresAWallClockJumpThatMonotonicClocksContradict(t *testing.T) {
	w := expiringWorld(t)
	wrong := startDate + ms(threeYears)
	w.Advance(w.Now(), wrong)
	w.must(lease.DisputeDate{Date: wrong})
	w.Advance(w.Now().Add(day), wrong+ms(day))
	w.must(lease.Tick{Agreed: wrong + ms(day)})
	w.equal("date", w.Calendar(), startDate+ms(day))
	w.equal("alarm", w.hasAlarm(lease.AlarmCalendar), true)
	w.must(checkout(2, "cad", 1))

	w.restartOn(startDate + ms(30*day))
	w.equal("date after a month without power", w.Calendar(), startDate+ms(30*day))
	w.equal("alarm", w.hasAlarm(lease.AlarmCalendar), false)
}

func TestConfirmDateCommandUndoesAClockJumpThatAllNodesAgreedOn(t *testing.T) {
	w := expiringWorld(t)
	w.restartOn(startDate + ms(threeYears) - ms(time.Minute))
	refusal := w.do(checkout(2, "cad", 1)).Refusal
	if refusal.Reason != lease.LicenseExpired || !strings.Contains(refusal.Message, "2029-02-28") {
		t.Errorf("the refusal does not state the date: %v", refusal)
	}
	w.equal("the date for deleting records", w.SettledDate(), startDate)

	w.Advance(w.Now().Add(time.Minute), startDate+ms(time.Minute))
	w.must(lease.ConfirmDate{Date: startDate + ms(time.Minute)})
	w.equal("date", w.Calendar(), startDate+ms(time.Minute))
	w.must(checkout(3, "cad", 1))
}

func TestUndoingAClockJumpDoesNotReviveAnExpiredLicense(t *testing.T) {
	w := expiringWorld(t)
	w.restartOn(startDate + ms(2*day))
	w.wait(101 * day)
	w.must(lease.ConfirmDate{Date: startDate})
	w.equal("date", w.Calendar(), startDate+ms(101*day))
	w.mustRefuse(lease.LicenseExpired, checkout(2, "cad", 1))
	w.mustRefuse(lease.Invalid, lease.ConfirmDate{Date: startDate})
}

func TestConfirmDateCannotSetTheDateBackUnlessTheClockJumped(t *testing.T) {
	w := expiringWorld(t)
	w.wait(101 * day)
	w.mustRefuse(lease.Invalid, lease.ConfirmDate{Date: startDate})
}

func TestNewClusterCanSetItsDateBackUntilItGrantsASeat(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(lease.ConfirmDate{Date: startDate - ms(30*day)})
	w.equal("date", w.Calendar(), startDate-ms(30*day))
	w.must(checkout(1, "cad", 1))
	w.mustRefuse(lease.Invalid, lease.ConfirmDate{Date: startDate - ms(60*day)})
}

func TestConfirmDateUndoesOnlyClockJumpsAfterTheGivenDate(t *testing.T) {
	w := expiringWorld(t)
	afterOutage := startDate + ms(10*day)
	w.restartOn(afterOutage)
	since := w.must(checkout(2, "cad", 1)).Leases[0].Since
	w.restartOn(startDate + ms(threeYears))
	w.restartOn(startDate + ms(2*threeYears))
	w.must(lease.ConfirmDate{Date: afterOutage})
	w.equal("date", w.Calendar(), afterOutage)
	w.equal("latest date that was not undone", w.Rewind.Kept, since)
}

func TestConfirmDateCorrectsAWrongDateFromABackup(t *testing.T) {
	for name, known := range map[string]bool{"the same cluster": true, "a new cluster": false} {
		t.Run(name, func(t *testing.T) {
			w := expiringWorld(t)
			w.restartOn(startDate + ms(threeYears))
			backup, err := reloaded(w.Ledger)
			if err != nil {
				t.Fatal(err)
			}
			if !known {
				w = newWorld(t)
			}
			w.must(lease.ConfirmDate{Date: startDate})
			backup.Resume(w.Ledger, known)
			w.Ledger = backup
			if !known {
				w.must(lease.ConfirmDate{Date: startDate})
			}
			w.equal("date", w.Calendar(), startDate)
			w.equal("seats", w.pool("cad").Total, 5)
		})
	}
}
