package lease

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
	// oneAdmissionPath: every command uses admit, post and end. The rules that these replace are in the
	// legacy files.
	oneAdmissionPath = 5
)

// LatestLogVersion is the highest for which there are rules. A new ledger has it.
const LatestLogVersion = 5

// corrects says whether a corrected rule holds.
func (b *Book) corrects(rule uint32) bool { return b.LogVersion >= rule }

// legacy reports whether the rules of log versions 1 to 4 apply.
func (b *Book) legacy() bool { return !b.corrects(oneAdmissionPath) }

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
	if b.legacy() {
		b.markAllForService()
		return nil
	}
	b.rebook() // older rules may have left bookings in pools without a license
	b.rebuildWaitlists()
	b.settleReservations()
	return nil
}
