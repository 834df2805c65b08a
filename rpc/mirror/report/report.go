package report

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/seatkeeper/seatkeeper/internal/plaintext"
	"github.com/seatkeeper/seatkeeper/lease"
)

// MaxBytes is the maximum size of a report, enough for about 150,000 holders.
const MaxBytes = 16 << 20

// Format is the format of a report.
type Format string

// The supported report formats.
const (
	Lmstat  Format = "lmstat"
	Rlmstat Format = "rlmstat"
	List    Format = "list"
)

// Check returns an error if the format is unknown.
func (f Format) Check() error {
	if f != Lmstat && f != Rlmstat && f != List {
		return fmt.Errorf("%q: use lmstat, rlmstat or list", string(f))
	}
	return nil
}

// NoTotal means that the report did not say how many seats a feature has.
const NoTotal = -1

// Unlisted is the placeholder user name for seats that the report counts as in use without saying who has them.
const Unlisted = "unlisted"

// Report is one parsed usage report.
type Report struct {
	// Features holds the report's features by name. Features without a seat limit are omitted.
	Features map[string]*Feature `json:"features"`
	// Lines describes how each non-empty line was interpreted.
	Lines []Line `json:"lines"`
}

// Feature holds a feature's seat counts, summed over all versions and servers.
type Feature struct {
	Total int `json:"total"`
	InUse int `json:"in_use"`
	// Reserved counts the unused seats that the server has reserved. InUse does not include the reserved seats.
	Reserved int      `json:"reserved"`
	Holders  []Holder `json:"holders"`
}

// Holder is one checkout on the third-party server.
type Holder struct {
	User string `json:"user"`
	// Host is empty if the seats are reserved or if the report does not say who has them.
	Host    string `json:"host"`
	Display string `json:"display"`
	Count   int    `json:"count"`
	// Handle distinguishes this checkout from earlier and later ones. Handle is empty if the report is a plain list.
	Handle string `json:"handle"`
}

// Fate is the result of parsing a line.
type Fate string

// The possible results of parsing a line.
const (
	Counted       Fate = "counted"
	Skipped       Fate = "skipped"
	NotUnderstood Fate = "not understood"
)

// Line describes how one line of a report was interpreted.
type Line struct {
	Number  int    `json:"line"`
	Text    string `json:"text"`
	Fate    Fate   `json:"fate"`
	Becomes string `json:"becomes"`
}

// Parse parses a report. If it returns an error, only the report's Lines are valid.
func Parse(format Format, data []byte) (*Report, error) {
	r := &Report{Features: map[string]*Feature{}}
	if err := format.Check(); err != nil {
		return r, err
	}
	read := map[Format]func(string) (Fate, string){Lmstat: (&lmstat{Report: r, byPool: map[string]bool{}}).read, Rlmstat: (&rlmstat{Report: r}).read, List: r.readList}[format]
	for i, text := range lines(data) {
		if text != "" {
			fate, becomes := read(text)
			r.Lines = append(r.Lines, Line{i + 1, text, fate, becomes})
		}
	}
	for _, f := range r.Features {
		f.Total, f.InUse = min(f.Total, lease.MaxCount), min(f.InUse, lease.MaxCount)
		f.balance()
	}
	err := r.usable(format)
	if err != nil {
		if cause := unsupported(r.Lines); cause != nil {
			return &Report{Features: map[string]*Feature{}}, cause // an error for each line would hide the cause
		}
	}
	return r, err
}

func (r *Report) usable(format Format) error {
	if format == List { // a list has no in-use total that could make up for a skipped line
		if i := slices.IndexFunc(r.Lines, func(l Line) bool { return l.Fate == NotUnderstood }); i >= 0 {
			if len(r.Features) == 0 {
				return fmt.Errorf("line %d: the report is not in a supported format: %s", r.Lines[i].Number, useAList)
			}
			return fmt.Errorf("line %d: %s", r.Lines[i].Number, r.Lines[i].Becomes)
		}
		return nil
	}
	switch {
	case len(r.Features) > 0:
		return nil
	case len(r.Lines) == 0:
		return fmt.Errorf("the report is empty; expected the output of %s -a", format)
	}
	return fmt.Errorf("the report lists no counted feature in the format of %s -a; its last line is %.120q", format, r.Lines[len(r.Lines)-1].Text)
}

