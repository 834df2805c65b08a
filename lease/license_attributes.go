package lease

import (
	"cmp"
	"math"
	"slices"
	"strings"
)

// Attributes holds the attributes that a vendor signed for a license entry, as lines of the form KEY=value. It is a
// string so that the structs that contain it remain comparable.
type Attributes string

// AttributesOf converts a list in the form of Entitlement.Attributes.
func AttributesOf(list []string) Attributes { return Attributes(strings.Join(list, "\n")) }

// List returns the attributes in the form KEY=value, in the order of the license file.
func (a Attributes) List() []string {
	if a == "" {
		return nil
	}
	return strings.Split(string(a), "\n")
}

// Get returns the value of the first attribute with a key, ignoring case. The result is "" if there is none.
func (a Attributes) Get(key string) string {
	for line := range strings.SplitSeq(string(a), "\n") {
		if name, value, _ := strings.Cut(line, "="); strings.EqualFold(name, key) {
			return value
		}
	}
	return ""
}

// SeatAttributes assigns the seats of a pool to its license lines, so that the attributes of one line do not apply to
// the seats of another. The lines that expire last have the lowest seat numbers, because those numbers remain when the
// other lines expire. The server and the programs that verify their seats both use it.
type SeatAttributes struct {
	lines []attributedSeats
}

type attributedSeats struct {
	attributes Attributes
	serial     string
	expiry     Date
	seats      int
	// last is the line's highest seat number, and alike is the number of seats in the pool with the same attributes.
	last, alike int
}

// Add adds a valid license line of the pool. Call Assign after the last one.
func (s *SeatAttributes) Add(line *Entitlement) {
	x := attributedSeats{attributes: AttributesOf(line.Attributes), serial: line.Serial, expiry: cmp.Or(line.Expiry, math.MaxInt64), seats: line.Count}
	if line.Uncounted {
		x.seats = MaxSeats
	}
	s.lines = append(s.lines, x)
}

// Assign numbers the seats of the lines.
func (s *SeatAttributes) Assign() {
	if !slices.ContainsFunc(s.lines, func(x attributedSeats) bool { return x.attributes != s.lines[0].attributes }) {
		s.lines = nil
		return
	}
	slices.SortStableFunc(s.lines, func(x, y attributedSeats) int {
		return cmp.Or(cmp.Compare(y.expiry, x.expiry), cmp.Compare(x.serial, y.serial))
	})
	alike := map[Attributes]int{}
	last := 0
	for i := range s.lines {
		line := &s.lines[i]
		last += line.seats
		line.last = last
		alike[line.attributes] += line.seats
	}
	for i := range s.lines {
		s.lines[i].alike = alike[s.lines[i].attributes]
	}
}

// Of returns the attributes of a lease's seats. The result is false if all lines of the pool have the same attributes.
// A lease with seats of several lines gets the attributes that are most common in the pool. So does a seat that
// belongs to no line, such as an overdraft seat.
func (s *SeatAttributes) Of(seats []int) (Attributes, bool) {
	if len(s.lines) == 0 || len(seats) == 0 {
		return "", false
	}
	lineOf := func(seat int) int {
		at, _ := slices.BinarySearchFunc(s.lines, seat, func(x attributedSeats, seat int) int { return x.last - seat })
		return at
	}
	candidates := s.lines
	if lineOf(slices.Max(seats)) < len(s.lines) {
		candidates = nil
		for _, seat := range seats {
			candidates = append(candidates, s.lines[lineOf(seat)])
		}
	}
	return slices.MaxFunc(candidates, func(x, y attributedSeats) int { return x.alike - y.alike }).attributes, true
}
