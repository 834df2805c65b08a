package debuglog

import (
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/cluster/history"
)

const (
	// maxShareRules limits the rules of one import.
	maxShareRules = 1000
	// manySessions is how many checkouts of one user on one host suggest that the server lets them share a seat.
	manySessions = 4
)

// grouping says what the checkouts of a feature must have in common to share their seats, like FlexNet's DUP_GROUP. The zero
// value means that seats are not shared.
type grouping struct{ user, host bool }

var groupings = map[string]grouping{
	"none":      {},
	"user":      {user: true},
	"host":      {host: true},
	"user+host": {user: true, host: true},
}

// shareScope is the checkouts that a rule applies to. An empty name matches all.
type shareScope struct{ vendor, feature string }

func (s shareScope) String() string { return strings.TrimSuffix(s.vendor+":"+s.feature, ":") }

// Sharing has the rules that say which checkouts share their seats.
type Sharing map[shareScope]grouping

// ParseSharing parses rules of the form [VENDOR[:FEATURE]=]GROUPING.
func ParseSharing(rules []string) (Sharing, error) {
	if len(rules) > maxShareRules {
		return nil, fmt.Errorf("there are %d rules, but the limit is %d", len(rules), maxShareRules)
	}
	sharing := Sharing{}
	for _, rule := range rules {
		scope, by, ok := parseShareRule(rule)
		if !ok {
			return nil, fmt.Errorf("%.80q is not a valid rule: write user, host, user+host or none, optionally after VENDOR= or VENDOR:FEATURE=", rule)
		}
		if other, found := sharing[scope]; found && other != by {
			return nil, fmt.Errorf("%.80q contradicts an earlier rule for the same features", rule)
		}
		sharing[scope] = by
	}
	return sharing, nil
}

func parseShareRule(rule string) (scope shareScope, by grouping, ok bool) {
	at := strings.LastIndexByte(rule, '=')
	by, ok = groupings[strings.ToLower(strings.TrimSpace(rule[at+1:]))]
	if at < 0 {
		return scope, by, ok
	}
	vendor, feature, hasFeature := strings.Cut(strings.TrimSpace(rule[:at]), ":")
	complete := vendor != "" && hasFeature == (feature != "")
	return shareScope{vendor, feature}, by, ok && complete && validNames(vendor, feature)
}

// groupingOf returns the grouping of a feature. The most specific rule wins. The result is false if neither a rule nor the log
// says how the feature is shared.
func (d *daemon) groupingOf(feature string) (by grouping, known bool) {
	r := d.r
	matching := [...]shareScope{{}, {vendor: d.Vendor}, {d.Vendor, strings.TrimPrefix(feature, r.Prefix)}}
	for _, scope := range matching {
		if rule, found := r.Sharing[scope]; found {
			r.usedRules[scope] = true
			by, known = rule, true
		}
	}
	if !known && d.grouped[feature] {
		return groupings["user+host"], true // the log does not say by what, and this grouping shares the least
	}
	return by, known
}

// unusedRules describes the rules that no checkout has matched.
func (r *reader) unusedRules() (scopes []string) {
	for scope := range r.Sharing {
		if !r.usedRules[scope] && scope.vendor != "" {
			scopes = append(scopes, scope.String())
		}
	}
	slices.Sort(scopes)
	return scopes
}

// share gives an open checkout the number of its shared seat, or notes that it may need one.
func (d *daemon) share(c *checkout) {
	by, known := d.groupingOf(c.Feature)
	d.shared.join(c, by, known)
	sessions := len(d.open[holderOf(c)])
	if !known && sessions >= manySessions && (d.Parallel == nil || sessions > d.Parallel.Sessions) {
		d.Parallel = &Parallel{Feature: c.Feature, User: c.User, Host: c.Host, Sessions: sessions}
	}
}

// sharedSeats numbers the seats that the open checkouts of one vendor daemon share.
type sharedSeats struct {
	numbers map[holder]uint32
	seats   map[uint32]*sharedSeat
	last    uint32 // the number that was given out last
}

type sharedSeat struct {
	group     holder // what its checkouts have in common
	checkouts int
}

func newSharedSeats() sharedSeats {
	return sharedSeats{numbers: map[holder]uint32{}, seats: map[uint32]*sharedSeat{}}
}

// join adds a checkout to the seat of its group. A checkout of an earlier import keeps its number. Under the rule "none",
// each checkout has a number of its own, because a checkout without a number tells the reports that no rule was given.
func (s *sharedSeats) join(c *checkout, by grouping, known bool) {
	group := holder{feature: c.Feature}
	if by.user {
		group.user = c.User
	}
	if by.host {
		group.host = c.Host
	}
	if c.SharedSeat == 0 && known {
		c.SharedSeat = s.numberFor(group)
	}
	if c.SharedSeat == 0 {
		return
	}
	if s.seats[c.SharedSeat] == nil {
		s.seats[c.SharedSeat] = &sharedSeat{group: group}
		if by != (grouping{}) {
			s.numbers[group] = c.SharedSeat
		}
	}
	s.seats[c.SharedSeat].checkouts++
}

// numberFor returns the number of a group's seat, or else an unused number. It returns 0 if all numbers are in use.
func (s *sharedSeats) numberFor(group holder) uint32 {
	if number := s.numbers[group]; number != 0 || len(s.seats) == history.MaxSharedSeat {
		return number
	}
	for {
		s.last = s.last%history.MaxSharedSeat + 1
		if s.seats[s.last] == nil {
			return s.last
		}
	}
}

func (s *sharedSeats) leave(c *checkout) {
	seat := s.seats[c.SharedSeat]
	if seat == nil {
		return
	}
	seat.checkouts--
	if seat.checkouts > 0 {
		return
	}
	delete(s.seats, c.SharedSeat)
	if s.numbers[seat.group] == c.SharedSeat {
		delete(s.numbers, seat.group)
	}
}
