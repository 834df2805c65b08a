package report

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
)

var samples = map[Format]string{
	Lmstat: "flow 27+0/51 reserved:design=2 ann@ws-01.example.com=4 bob@ws-02=1 müller@LAPTOP7=16 tina@cn01=2 reserved:lab-1=1 dan@ws-04=1; " +
		"hidden 5+0/9 unlisted=5; overdrawn 2+0/1 dan@ws-04=2; shared 2+0/3 ann@ws-01=1 bob@ws-02=1",
	Rlmstat: "paint 5+2/12 ann@ws-01=3 bob@corp@ws-02=1 render farm@cn01=1; sculpt 0+0/1",
	List:    "crash 40+0/64 ann@cn01=16 ann@cn01=16 bob@cn02=8",
}

func sample(t testing.TB, f Format) string {
	data, err := os.ReadFile("testdata/" + string(f) + ".txt")
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func summary(r *Report) string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(r.Features)) {
		f := r.Features[name]
		s := fmt.Sprintf("%s %d+%d/%d", name, f.InUse, f.Reserved, f.Total)
		for _, h := range f.Holders {
			s += fmt.Sprintf(" %s=%d", h.Name(), h.Count)
		}
		all = append(all, s)
	}
	return strings.Join(all, "; ")
}

func TestEachFormatIsReadInEachEncoding(t *testing.T) {
	for format, want := range samples {
		text := sample(t, format)
		crlf := strings.ReplaceAll(text, "\n", "\r\n")
		ansi, _ := charmap.Windows1252.NewEncoder().String(crlf)
		wide, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(crlf)
		forms := map[string]string{"UTF-8": text, "Windows-1252": ansi, "UTF-16": wide}
		if format != List {
			forms["listed twice"] = text + text
		}
		for form, data := range forms {
			r, err := Parse(Guess([]byte(data)), []byte(data))
			if got := summary(r); err != nil || got != want {
				t.Errorf("%s, %s: %v\n got %s\nwant %s", format, form, err, got, want)
			}
			for _, l := range r.Lines {
				if l.Fate == NotUnderstood {
					t.Errorf("%s, %s: %+v", format, form, l)
				}
			}
		}
	}
}

func TestWhatIsNoReportIsRefused(t *testing.T) {
	for _, c := range []struct {
		format     Format
		text, want string
	}{
		{Lmstat, "", "no output"},
		{Lmstat, "Error getting status: Cannot connect to license server system. (-15,570)", "-15,570"},
		{Lmstat, "Users of flow:  (Total of 5 licenses issued;  Total of 1", "no counted feature"},
		{Rlmstat, sample(t, Lmstat), "no counted feature"},
		{List, "ann ws flow 1\nbob ws flow -1", "line 2"},
		{"xml", "", "use lmstat"},
	} {
		if _, err := Parse(c.format, []byte(c.text)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s %.40q: %v, want %q", c.format, c.text, err, c.want)
		}
	}
}

// The seeds are the samples with each line lost, doubled and cut off.
func FuzzHoldersAddUpToTheHeader(f *testing.F) {
	for format := range samples {
		text := sample(f, format)
		for line := range strings.Lines(text) {
			for _, damaged := range []string{"", line + line, line[:len(line)/2] + "\n"} {
				f.Add(string(format), strings.Replace(text, line, damaged, 1))
			}
		}
	}
	f.Fuzz(func(t *testing.T, format, text string) {
		r, _ := Parse(Format(format), []byte(text))
		for _, feature := range r.Features {
			sum := 0
			for _, h := range feature.Holders {
				sum += max(h.Count, 1)
			}
			if sum != feature.InUse {
				t.Error(summary(r))
			}
		}
	})
}