// Guess detects the format of a saved report. A running mirror does not guess the format, because the empty output of a
// broken command would look like a valid list with no seats in use.
func Guess(data []byte) Format {
	for _, l := range lines(data) {
		switch {
		case strings.HasPrefix(l, "Users of "), lmPool.MatchString(l), strings.HasPrefix(l, "Flexible License Manager"):
			return Lmstat
		case rlmSection.MatchString(l), strings.HasPrefix(l, "rlmutil v"):
			return Rlmstat
		}
	}
	return List
}

// lines splits a report into lines and converts each line to UTF-8. The encoding can differ from line to line, because
// the server prints names in whatever encoding its clients used.
func lines(data []byte) []string {
	all := strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(plaintext.Unicode(data)), "\n")
	for i, l := range all {
		if !utf8.ValidString(l) {
			l = plaintext.Windows1252(l)
		}
		all[i] = strings.Map(func(c rune) rune {
			if unicode.IsControl(c) {
				return '_'
			}
			return c
		}, strings.Join(strings.Fields(l), " "))
	}
	return all
}

func (r *Report) feature(name string) *Feature {
	if r.Features[name] == nil {
		r.Features[name] = &Feature{Total: NoTotal}
	}
	return r.Features[name]
}

func (r *Report) addSeats(name string, total, inUse int) (Fate, string) {
	f := r.feature(name)
	f.Total, f.InUse = max(f.Total, 0)+total, f.InUse+inUse
	return Counted, fmt.Sprintf("%s: %d total, %d in use", name, total, inUse)
}

func (r *Report) addHolder(name string, h Holder) (Fate, string) {
	for _, s := range []*string{&h.User, &h.Host, &h.Display} {
		*s = strings.ToValidUTF8((*s)[:min(len(*s), lease.MaxNameLen)], "")
	}
	f := r.feature(name)
	f.Holders = append(f.Holders, h)
	return Counted, fmt.Sprintf("%s: %d for %s", name, h.Count, h.Name())
}

// Name returns user@host, or only the user if there is no host.
func (h Holder) Name() string { return strings.TrimSuffix(h.User+"@"+h.Host, "@") }

// balance adjusts the holders so that their seats add up to InUse. If the holders have too few seats, the rest are
// assigned to the placeholder user Unlisted. The holders can also have too many seats, because the report has a
// separate line for each process that shares a seat. Extra seats are removed first from lines that have the same user
// and host as an earlier line. If that is not enough, they are removed from lines with a repeated host, then from lines
// with a repeated user, and finally from the last lines.
func (f *Feature) balance() {
	excess := -f.InUse
	for _, h := range f.Holders {
		excess += h.Count
	}
	if excess < 0 {
		f.Holders = append(f.Holders, Holder{User: Unlisted, Count: -excess})
	}
	for _, group := range []func(Holder) string{Holder.Name, func(h Holder) string { return cmp.Or(h.Host, h.User) }, func(h Holder) string { return h.User }} {
		largest := map[string]int{}
		for i := 0; i < len(f.Holders) && excess > 0; i++ {
			h := &f.Holders[i]
			shared := min(excess, h.Count, largest[group(*h)])
			largest[group(*h)] = max(largest[group(*h)], h.Count)
			h.Count, excess = h.Count-shared, excess-shared
		}
	}
	for i := len(f.Holders) - 1; excess > 0; i-- {
		n := min(excess, f.Holders[i].Count)
		f.Holders[i].Count, excess = f.Holders[i].Count-n, excess-n
	}
	f.Holders = slices.DeleteFunc(f.Holders, func(h Holder) bool { return h.Count == 0 })
}

// number parses digits that a pattern has matched. An empty string is parsed as 0.
func number(digits string) int {
	n, _ := strconv.Atoi(digits) // on overflow, Atoi returns the largest int
	return min(n, lease.MaxCount)
}

// repeats detects sections that appear twice in a report. If a license search path reaches the same server twice, the
// report lists that server twice.
type repeats map[string]bool

func (r *repeats) again(key string) bool {
	if *r == nil {
		*r = repeats{}
	}
	seen := (*r)[key]
	(*r)[key] = true
	return seen
}
