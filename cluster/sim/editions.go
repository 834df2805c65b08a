package sim

import (
	"fmt"

	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// If Config.Ruled is set, the feature "cam" is sold in two editions. Each license change renews both, with more or fewer
// seats, and often at another version. Its leases can therefore be in four pools.

var editions = []string{"basic", "pro"}

// editionEntitlements returns the entitlements of "cam". The count is between 1 and 4, and one edition shrinks as the
// other grows.
func editionEntitlements(count int) (list []lease.Entitlement) {
	for i, seats := range []int{count, 5 - count} {
		e := lease.Entitlement{Feature: "cam", Version: fmt.Sprint(1 + count%2), Count: seats, Serial: editions[i], Profile: usual}
		e.Variant = editions[i]
		list = append(list, e)
	}
	return list
}

func editionItem(name string) lease.Item {
	return lease.Item{Feature: "cam", Count: 1, Accept: lease.Accept{Variant: name}}
}

// poolName identifies a pool. Seat numbers are unique only within a pool.
type poolName struct{ feature, version, variant string }

func poolOf(x lease.Lease) poolName {
	p := poolName{feature: x.Feature, version: x.Version}
	if x.Origin != nil {
		p.variant = x.Origin.Variant
	}
	return p
}

// editionUse is the licensed seats of an edition, and the seats that are in use in all of its versions.
type editionUse struct{ licensed, used int }

// checkEditions checks invariant L1 for each edition: no command raises its seats in use above its license.
func (m *monitor) checkEditions(s *step) {
	now := map[string]editionUse{}
	for _, name := range editions {
		now[name] = editionUse{licensed: m.editionSeats(s, name)}
	}
	for _, x := range m.live {
		if name := poolOf(x).variant; name != "" {
			now[name] = editionUse{now[name].licensed, now[name].used + x.Count}
		}
	}
	for name, x := range now {
		before := m.editions[name]
		if x.used > max(x.licensed, before.used) {
			m.w.fail("L1", "edition %s: %d of %d seats in use", name, x.used, x.licensed)
		}
		if x.used > x.licensed && x.licensed < before.licensed {
			m.w.report.Downgrades++
		}
	}
	m.editions = now
}

// editionSeats returns the licensed seats of an edition after a command.
func (m *monitor) editionSeats(s *step, name string) (seats int) {
	install, installs := s.command.GetKind().(*logv1.Command_InstallLicence)
	switch {
	case m.promised.now.restored:
		for _, p := range s.view.pools {
			if p.Variant == name {
				seats += p.Total
			}
		}
	case installs && s.reply.Refusal == nil:
		for _, e := range install.InstallLicence.Licence.Entitlements {
			if e.Serial == name {
				seats += int(e.Count)
			}
		}
	default:
		seats = m.editions[name].licensed
	}
	return seats
}
