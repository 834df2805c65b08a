package license

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// This file parses the optional terms of a feature block.

const (
	uncountedWord = "uncounted"
	onWord        = "on"
	offWord       = "off"
	yesWord       = "yes"
	noWord        = "no"
	ofWord        = "of"
	daysWord      = "days"
)

// parseSeats reads a count, or "uncounted".
func parseSeats(e *lease.Entitlement, s string) (err error) {
	if s == uncountedWord {
		e.Uncounted = true
		return nil
	}
	if e.Count, err = parseCount(s); err != nil {
		err = fmt.Errorf("%w, or %q", err, uncountedWord)
	}
	return err
}

func formatSeats(e *lease.Entitlement) string {
	if e.Uncounted {
		return uncountedWord
	}
	return strconv.Itoa(e.Count)
}

// parseNumber parses a whole number from 0 to limit, written without leading zeros.
func parseNumber(s, what string, limit int) (int, error) {
	n, err := strconv.Atoi(s)
	if err != nil || n < 0 || n > limit || strconv.Itoa(n) != s {
		return 0, fmt.Errorf("%.40q is not %s: use 0 to %d", s, what, limit)
	}
	return n, nil
}

func parseGrace(s string) (int, error) {
	n, ok := strings.CutSuffix(s, " "+daysWord)
	if !ok {
		return 0, fmt.Errorf("%.40q is not a number of days: write \"14 days\"", s)
	}
	return parseNumber(n, "a number of days", lease.MaxGraceDays)
}

// parseTokens parses a price in license tokens, such as "5 of units".
func parseTokens(s string) (lease.Draw, error) {
	words := strings.Split(s, " ")
	if len(words) != 3 || words[1] != ofWord {
		return lease.Draw{}, fmt.Errorf("%.40q is not a valid price in license tokens: write \"5 of units\", where units is a feature of the same vendor", s)
	}
	cost, err := parseNumber(words[0], "a number of tokens", lease.MaxCost)
	if err != nil {
		return lease.Draw{}, err
	}
	if cost == 0 {
		return lease.Draw{}, errors.New("the price must be at least 1: omit the line if the feature costs no license tokens")
	}
	return lease.Draw{Of: words[2], Cost: cost, Per: 1}, checkFeature(words[2])
}

// parseBorrow parses "off" or a number of hours, such as "96h".
func parseBorrow(s string) (int, error) {
	if s == offWord {
		return 0, nil
	}
	n, ok := strings.CutSuffix(s, "h")
	if !ok {
		return 0, fmt.Errorf("%.40q is not a valid borrow period: use a number of hours such as \"96h\", or %q", s, offWord)
	}
	return parseNumber(n, "a number of hours", lease.MaxBorrowHours)
}

func parseFloor(s string) (time.Duration, error) { return parseSpan(s, lease.MaxFloor) }

func parseMaxLeaseTime(s string) (time.Duration, error) {
	d, err := parseSpan(s, lease.MaxTTL+lease.MaxGrace)
	if err == nil && d == 0 {
		err = errors.New("the time must be greater than 0; omit the line to set no limit")
	}
	return d, err
}

func parseIsOff(s string) (bool, error) {
	if s != onWord && s != offWord {
		return false, fmt.Errorf("%.40q is not a valid value: use %q or %q", s, onWord, offWord)
	}
	return s == offWord, nil
}

func parseYes(s string) (bool, error) {
	switch strings.ToLower(s) {
	case yesWord, onWord, "true":
		return true, nil
	case noWord, offWord, "false":
		return false, nil
	}
	return false, fmt.Errorf("%.40q is not a valid value: use %q or %q", s, yesWord, noWord)
}

// parseVariant accepts any short text as a variant name. The name has a meaning only to the vendor.
func parseVariant(s string) (string, error) {
	if len(s) > lease.MaxNameLen {
		return "", fmt.Errorf("a variant must have 1 to %d bytes", lease.MaxNameLen)
	}
	return s, nil
}

func addAttribute(e *lease.Entitlement, s string) error {
	key, value, _ := strings.Cut(s, "=")
	if checkName(key) != nil || value == "" {
		return fmt.Errorf("%.40q is not an attribute: write KEY=value", s)
	}
	e.Attributes = append(e.Attributes, strings.ToUpper(key)+"="+value)
	return nil
}

// ParseZone parses a UTC offset such as "+05:30". Zone names such as Europe/Berlin are not accepted, because
// their meaning depends on each machine's time zone database.
func ParseZone(s string) (minutes int, err error) {
	t, err := time.Parse("-07:00", s)
	if err != nil || len(s) != len("+00:00") {
		return 0, fmt.Errorf("%.40q is not an offset from UTC: write +01:00", s)
	}
	_, seconds := t.Zone()
	minutes = seconds / 60
	if minutes < -lease.MaxZone || minutes > lease.MaxZone || formatZone(minutes) != s {
		return 0, fmt.Errorf("%.40q is not a valid UTC offset: use -14:00 to +14:00", s)
	}
	return minutes, nil
}

// FormatZone formats a UTC offset for a license file, such as "+05:30". It returns "" for UTC.
func FormatZone(minutes int) string {
	if minutes == 0 {
		return ""
	}
	return formatZone(minutes)
}

func formatZone(minutes int) string {
	sign := '+'
	if minutes < 0 {
		sign = '-'
		minutes = -minutes
	}
	return fmt.Sprintf("%c%02d:%02d", sign, minutes/60, minutes%60)
}

// zoned converts midnight UTC to midnight on the same date in another time zone. The zone is given as its offset from
// UTC in minutes.
func zoned(c lease.Date, minutes int) lease.Date {
	if c == 0 {
		return 0
	}
	return c - lease.Date(minutes)*60_000
}

// parseNames reads names separated by single spaces.
func parseNames(s string) ([]string, error) {
	names := strings.Split(s, " ")
	if len(names) > lease.MaxSupersedes {
		return nil, fmt.Errorf("%d features are listed, but the limit is %d", len(names), lease.MaxSupersedes)
	}
	for _, n := range names {
		if err := checkFeature(n); err != nil {
			return nil, err
		}
	}
	return names, nil
}

// addComponent parses one component of a package, such as "cad", "cad:2026.0" or "cad:2026.0:2".
func addComponent(e *lease.Entitlement, s string) error {
	parts := strings.Split(s, ":")
	c := lease.Component{Feature: parts[0], Count: 1}
	if err := checkFeature(c.Feature); err != nil {
		return err
	}
	if len(parts) > 3 {
		return fmt.Errorf("%.40q is not a component: write NAME, NAME:VERSION or NAME:VERSION:COUNT", s)
	}
	if len(parts) > 1 && parts[1] != "" {
		c.Version = parts[1]
		if checkVersion(c.Version) != nil {
			return checkVersion(c.Version)
		}
	}
	if len(parts) == 3 {
		n, err := parseCount(parts[2])
		if err != nil {
			return err
		}
		c.Count = n
	}
	if formatComponent(c) != s {
		return fmt.Errorf("write the component as %q", formatComponent(c))
	}
	if len(e.Package.Components) == lease.MaxComponents {
		return fmt.Errorf("a package can have at most %d components", lease.MaxComponents)
	}
	e.Package.Components = append(e.Package.Components, c)
	return nil
}

func formatComponent(c lease.Component) string {
	switch {
	case c.Count != 1:
		return c.Feature + ":" + c.Version + ":" + strconv.Itoa(c.Count)
	case c.Version != "":
		return c.Feature + ":" + c.Version
	}
	return c.Feature
}
