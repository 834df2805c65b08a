package lease

import (
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease/flexnet"
)

// This file keeps the names of earlier releases, so that programs which use them still compile.

// Deprecated: Use [Ledger].
type Book = Ledger

// Deprecated: Use [View].
type Frozen = View

// Deprecated: Use [Date].
type Calendar = Date

// Deprecated: Use [QueueEntry].
type Place = QueueEntry

// Deprecated: Use [QueueRecord].
type PlaceRecord = QueueRecord

// Deprecated: Use [ChargeRecord].
type GroupRecord = ChargeRecord

// Deprecated: Use [License].
type Licence = License

// Deprecated: Use [InstallLicense].
type InstallLicence = InstallLicense

// Deprecated: Use [RemoveLicense].
type RemoveLicence = RemoveLicense

// Deprecated: Use [UnknownTenants].
type Strangers = UnknownTenants

// Deprecated: Use [ExternalCheckoutRecord].
type ExternalHolderRecord = ExternalCheckoutRecord

// Deprecated: Use [CheckoutPart].
type HolderPart = CheckoutPart

// Deprecated: Use [MinTTL].
const MinLifespan = MinTTL

// Deprecated: Use [MaxTTL].
const MaxLifespan = MaxTTL

// Deprecated: Use [MaxQueueEntries].
const MaxPlaces = MaxQueueEntries

// Deprecated: Use [MaxQueueEntriesPerSession].
const MaxPlacesPerSession = MaxQueueEntriesPerSession

// Deprecated: Use [MaxLicenses].
const MaxLicences = MaxLicenses

// Deprecated: Use [MaxLicenseLines].
const MaxLicenceLines = MaxLicenseLines

// Deprecated: Use [NewLedger].
func NewBook() *Ledger { return NewLedger() }

// Deprecated: Use [DateOf].
func CalendarOf(t time.Time) Date { return DateOf(t) }

// Deprecated: Use [flexnet.Word].
func FlexNetWord(s string) string { return flexnet.Word(s) }

// Deprecated: Use [flexnet.Host].
func FlexNetHost(s string) string { return flexnet.Host(s) }

// Deprecated: Use [flexnet.Name].
func FlexNetName(s string) string { return flexnet.Name(s) }

// Deprecated: Use [Ledger.Licenses].
func (ld *Ledger) Licences(tenant string) []License { return ld.Licenses(tenant) }

// Deprecated: Use [Ledger.TenantNames], [Ledger.TenantStatus] and [Ledger.UnknownTenants].
func (ld *Ledger) Tenants(also []string) (list []TenantStatus, unlicensed UnknownTenants) {
	names := append(ld.TenantNames(), also...)
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		list = append(list, ld.TenantStatus(name))
	}
	return list, ld.UnknownTenants(func(name string) bool { return slices.Contains(also, name) })
}

// Deprecated: Use [Ledger.TryLicense].
func (ld *Ledger) TryLicence(x License) ([]PoolStatus, []Standing, *Refusal) { return ld.TryLicense(x) }

// Deprecated: Use [Ledger.QueueEntryByHandle].
func (ld *Ledger) PlaceNamed(tenant string, h Handle) (QueueEntry, bool) {
	return ld.QueueEntryByHandle(tenant, h)
}

// Deprecated: Use [View.Licenses].
func (v *View) Licences() []*License { return v.Licenses() }

// Deprecated: Use [View.LicensesOf].
func (v *View) LicencesOf(tenant string) ([]License, [][]Standing) { return v.LicensesOf(tenant) }

// Deprecated: Use [View.TryLicense].
func (v *View) TryLicence(x License) ([]PoolStatus, []Standing, *Refusal) { return v.TryLicense(x) }

// Deprecated: Use [View.CheckLicenseSize].
func (v *View) CheckLicenceSize(x *License) *Refusal { return v.CheckLicenseSize(x) }

