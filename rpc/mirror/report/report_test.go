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

func TestRareFormsAreCountedAsTheirServersCountThem(t *testing.T) {
	const (
		header = "Users of f: (Total of 8 licenses issued; Total of 1 license in use)\n"
		since  = " (v1.0) (old/27000 101), start Fri 2/7 16:33\n"
		pool   = `Feature "f" v1.0, vendor: acme, expiry: permanent(no expiration date) ` +
			"(Total of 4 licenses issued; Total of 0 floating non-reserved licenses in use)\n(Total of 0 users queued; Total of 1 licenses reserved)\n"
		rlm = "rlmutil v15.1\nf v1.0\n"
	)
	for _, c := range []struct{ name, text, want string }{
		{"a blank in a user", header + "cad lab PC7 pc7 3068" + since, "f 1+0/8 cad lab@PC7=1"},
		{"blanks in a display", header + "ann ws :0 Solver 2 2" + since, "f 1+0/8 ann@ws=1"},
		{"a user called like the host", header + "lab lab lab" + since, "f 1+0/8 lab@lab=1"},
		{"pools without users", pool + pool, "f 2+0/8 unlisted=2"},
		{"pools below their sum", header + pool + pool, "f 1+0/8 unlisted=1"},
		{"all seats reserved", rlm + "count: 0, # reservations: 2, inuse: 0", "f 0+2/2"},
		{"a filled reservation frees no seat", rlm + "count: 1, # reservations: 1, inuse: 1\n" +
			"f v1.0: ann@a 1/0 at 02/10 08:12 (handle: 1)\n" + strings.Repeat("f v1.0: bob@b 0/1 at 02/10 08:12 (handle: 2)\n", 2), "f 2+0/2 ann@a=1 bob@b=1"},
	} {
		if r, err := Parse(Guess([]byte(c.text)), []byte(c.text)); err != nil || summary(r) != c.want {
			t.Errorf("%s: %s (%v), want %s", c.name, summary(r), err, c.want)
		}
	}
}

func TestWhatIsNoReportIsRefused(t *testing.T) {
	for _, c := range []struct {
		format     Format
		text, want string
	}{
		{Lmstat, "", "the report is empty"},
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
