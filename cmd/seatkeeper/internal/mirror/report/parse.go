package report

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"
	"unicode"

	"golang.org/x/text/encoding"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/codepage"
	"github.com/seatkeeper/seatkeeper/internal/plaintext"
)

// A parser reads the non-empty lines of a report in order, and then adds the pools and failures to the report.
type parser interface {
	read(line string) (fate Fate, becomes string)
	finish()
}

// Parse parses a report. The times in the report are taken to be in the time zone of now. If the report does not give
// its own date, now also provides that. If Parse returns an error, only the report's Lines and Failures are valid.
// See codepage.ServerLine for codePage.
func Parse(format Format, data []byte, codePage encoding.Encoding, now time.Time) (*Report, error) {
	r := &Report{}
	var p parser
	switch format {
	case Lmstat:
		p = newLmstat(r, now)
	case Rlmstat:
		p = newRlmstat(r, now)
	case List:
		p = &list{Report: r}
	default:
		return r, format.Check()
	}
	var doubtful bool
	for number, text := range lines(data, codePage, &doubtful) {
		if len(r.Lines) == maxLines {
			return &Report{}, fmt.Errorf("the report has more than %d lines: make the command list fewer features", maxLines)
		}
		fate, becomes := p.read(text)
		r.Lines = append(r.Lines, Line{number, text, fate, becomes})
	}
	if doubtful {
		r.Warnings = append(r.Warnings, "names in the report may be misspelled, because their code page is unknown; set mirror.debug_log_encoding")
	}
	p.finish()
	r.Failures = distinct(r.Failures)
	err := r.usable(format)
	if err != nil {
		if cause := unsupported(r.Lines); cause != nil {
			return &Report{}, cause // an error for each line would hide the cause
		}
	}
	return r, err
}

func (r *Report) usable(format Format) error {
	if format == List { // a list has no in-use total that could make up for a skipped line
		if i := slices.IndexFunc(r.Lines, func(l Line) bool { return l.Fate == NotUnderstood }); i >= 0 {
			if len(r.Pools) == 0 && r.Lines[i].Becomes == expectedInList {
				return fmt.Errorf("line %d: the report is not in a supported format: %s", r.Lines[i].Number, useAList)
			}
			return fmt.Errorf("line %d: %s", r.Lines[i].Number, r.Lines[i].Becomes)
		}
		return nil
	}
	switch {
	case len(r.Pools) > 0:
		return nil
	case len(r.Failures) > 0:
		return r.Failures[0]
	case len(r.Lines) == 0:
		return fmt.Errorf("the report is empty; expected the output of %s -a", format)
	}
	return fmt.Errorf("the report lists no counted feature in the format of %s -a; its last line is %.120q", format, r.Lines[len(r.Lines)-1].Text)
}

func (f Failure) Error() string {
	if f.Server == "" {
		return "a license server is not available: " + f.Text
	}
	return "the license server " + f.Server + " is not fully available: " + f.Text
}

// fail records a failure, and returns the result for the line that reports it.
func (r *Report) fail(server, text string) (Fate, string) {
	r.Failures = append(r.Failures, Failure{server, cut(text, maxFailureLen)})
	return Skipped, "a server or vendor daemon is down, so its pools are missing"
}

// Guess detects the format of a saved report. A running mirror does not guess the format, because the empty output of a
// broken command would look like a valid list with no seats in use.
func Guess(data []byte) Format {
	for _, l := range lines(data, nil, new(bool)) {
		switch {
		case hasPrefix(l, "Users of ", "Flexible License Manager", "License server status:", lmUnreachable), lmPart().MatchString(l):
			return Lmstat
		case hasPrefix(l, "rlmutil v", "rlmstat v", "rlm status on "), rlmSection().MatchString(l):
			return Rlmstat
		}
	}
	return List
}

// lines yields the non-empty lines of a report with their numbers, in UTF-8 and with single spaces between words. It sets
// doubtful if a name may be misspelled.
func lines(data []byte, codePage encoding.Encoding, doubtful *bool) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		number := 0
		for raw := range strings.SplitSeq(plaintext.LineFeeds(plaintext.Unicode(data)), "\n") {
			number++
			l, doubt := codepage.ServerLine(raw, codePage)
			*doubtful = *doubtful || doubt
			l = strings.Map(func(c rune) rune {
				if unicode.IsControl(c) {
					return '_'
				}
				return c
			}, strings.Join(strings.Fields(l), " "))
			if l != "" && !yield(number, l) {
				return
			}
		}
	}
}

func hasPrefix(s string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(s, prefix) })
}

// distinct removes repeated elements, and keeps the order.
func distinct[T comparable](all []T) []T {
	seen := map[T]bool{}
	return slices.DeleteFunc(all, func(v T) bool {
		again := seen[v]
		seen[v] = true
		return again
	})
}
