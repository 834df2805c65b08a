package lease

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/seatkeeper/seatkeeper/lease/flexnet"
)

// Reason is the machine-readable code of a refusal. Programs should compare reasons, never messages.
type Reason string

// These are the possible reasons for a refused command.
const (
	NoSeats          Reason = "no_seats"           // too few seats are free
	NoFeature        Reason = "no_feature"         // none of the tenant's licenses includes the feature
	BadVersion       Reason = "version"            // the feature is licensed only for older versions
	LicenseExpired   Reason = "license_expired"    // all matching entitlements have expired
	NotStarted       Reason = "not_started"        // no matching entitlement is valid yet
	TooManyRequested Reason = "too_many_requested" // the request is for more seats than are licensed
	SessionsExceeded Reason = "sessions_exceeded"  // the user already has as many sessions as the license allows
	Fenced           Reason = "fenced"             // the session was taken over, or no longer holds the lease
	StaleRequest     Reason = "stale_request"      // the sequence number is lower than the session's last one
	SessionUnknown   Reason = "session_unknown"    // the session was never opened, was closed or has expired
	Forbidden        Reason = "forbidden"          // the session's secret is wrong
	Invalid          Reason = "invalid"            // the request is malformed
	Overloaded       Reason = "overloaded"         // a limit has been reached temporarily

	Excluded          Reason = "excluded"            // an EXCLUDE rule matches the client
	NotIncluded       Reason = "not_included"        // the client matches none of the INCLUDE rules
	MaxReached        Reason = "max_reached"         // the limit of a MAX rule has been reached
	ReservedForOthers Reason = "reserved_for_others" // the free seats are reserved for others, or the caller's reserved seats are in use
	TooSoon           Reason = "too_soon"            // the policy does not allow the lease to be killed yet
	BorrowOff         Reason = "borrow_off"          // the license or the policy forbids borrowing
	BorrowNoneLeft    Reason = "borrow_none_left"    // the limit on borrowed seats has been reached
	BorrowTooLong     Reason = "borrow_too_long"     // the borrow period is longer than the license or the policy allows
)

// StaleReport is the reason in the record of a denial by a mirrored pool that has no current report, because more seats
// would not have prevented that denial. The client gets NoSeats.
const StaleReport Reason = "stale_report"

// A client reports these reasons when a license proof fails verification. The cluster returns NotGenuine if it can tell
// from the request that the client would.
const (
	NotGenuine Reason = "not_genuine" // the vendor did not license this seat for this cluster
	Forked     Reason = "forked"      // the cluster's state was rolled back, or a copy of the cluster is running
)

// These details tell apart the unrelated causes of one reason. docs/reference/errors.md describes them.
const (
	DetailStaleMirror  = "stale_mirror"  // NoSeats: the feature's mirror has no current report
	DetailWaitCanceled = "wait_canceled" // NoSeats: an operator removed the request from the queue
	DetailRestoreFence = "restore_fence" // Overloaded: seats are fenced after a restore or recovery
	DetailDiskFull     = "disk_full"     // Overloaded: the disks of the nodes are nearly full
	DetailBorrowed     = "borrowed"      // Fenced: a check-in named a borrowed lease
)

// Refusal is the error that the ledger returns. A Refusal means that the command was definitely not carried out.
type Refusal struct {
	Reason  Reason
	Message string
	// Final is true if retrying cannot help, for example because the feature is not licensed. Final is false if the
	// request may succeed later, for example when a seat becomes free.
	Final bool
	// RetryAfter is how long to wait before retrying, or 0 if there is no recommendation.
	RetryAfter time.Duration
	// Rule is the policy rule that caused the refusal, or nil. It must not be modified.
	Rule *Rule
	// Detail is the machine-readable cause, such as DetailStaleMirror. It is empty if the reason has its usual cause.
	Detail string
	// unlicensed is the requested feature, if the cause is that no license covers it.
	unlicensed string
}

func (r *Refusal) Error() string { return string(r.Reason) + ": " + r.Message }

func refuse(r Reason, format string, args ...any) *Refusal {
	final := r != NoSeats && r != SessionsExceeded && r != Overloaded && r != NotStarted &&
		r != InQueue && r != MaxReached && r != ReservedForOthers && r != TooSoon && r != BorrowNoneLeft
	return &Refusal{Reason: r, Message: fmt.Sprintf(format, args...), Final: final}
}

// refuseUnlicensed refuses a request for a feature that no accepted license covers.
func refuseUnlicensed(reason Reason, feature, format string, args ...any) *Refusal {
	r := refuse(reason, format, args...)
	r.unlicensed = feature
	return r
}

// causedBy records the policy rule that caused a new refusal, and returns the refusal.
func (ld *Ledger) causedBy(rule *Rule, r *Refusal) *Refusal {
	if r != nil && ld.applies(refusalsNameRules) {
		r.Rule = rule
	}
	return r
}

// FlexNet returns the FlexNet error code, detail code and text for a reason. If FlexNet has no equivalent, the
// text is the reason itself.
func (r Reason) FlexNet() (code, detail int, text string) {
	e, _ := flexnet.ErrorOf(string(r))
	return e.Code, e.Detail, e.Text
}

// FlexNetNumber returns the FlexNet error code for a reason, or 0 if there is none.
func (r Reason) FlexNetNumber() int {
	if e, known := flexnet.ErrorOf(string(r)); known {
		return e.Code
	}
	return 0
}

// checkName refuses a name that is too long, is not valid UTF-8 or contains control characters. An empty name is
// refused too, unless the empty argument is true.
func checkName(what, s string, empty bool) *Refusal {
	switch {
	case s == "" && !empty:
		return refuse(Invalid, "%s is missing", what)
	case len(s) > MaxNameLen:
		return refuse(Invalid, "%s is longer than %d bytes", what, MaxNameLen)
	case !printable(s):
		return refuse(Invalid, "%s contains control characters or invalid UTF-8", what)
	}
	return nil
}

func printable(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
		}
	}
	return true
}

func between[T cmp.Ordered](x, least, most T) bool { return least <= x && x <= most }

func nameOf(who Principal) string {
	switch {
	case who.User == "" && who.Host == "":
		return "an anonymous client"
	case who.Host == "":
		return who.User
	}
	return who.User + "@" + who.Host
}

// editionText names a feature with its variant, if it has one.
func editionText(feature, variant string) string {
	if variant == "" {
		return feature
	}
	return fmt.Sprintf("%s (edition %q)", feature, variant)
}

func seatsText(n int) string { return Plural(n, "seat") }

// Plural formats a count with a noun whose plural ends in "s".
func Plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func isOrAre(n int) string {
	if n == 1 {
		return "is"
	}
	return "are"
}

// namesText lists the first few distinct names in sorted order, for use in a message.
func namesText(names []string) string {
	const shown = 3
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	text := strings.Join(names[:min(shown, len(names))], ", ")
	if len(names) > shown {
		text += fmt.Sprintf(" and %d more", len(names)-shown)
	}
	return text
}

// nameList sorts names, and lists the first few for a message.
func nameList(names []string) string {
	const shown = 5
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}
