package lease

// A bug in a released rule is fixed under a new log version. During a rolling upgrade, all nodes must keep
// producing the old result, even a wrong one, until every node supports the new rule. A log entry then raises
// the version, so all nodes switch at the same point in the log.

// Each constant names a corrected rule. The value of a constant is the first log version that has the correction.
const (
	// suitePoolsSortLast puts a suite's pool after a feature's pool if the two have the same name and terms. Before log
	// version 2, the order depended on which pool was created first, which snapshots do not record.
	suitePoolsSortLast = 2
	// reserveFeatureBeforeSuite applies when a feature and a suite have the same name. A RESERVE rule for the shared
	// name reserves seats of the feature. The rule reserves suite seats only if it matches no seats of the feature.
	// Before log version 2, the rule could hold suite seats, which were useless to users who requested the feature.
	reserveFeatureBeforeSuite = 2
	// handleSequence numbers leases and queue entries from one sequence of handles. Before log version 2, a lease's
	// handle was its table row number, which the next lease could reuse immediately.
	handleSequence = 2
	// nextSeat is the rule for a shared seat that already has the maximum number of sessions. A new session replaces
	// a session that has stopped sending heartbeats, or takes another seat. Before log version 2, the new session was
	// refused.
	nextSeat = 2
	// lingeringStaysBooked keeps a booked seat in its booking while the seat lingers, so only the booking's job can
	// reuse it. Before log version 4, a reused seat was both leased and returned to the booking, so the booking held
	// one seat too many.
	lingeringStaysBooked = 4
	// rulesSelectLines lets a policy rule apply to the components of a package, select license lines by attribute, and
	// name a feature that contains a colon. Before log version 4, a rule could match only the properties in a pool's
	// key (PoolKey).
	rulesSelectLines = 4
	// displayDefaultsToHost lets sessions without a display share seats by host instead. Before log version 4, sessions
	// without a display could not share seats.
	displayDefaultsToHost = 4
	// unknownBookingNotRecorded stops recording a booking_unknown refusal as a denial. A process can inherit the name
	// of a booking that was never made. The process then retries without the booking, so it is not really denied a
	// seat.
	unknownBookingNotRecorded = 4
	// requestedVersionIsKept stores the version that the client requested with each lease. Before log
	// version 4, only the pool's version was known.
	requestedVersionIsKept = 4
	// oneAdmissionPath makes all commands use the same code to allow requests (admit), count seats (post) and end
	// leases (end). The older rules are in the legacy_*.go files.
	oneAdmissionPath = 5
	// hostGroupsHaveOwnNames lets a group and a host group have the same name, as in FlexNet. Before log version 5, such
	// a policy was refused.
	hostGroupsHaveOwnNames = 5
	// requestedWaitIsKept stores how long the client was willing to wait with each lease, for capacity planning.
	requestedWaitIsKept = 5
)

// LatestLogVersion is the highest log version that this package implements. A new ledger uses it.
const LatestLogVersion = 5

// corrects reports whether a corrected rule applies at the ledger's log version.
func (ld *Ledger) corrects(rule uint32) bool { return ld.LogVersion >= rule }

// legacy reports whether the rules of log versions 1 to 4 apply.
func (ld *Ledger) legacy() bool { return !ld.corrects(oneAdmissionPath) }

// SetLogVersion switches to the rules of another log version. SetLogVersion rebuilds all derived data, as loading a
// snapshot does. All waiting requests are then retried under the new rules.
func (ld *Ledger) SetLogVersion(v uint32) error {
	if v == ld.LogVersion {
		return nil
	}
	named, migrated := ld.corrects(handleSequence), ld.corrects(ExternalPoolsVersion)
	if ld.LogVersion = v; !named && ld.corrects(handleSequence) {
		ld.assignAllHandles()
	}
	if err := ld.reindex(); err != nil {
		return err
	}
	if ld.legacy() {
		ld.markAllForService()
		return nil
	}
	if !migrated {
		ld.migrateMirrors()
	}
	ld.rebook() // older rules may have left bookings in pools without a license
	ld.rebuildWaitlists()
	ld.settleReservations()
	return nil
}
