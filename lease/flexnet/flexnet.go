// Package flexnet provides FlexNet's error codes and name formats. Seatkeeper uses them in logs and command output, so
// that tools written for FlexNet can parse the text.
package flexnet

import (
	"strings"
	"unicode"
)

// Error is a denial as FlexNet tools report it.
type Error struct {
	Code, Detail int
	Text         string
}

var errorsByReason = map[string]Error{
	"no_seats":            {-4, 342, "Licensed number of users already reached."},
	"no_feature":          {-5, 346, "No such feature exists."},
	"license_expired":     {-10, 32, "Feature has expired."},
	"version":             {-21, 126, "License file does not support this version."},
	"too_many_requested":  {-26, 120, "More licenses requested than issued."},
	"not_started":         {-31, 147, "Feature start date is in the future."},
	"queued":              {-35, 159, "Request is queued."},
	"excluded":            {-38, 349, "User/host on EXCLUDE list for feature."},
	"not_included":        {-39, 348, "User/host not on INCLUDE list for feature."},
	"borrow_none_left":    {-67, 355, "All licenses that may be borrowed are in use."},
	"borrow_off":          {-68, 356, "License BORROW support not enabled."},
	"too_soon":            {-64, 270, "lmremove too soon."},
	"max_reached":         {-87, 352, "Checkout exceeds MAX specified in options file."},
	"reserved_for_others": {-101, 357, "All licenses are reserved for others."},
	"borrow_too_long":     {-104, 358, "Borrow period too long."},
}

// otherCode is used for reasons that have no FlexNet equivalent.
const otherCode = -12

// ErrorOf translates a lease.Reason into a FlexNet error. If FlexNet has no equivalent, the error has a generic code,
// and its text is the name of the reason.
func ErrorOf(reason string) (e Error, known bool) {
	e, known = errorsByReason[reason]
	if known {
		return e, true
	}
	return Error{Code: otherCode, Text: strings.ReplaceAll(reason, "_", " ") + "."}, false
}

// ReasonOf translates a FlexNet error code into a lease.Reason. It returns "" if there is no equivalent.
func ReasonOf(code int) string {
	switch code {
	case -18: // the server does not support the feature
		return "no_feature"
	case -24: // the free seats are kept for queued users
		return "no_seats"
	}
	for reason, e := range errorsByReason {
		if e.Code == code {
			return reason
		}
	}
	return ""
}

// Word turns a name into a single word. It replaces spaces, control characters, quotes, commas, "@" and
// parentheses with "_". An empty name becomes "unknown".
func Word(s string) string {
	if s == "" {
		return "unknown"
	}
	return strings.Map(func(r rune) rune {
		if unicode.IsSpace(r) || unicode.IsControl(r) || strings.ContainsRune(`"(),@`, r) {
			return '_'
		}
		return r
	}, s)
}

// Host converts a host name to FlexNet's format. Every character except letters, digits, dashes and dots becomes a
// dash.
func Host(s string) string {
	return restrict(s, '-', func(r rune) bool { return r == '-' || r == '.' || alphanumeric(r) })
}

// Name converts a vendor or group name to FlexNet's format. Every character except letters and digits becomes "_".
func Name(s string) string {
	return restrict(s, '_', func(r rune) bool { return r == '_' || alphanumeric(r) })
}

func alphanumeric(r rune) bool {
	return r >= '0' && r <= '9' || r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z'
}

func restrict(s string, instead rune, ok func(rune) bool) string {
	if s == "" {
		return "unknown"
	}
	return strings.Map(func(r rune) rune {
		if ok(r) {
			return r
		}
		return instead
	}, s)
}
