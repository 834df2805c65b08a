package lease

import "slices"

// A rule that was wrong in a release is corrected by log version: nodes are upgraded one after
// another, and until all of them know the new rule they have to give the same wrong answer. The
// version rises by an entry of the log, so all go over at one place.

// Corrected rules, by the log version from which they hold.
const (
	// suiteSeatsHaveAPlace: the seats of a suite come after other pools that agree in all else.
	// Before, their place depended on which pool was there first, which no snapshot says.
	suiteSeatsHaveAPlace = 2
	// suitesAreNoFeature: a rule that reserves seats of a name means the feature, and the suite
	// only where no seats of the feature could fill it. Before, seats of the suite were kept for
	// those who asked for the feature, and did not serve them.
	suitesAreNoFeature = 2
	// handlesAreOneSeries: leases and places in the queue have their handles from one series.
	// Before, the handle of a lease was its slot, which is given out anew at once.
	handlesAreOneSeries = 2
	// nextSeat: a session whose shared seat is full replaces a silent one or begins the next seat.
	// Before, it was refused.
	nextSeat = 2
	// lingeringStaysBooked: a booked seat that lingers is taken up by its job alone, as a booked seat.
	// Before, the booking got it back although it was leased again, and kept a seat too many.
	lingeringStaysBooked = 4
	// rulesSelectLines: a rule reaches the components of a package and lines by their attributes, and
	// its feature may have a colon. Before, it reached pools by their key alone.
	rulesSelectLines = 4
	// hostStandsForDisplay: sessions without a display share by their host. Before, they did not share.
	hostStandsForDisplay = 4
	// unknownBookingIsNoDenial: programs inherit the name of a booking that their job may not have, and
	// ask again without it. Before, the first answer was recorded as a denial.
	unknownBookingIsNoDenial = 4
	// requestedVersionIsKept: a lease has the version that was asked for. Before, only its pool's.
	requestedVersionIsKept = 4
)

// LatestLogVersion is the highest for which there are rules. A new ledger has it.
const LatestLogVersion = 4

// corrects says whether a corrected rule holds.
func (b *Book) corrects(rule uint32) bool { return b.LogVersion >= rule }

// SetLogVersion switches to the rules of another log version. It rebuilds what is derived, as
// loading a snapshot does, and marks the queue for service under the new rules.
func (b *Book) SetLogVersion(v uint32) error {
	if v == b.LogVersion {
		return nil
	}
	named := b.corrects(handlesAreOneSeries)
	if b.LogVersion = v; !named && b.corrects(handlesAreOneSeries) {
		b.numberAll()
	}
	if err := b.reindex(); err != nil {
		return err
	}
	b.markAllForService()
	return nil
}

// planSharingV1 is planSharing before nextSeat, when a share key had one charge.
func (b *Book) planSharingV1(p *plan, who Principal) *Refusal {
	share := b.pools.At(p.pool).Share
	p.group = b.findGroup(shareKeyOf(p.pool, share.By, who))
	if p.group != 0 && len(b.members(p.group)) >= share.MaxSessions {
		if p.lingers = b.lingererIn(p.group); p.lingers == 0 {
			return onlyShared
		}
	}
	return nil
}

// onlyShared is the refusal of the rules before nextSeat; refuseItem gives it its message.
var onlyShared = refuse(SessionsExceeded, "as many sessions as may share it do")

// drawFullV1 reports whether a draw has as many other sessions as may share it, by the rule before
// nextSeat. Lingering leases do not count.
func (b *Book) drawFullV1(slot, session uint32) bool {
	d := b.draws.At(slot)
	rule := b.pools.At(d.Pool).Share
	if rule.By == 0 {
		return false
	}
	var sessions []uint32
	for _, g := range d.Charges {
		for _, m := range b.members(g) {
			switch at := b.leases.At(m).Session; {
			case b.lingers(m):
			case at == session:
				return false
			case !slices.Contains(sessions, at):
				sessions = append(sessions, at)
			}
		}
	}
	return len(sessions) >= rule.MaxSessions
}

// checkNamesV3 refuses a colon in the name of a feature, as was the rule before rulesSelectLines.
func (b *Book) checkNamesV3(p *Policy) *Refusal {
	for i := range p.Rules {
		if s := splitAtFirstColon(p.Rules[i].Feature); s.keyed && s.value == "" && !b.corrects(rulesSelectLines) {
			return refuse(Invalid, "feature %q is neither a name nor NAME:KEY=VALUE", p.Rules[i].Feature)
		}
	}
	return nil
}
