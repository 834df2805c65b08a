package lease_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// entryCommands is the most commands that a log entry has, which is fsm.MaxBatch.
const entryCommands = 512

// fullEntry returns a benchmark round that measures one log entry, which is filled with the given commands.
func (m *lockTimer) fullEntry(command func(n int) lease.Command) func(round int) {
	return func(round int) {
		var entry []lease.Command
		for i := range entryCommands {
			entry = append(entry, command(round*entryCommands+i))
		}
		m.locked(func() {
			m.index++
			for _, c := range entry {
				m.ledger.Apply(m.index, c)
			}
		})
	}
}

// fullEntryCases returns the cases of BenchmarkLimits in which many programs send a costly command at the same time.
func fullEntryCases() (cases []limitCase) {
	all := maps.Clone(crowds)
	all["two features"] = twoFeatureCrowd
	for _, name := range slices.Sorted(maps.Keys(all)) {
		cases = append(cases, limitCase{"entry-of-departures-" + strings.ReplaceAll(name, " ", "-"), func(m *lockTimer) func(int) {
			var leave []lease.Command
			for i := range 6 { // a cap lets only half of a waitlist fill
				leave = append(leave, all[name].gather(m.B, m.ledger, fmt.Sprint("farm", i), i*10_000, lease.MaxQueue/2-1)...)
			}
			return m.fullEntry(func(n int) lease.Command { return leave[n%len(leave)] })
		}})
	}
	return append(cases,
		limitCase{"entry-of-new-waiters", func(m *lockTimer) func(int) {
			twoFeatureCrowd.gather(m.B, m.ledger, "default", 0, lease.MaxQueue-entryCommands)
			return m.fullEntry(func(n int) lease.Command {
				return waiting(request("default", 10_000+n%entryCommands, "farm", twoFeatureCrowd.items...))
			})
		}},
		limitCase{"entry-of-check-ins-beside-capped-bookings", func(m *lockTimer) func(int) {
			m.cappedBookings()
			return m.fullEntry(func(n int) lease.Command {
				if n%2 == 0 {
					return request("default", n/2, "ann", seatOf("cad"))
				}
				return lease.CheckIn{Session: nthSession(n / 2), Close: true}
			})
		}},
		limitCase{"entry-of-canceled-bookings", func(m *lockTimer) func(int) {
			m.cappedBookings()
			return m.fullEntry(func(n int) lease.Command { return lease.CancelBooking{Tenant: "default", ID: fmt.Sprint("job", n)} })
		}},
		limitCase{"entry-of-check-ins-beside-reservations", func(m *lockTimer) func(int) {
			m.overlappingReservations()
			return m.fullEntry(func(n int) lease.Command { return lease.CheckIn{Session: nthSession(n), Close: true} })
		}},
	)
}
