package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Formats are the values of -o.
var Formats = []string{"table", "wide", "json", "yaml", "csv"}

func checkFormat(format string) error {
	if slices.Contains(Formats, format) {
		return nil
	}
	return Usagef("unknown output format %q: use -o %s", format, strings.Join(Formats, "|"))
}

// APIJSON marshals responses exactly as the JSON API does.
var APIJSON = protojson.MarshalOptions{UseProtoNames: true, EmitUnpopulated: true}

// Print writes an API message, or a struct with JSON tags, in the selected output format. For a table or CSV, Print
// calls the draw callback instead.
func (a *App) Print(v any, draw func(*Table)) error {
	format := a.format()
	if format == "csv" {
		return a.printCSV(draw)
	}
	if a.Tabular() {
		t := NewTable(a.Stdout)
		t.width = a.Width
		draw(t)
		return t.Flush()
	}
	data, err := MarshalJSON(v)
	if err != nil {
		return err
	}
	if format == "yaml" {
		return writeYAML(a.Stdout, data)
	}
	var out bytes.Buffer
	if err := json.Indent(&out, data, "", "  "); err != nil {
		return err
	}
	out.WriteByte('\n')
	_, err = a.Stdout.Write(out.Bytes())
	return err
}

// BeginDocument must precede each result of a command that prints several.
func (a *App) BeginDocument() {
	if a.format() == "yaml" {
		fmt.Fprintln(a.Stdout, "---")
	}
}

func (a *App) format() string {
	if a.Cfg != nil {
		return a.Cfg.Client.Format
	}
	return a.Flags["client.format"]
}

// Tabular reports whether Print draws tables and text, and not JSON or YAML.
func (a *App) Tabular() bool { return a.format() != "json" && a.format() != "yaml" }

// Structured reports whether -o json or -o yaml was given as a flag.
func (a *App) Structured() bool {
	return a.Flags["client.format"] == "json" || a.Flags["client.format"] == "yaml"
}

// PrintFile writes the contents of a file to stdout. The output format does not apply, because the file must stay valid.
func (a *App) PrintFile(contents []byte) error {
	if a.Structured() {
		a.Warnf("the output is a file with its own format, so it is not converted to %s", a.Flags["client.format"])
	}
	_, err := a.Stdout.Write(contents)
	return err
}

// PrintIfStructured prints v if Structured is true. It is for commands that otherwise print nothing on stdout.
func (a *App) PrintIfStructured(v any) error {
	if !a.Structured() {
		return nil
	}
	return a.Print(v, nil)
}

// OnStderr returns an App that prints results on stderr, for a command that writes data to stdout.
func (a *App) OnStderr() *App {
	other := *a
	other.Stdout = a.Stderr
	return &other
}

func MarshalJSON(v any) ([]byte, error) {
	if m, ok := v.(proto.Message); ok {
		return APIJSON.Marshal(m)
	}
	return json.Marshal(v)
}

// Ranges formats 1,2,3,4,7 as "1-4,7". Without ranges, the seat numbers of a large lease would take kilobytes.
func Ranges[T int | int32 | uint32 | uint64](list []T) string {
	var out []string
	sorted := slices.Sorted(slices.Values(list))
	for i, j := 0, 0; i < len(sorted); i = j {
		for j = i + 1; j < len(sorted) && sorted[j] == sorted[j-1]+1; j++ {
		}
		text := fmt.Sprint(sorted[i])
		if j > i+1 {
			text += fmt.Sprint("-", sorted[j-1])
		}
		out = append(out, text)
	}
	return strings.Join(out, ",")
}

// LocalTime formats an RFC 3339 time in this host's time zone.
func LocalTime(s string) string {
	t, err := time.Parse(time.RFC3339, s)
	if err != nil {
		return s
	}
	return t.Local().Format("2006-01-02 15:04:05")
}

// Millis converts milliseconds to a duration that is rounded for display.
func Millis[T uint32 | uint64](ms T) time.Duration {
	d := time.Duration(ms) * time.Millisecond
	if d >= 10*time.Second {
		return d.Round(time.Second)
	}
	return d.Round(100 * time.Millisecond)
}

// Plural formats a count and a noun with a regular plural, such as "1 seat" or "2 seats".
func Plural[T int | int32 | int64 | uint32 | uint64](n T, noun string) string {
	return lease.Plural(int(n), noun)
}

func YesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// Printable replaces non-printable characters, such as terminal control codes and bidirectional overrides, with
// U+FFFD. Use Printable for names that come from untrusted clients.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return unicode.ReplacementChar
	}, s)
}
