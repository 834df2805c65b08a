package lease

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
