package lease

// A bug in a released rule is fixed under a new log version. During a rolling upgrade, all nodes must keep
// producing the old result, even a wrong one, until every node supports the new rule. A log entry then raises
// the version, so all nodes switch at the same point in the log.

// Each constant names a corrected rule. Its value is the first log version in which the correction applies.
const (
	// suitePoolsSortLast sorts a suite's pool after pools that are otherwise equal. Before log version
	// 2, the order depended on which pool was created first, which snapshots do not record.
	suitePoolsSortLast = 2
	// reserveFeatureBeforeSuite applies when a feature and a suite have the same name. A RESERVE rule for
	// that name reserves seats of the feature, and reserves suite seats only if the feature has none that
	// match. Before log version 2, the rule could hold suite seats, which were useless to users who
	// requested the feature.
	reserveFeatureBeforeSuite = 2
	// handleSequence numbers leases and queue entries from one sequence of handles. Before log version
	// 2, a lease's handle was its slot, which is reused immediately.
	handleSequence = 2
	// nextSeat lets a session whose shared seat is full replace a silent session or take another seat.
	// Before log version 2, such a session was refused.
	nextSeat = 2
	// lingeringStaysBooked lets only the booking's job reuse a booked seat that is lingering, and the seat
	// stays booked. Before log version 4, the seat returned to the booking even though it was leased
	// again, so the booking held one seat too many.
	lingeringStaysBooked = 4
	// rulesSelectLines lets a policy rule apply to the components of a package, select license lines by
	// attribute, and name a feature that contains a colon. Before log version 4, rules were matched
	// only against the PoolKey.
	rulesSelectLines = 4
	// displayDefaultsToHost lets sessions without a display share seats by host instead. Before log
	// version 4, such sessions did not share.
	displayDefaultsToHost = 4
	// unknownBookingNotRecorded stops recording a booking_unknown refusal as a denial. A process can inherit the
	// name of a booking that its job never made, and it then retries without the booking.
	unknownBookingNotRecorded = 4
	// requestedVersionIsKept stores the version that the client requested with each lease. Before log
	// version 4, only the pool's version was known.
	requestedVersionIsKept = 4
	// oneAdmissionPath makes every command use the same three functions: admit, post and end. The rules
	// that these functions replace are in the legacy_*.go files.
	oneAdmissionPath = 5
)

// LatestLogVersion is the highest log version that this package implements. A new ledger uses it.
const LatestLogVersion = 5

// corrects reports whether a corrected rule applies at the ledger's log version.
func (b *Book) corrects(rule uint32) bool { return b.LogVersion >= rule }

// legacy reports whether the rules of log versions 1 to 4 apply.
func (b *Book) legacy() bool { return !b.corrects(oneAdmissionPath) }

// SetLogVersion switches to the rules of another log version. It rebuilds all derived data, as loading a
// snapshot does, and marks all waiters to be tried again under the new rules.
func (b *Book) SetLogVersion(v uint32) error {
	if v == b.LogVersion {
		return nil
	}
	named := b.corrects(handleSequence)
	if b.LogVersion = v; !named && b.corrects(handleSequence) {
		b.assignAllHandles()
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