// Deprecated: Use [View.QueueEntries].
func (v *View) Places(yield func(slot uint32, r *QueueRecord) bool) { v.QueueEntries(yield) }

// Deprecated: Use [View.Charges].
func (v *View) Groups(yield func(slot uint32, r *ChargeRecord) bool) { v.Charges(yield) }

// Deprecated: Use [View.QueueMarks].
func (v *View) Stirred() []uint32 { return v.QueueMarks() }

// Deprecated: Use [View.ExternalCheckouts].
func (v *View) ExternalHolders(yield func(slot uint32, r *ExternalCheckoutRecord) bool) {
	v.ExternalCheckouts(yield)
}

// Deprecated: Use [Loader.License].
func (l *Loader) Licence(x *License) { l.License(x) }

// Deprecated: Use [Loader.QueueEntry].
func (l *Loader) Place(slot uint32, r QueueRecord) { l.QueueEntry(slot, r) }

// Deprecated: Use [Loader.Charge].
func (l *Loader) Group(slot uint32, r ChargeRecord) { l.Charge(slot, r) }

// Deprecated: Use [Loader.QueueMarks].
func (l *Loader) Stirred(marks []uint32) { l.QueueMarks(marks) }

// Deprecated: Use [Loader.ExternalCheckout].
func (l *Loader) ExternalHolder(slot uint32, r ExternalCheckoutRecord) { l.ExternalCheckout(slot, r) }

// Guard is the name of a safety check that mutation tests used to disable.
//
// Deprecated: Guards have no effect. Mutation tests now replace source text at build time.
type Guard string

// Names of safety checks.
//
// Deprecated: Guards have no effect.
const (
	GuardEpoch        Guard = "epoch"
	GuardStamp        Guard = "stamp"
	GuardTerm         Guard = "term"
	GuardDedupeSaved  Guard = "dedupe-saved"
	GuardLostTime     Guard = "lost-time"
	GuardRebase       Guard = "rebase"
	GuardMonotonic    Guard = "monotonic"
	GuardVerifyRead   Guard = "verify-read"
	GuardSync         Guard = "sync"
	GuardOwnWrite     Guard = "own-write"
	GuardOwnCommit    Guard = "own-commit"
	GuardIdentity     Guard = "identity"
	GuardSendTime     Guard = "send-time"
	GuardSuspend      Guard = "suspend"
	GuardExpireTime   Guard = "expire-time"
	GuardExpireRev    Guard = "expire-rev"
	GuardExpireToken  Guard = "expire-token"
	GuardSeq          Guard = "seq"
	GuardStaleSeq     Guard = "stale-seq"
	GuardIncarnation  Guard = "incarnation"
	GuardReattach     Guard = "reattach"
	GuardCapacity     Guard = "capacity"
	GuardToken        Guard = "token"
	GuardRelease      Guard = "release"
	GuardOrder        Guard = "order"
	GuardClosed       Guard = "closed"
	GuardCalendar     Guard = "calendar-hold"
	GuardLinger       Guard = "linger"
	GuardHeld         Guard = "held"
	GuardReserve      Guard = "reserve"
	GuardReserveFirst Guard = "reserve-first"
	GuardExclude      Guard = "exclude"
	GuardMax          Guard = "max"
	GuardInclude      Guard = "include"
	GuardQuarantine   Guard = "quarantine"
	GuardDraw         Guard = "draw"
	GuardOvertake     Guard = "overtake"
	GuardServe        Guard = "serve"
	GuardOffer        Guard = "offer"
	GuardBooked       Guard = "booked"
	GuardLack         Guard = "lack"
	GuardLentKept     Guard = "lent-kept"
	GuardHeard        Guard = "heard"
	GuardSilent       Guard = "silent"
	GuardCarry        Guard = "carry"
)

// Broken always returns false.
//
// Deprecated: Safety checks cannot be disabled.
func Broken(Guard) bool { return false }
