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
	// nextSeat: sessions of one share key that find no room on a seat begin the next one, and one
	// that is not heard makes way before that. Before, they were refused.
	nextSeat = 2
)

// LatestLogVersion is the highest for which there are rules. A new ledger has it.
const LatestLogVersion = 3

// corrects says whether a corrected rule holds.
func (b *Book) corrects(rule uint32) bool { return b.LogVersion >= rule }

// SetLogVersion has the rules of another log version hold from here on. What is derived is made
// anew by them, as it is when a snapshot is loaded, and who waits may be served by them.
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
	b.stirAll()
	return nil
}
