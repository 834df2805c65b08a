package report

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	textunicode "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/seatkeeper/seatkeeper/lease"
)

// MaxBytes bounds a report: some 150,000 holders.
const MaxBytes = 16 << 20

// Format is the form of a report.
type Format string

// The formats.
const (
	Lmstat  Format = "lmstat"
	Rlmstat Format = "rlmstat"
	List    Format = "list"
)

// Check refuses an unknown format.
func (f Format) Check() error {
	if f != Lmstat && f != Rlmstat && f != List {
		return fmt.Errorf("%q: use lmstat, rlmstat or list", string(f))
	}
	return nil
}

// NoTotal is the Total of a feature whose list states none.
const NoTotal = -1

// Unlisted is the user of seats that the server counts and no line accounts for.
const Unlisted = "unlisted"

// Report is one answer of a server.
type Report struct {
	// Features are the counted ones, by name.
	Features map[string]*Feature `json:"features"`
	// Lines are all that are not empty.
	Lines []Line `json:"lines"`
}

// Feature is the sum over all versions and servers.
type Feature struct {
	Total int `json:"total"`
	InUse int `json:"in_use"`
	// Reserved seats are kept for somebody and are no part of InUse.
	Reserved int      `json:"reserved"`
	Holders  []Holder `json:"holders"`
}

// Holder is one use of seats.
type Holder struct {
	User string `json:"user"`
	// Host is empty for seats of no program: reserved and unlisted ones.
	Host    string `json:"host"`
	Display string `json:"display"`
	Count   int    `json:"count"`
	// Handle sets this use apart from earlier and later ones; a list has none.
	Handle string `json:"handle"`
}

// Fate is what became of a line.
type Fate string

// The fates.
const (
	Counted       Fate = "counted"
	Skipped       Fate = "skipped"
	NotUnderstood Fate = "not understood"
)

// Line is the account of one line.
type Line struct {
	Number  int    `json:"line"`
	Text    string `json:"text"`
	Fate    Fate   `json:"fate"`
	Becomes string `json:"becomes"`
}

// Parse reads a report. With an error it must not be used, but its Lines are there.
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
	return r, r.usable(format)
}

func (r *Report) usable(format Format) error {
	if format == List { // it has no sum that would make up for a lost line
		if i := slices.IndexFunc(r.Lines, func(l Line) bool { return l.Fate == NotUnderstood }); i >= 0 {
			return fmt.Errorf("line %d: %s", r.Lines[i].Number, r.Lines[i].Becomes)
		}
		return nil
	}
	switch {
	case len(r.Features) > 0:
		return nil
	case len(r.Lines) == 0:
		return fmt.Errorf("no output: want that of %s -a", format)
	}
	return fmt.Errorf("no counted feature as %s -a lists them; the last line is %.120q", format, r.Lines[len(r.Lines)-1].Text)
}

// Guess names the format of a saved report. A running mirror is told its format: the empty output
// of a broken command would pass for a list of nobody.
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

// lines decodes each line on its own, because a server passes on names as its clients sent them.
func lines(data []byte) []string {
	data, _, _ = transform.Bytes(textunicode.BOMOverride(transform.Nop), data) // replaces what it cannot read
	all := strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(data)), "\n")
	for i, l := range all {
		if !utf8.ValidString(l) {
			l, _ = charmap.Windows1252.NewDecoder().String(l) // has a character for each byte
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
	return Counted, fmt.Sprintf("%s: %d in all, %d in use", name, total, inUse)
}

func (r *Report) addHolder(name string, h Holder) (Fate, string) {
	for _, s := range []*string{&h.User, &h.Host, &h.Display} {
		*s = strings.ToValidUTF8((*s)[:min(len(*s), lease.MaxNameLen)], "")
	}
	f := r.feature(name)
	f.Holders = append(f.Holders, h)
	return Counted, fmt.Sprintf("%s: %d for %s", name, h.Count, h.Name())
}

// Name is user@host, or the user of seats without a host.
func (h Holder) Name() string { return strings.TrimSuffix(h.User+"@"+h.Host, "@") }

// balance makes the holders add up to InUse. Programs that share seats have a line each, so repeated
// lines of a user on a host give way first, then those of a host, of a user, and the last ones.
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

// number reads digits that a pattern has matched; none are 0.
func number(digits string) int {
	n, _ := strconv.Atoi(digits) // too many give the largest int
	return min(n, lease.MaxCount)
}

// repeats finds what was listed before: a search path that leads to a server twice prints it twice.
type repeats map[string]bool

func (r *repeats) again(key string) bool {
	if *r == nil {
		*r = repeats{}
	}
	seen := (*r)[key]
	(*r)[key] = true
	return seen
}
