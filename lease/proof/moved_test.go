package proof

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestRunningProgramAcceptsItsSeatAfterItHasMoved(t *testing.T) {
	const (
		ends     = "; end-at-expiry: yes; expiry: never"
		separate = "feature: cad; count: 1" + ends
		suite    = "suite: studio; component: cad; count: 1" + ends
		price    = "feature: cad; count: uncounted; tokens: 5 of units" + ends
		units    = "feature: units; count: 5" + ends
		later    = "; version: 2"
	)
	for name, c := range map[string]struct{ before, after []string }{
		"a later version":                   {[]string{separate}, []string{separate + later}},
		"a later suite":                     {[]string{suite}, []string{suite + later}},
		"later license tokens":              {[]string{price, units}, []string{price + later, units + later}},
		"separate seats for a suite":        {[]string{separate}, []string{suite}},
		"a suite for separate seats":        {[]string{suite}, []string{separate}},
		"a suite for license tokens":        {[]string{suite}, []string{price, units}},
		"a suite for one with another name": {[]string{suite}, []string{"suite: atelier; component: cad; count: 1" + ends}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.install(vendor, "order", c.before...)
			held := s.take("ann")
			seat := s.want("the first program", held, genuine)
			s.install(vendor, "order", c.after...)
			held = s.apply(lease.Renew{Session: lease.SessionRef{ID: held[0].Session}}).Leases
			if len(held) != 1 {
				t.Fatal("the server ended the lease")
			}
			moved, err := s.verifier.Recheck(s.statement(held), seat, launch)
			if err != nil {
				t.Error("the running program rejects its seat: ", err)
			}
			if moved.Version != held[0].Version {
				t.Errorf("the seat has version %s, want %s", moved.Version, held[0].Version)
			}
			s.want("a second window on the only seat", s.take("ann"), genuine)
		})
	}
}

func TestLaterStatementAddsNoSeatsToALease(t *testing.T) {
	s := newSite(t)
	s.install(vendor, "order", "feature: cad; count: 3; expiry: never")
	held := s.take("ann")
	seat := s.want("the program", held, genuine)
	statement := s.statement(held)
	statement.Leases[0].Seats = []int{1, 2, 3}
	if later, err := s.verifier.Recheck(statement, seat, launch); err != nil || len(later.Seats) != 1 {
		t.Errorf("the lease has the seats %v: %v", later.Seats, err)
	}
}
