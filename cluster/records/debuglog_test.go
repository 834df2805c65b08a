package records

import (
	"bufio"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// testDebugLog passes entries to a debug log, as a node does.
type testDebugLog struct {
	t *testing.T
	*debugLog
	path, dir string
	zone      *time.Location
}

func openTestDebugLog(t *testing.T, dir string, zone *time.Location) *testDebugLog {
	t.Helper()
	path := filepath.Join(dir, "debug.log")
	d, err := openDebugLog(path, dir, zone, nil, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	return &testDebugLog{t, d, path, dir, zone}
}

func (l *testDebugLog) entry(index uint64, at time.Time, events ...lease.Event) {
	date := lease.DateOf(at)
	for i := range events {
		events[i].Date = date
	}
	l.observe(index, date, events, nil)
}

func (l *testDebugLog) text() string {
	l.t.Helper()
	data, err := os.ReadFile(l.path)
	if err != nil {
		l.t.Fatal(err)
	}
	return string(data)
}

func cadEvent(kind lease.EventKind, user string, count int) lease.Event {
	return lease.Event{Kind: kind, Feature: "cad", Vendor: "acme", Count: count, Principal: lease.Principal{User: user, Host: "ws-0" + user[:1]}, Reason: lease.NoSeats}
}

// The expected lines follow the example of FlexNet's debug log format.
func TestDebugLogMatchesTheFlexNetFormat(t *testing.T) {
	l := openTestDebugLog(t, t.TempDir(), time.UTC)
	day := func(h, m, s int) time.Time { return time.Date(2025, 2, 10, h, m, s, 0, time.UTC) }
	l.entry(1, day(8, 0, 0))
	l.entry(2, day(8, 5, 10), cadEvent(lease.Granted, "ann", 1))
	l.entry(3, day(8, 15, 11), cadEvent(lease.Granted, "bob", 2))
	l.entry(4, day(8, 20, 0), cadEvent(lease.Denied, "eve", 1))
	l.entry(5, day(8, 20, 1), cadEvent(lease.Queued, "dan", 1))
	l.entry(6, day(8, 25, 0), cadEvent(lease.Dequeued, "dan", 1))
	l.entry(7, day(8, 40, 0), cadEvent(lease.Ended, "bob", 2))
	l.entry(8, day(14, 0, 0))
	l.entry(9, day(23, 59, 59), cadEvent(lease.Ended, "ann", 1))
	odd := cadEvent(lease.Granted, "x", 1)
	odd.Principal, odd.Vendor = lease.Principal{User: "Ann Lee", Host: "build_7"}, "a-b"
	l.entry(10, day(24, 0, 3), odd)
	if err := l.close(); err != nil {
		t.Fatal(err)
	}
	const want = `8:00:00 (lmgrd) TIMESTAMP 2/10/2025
8:05:10 (acme) OUT: "cad" ann@ws-0a
8:15:11 (acme) OUT: "cad" bob@ws-0b  (2 licenses)
8:20:00 (acme) DENIED: "cad" eve@ws-0e  (Licensed number of users already reached. (-4,342))
8:20:01 (acme) QUEUED: "cad" dan@ws-0d
8:25:00 (acme) DEQUEUED: "cad" dan@ws-0d
8:40:00 (acme) IN: "cad" bob@ws-0b  (2 licenses)
14:00:00 (lmgrd) TIMESTAMP 2/10/2025
23:59:59 (lmgrd) TIMESTAMP 2/10/2025
23:59:59 (acme) IN: "cad" ann@ws-0a
0:00:00 (lmgrd) TIMESTAMP 2/11/2025
0:00:03 (a_b) OUT: "cad" Ann_Lee@build-7
`
	if got := l.text(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

var debugLine = regexp.MustCompile(`^(\d{1,2}):(\d\d):(\d\d) \((\w+)\) (?:(TIMESTAMP) (\d{1,2}/\d{1,2}/\d{4})|(OUT|IN|QUEUED|DEQUEUED): "\S+" \S+@\S+(?:  \((\d+) licenses\))?|(DENIED): "\S+" \S+@\S+  \(.* \(-\d+,\d+\)\))$`)

// readDebugLog parses a log as log analyzers do: TIMESTAMP lines give the date, and each line gives the time of day. It fails
// if time goes backward. It returns the number of OUT lines without a matching IN line for each holder.
func readDebugLog(text string) (open map[string]int, err error) {
	open = map[string]int{}
	var day, last time.Time
	for in := bufio.NewScanner(strings.NewReader(text)); in.Scan(); {
		line := in.Text()
		m := debugLine.FindStringSubmatch(line)
		if m == nil {
			return nil, fmt.Errorf("an analyzer cannot parse %q", line)
		}
		if m[5] != "" {
			if day, err = time.Parse("1/2/2006", m[6]); err != nil {
				return nil, err
			}
		}
		h, _ := strconv.Atoi(m[1])
		mi, _ := strconv.Atoi(m[2])
		s, _ := strconv.Atoi(m[3])
		at := day.Add(time.Duration(h)*time.Hour + time.Duration(mi)*time.Minute + time.Duration(s)*time.Second)
		if day.IsZero() || at.Before(last) {
			return nil, fmt.Errorf("time goes back to %v at %q", at, line)
		}
		if !last.IsZero() && m[5] == "" && at.Sub(last) > 24*time.Hour {
			return nil, fmt.Errorf("no TIMESTAMP line gives the date of %q", line)
		}
		last = at
		_, who, _ := strings.Cut(line, ": ")
		switch m[7] {
		case "OUT":
			open[who]++
		case "IN":
			if open[who]--; open[who] < 0 {
				return nil, fmt.Errorf("IN without OUT: %q", line)
			}
		}
	}
	return open, nil
}

// A crash may cut off the end of the file. After the restarted node has replayed its entries, the log must be the same as
// without the crash, apart from the TIMESTAMP lines that each start adds.
func TestDebugLogIsCompleteAfterCrashes(t *testing.T) {
	zone := time.FixedZone("here", 2*3600)
	for seed := range uint64(40) {
		rng := rand.New(rand.NewPCG(seed, 3))
		type entry struct {
			at     time.Time
			events []lease.Event
		}
		at := time.Date(2025, 2, 10, 20, 0, 0, 0, time.UTC)
		held := map[string]int{}
		var entries []entry
		for range 60 {
			at = at.Add(time.Duration(rng.IntN(7200)) * time.Second)
			e := entry{at: at}
			for range rng.IntN(4) {
				user, count := string('a'+rune(rng.IntN(5))), 1+rng.IntN(2)
				if held[user] > 0 {
					e.events = append(e.events, cadEvent(lease.Ended, user, held[user]))
					delete(held, user)
				} else {
					e.events = append(e.events, cadEvent(lease.Granted, user, count))
					held[user] = count
				}
			}
			entries = append(entries, e)
		}
		dir := t.TempDir()
		for run := range 4 {
			l := openTestDebugLog(t, dir, zone)
			upTo := len(entries)
			if run < 3 {
				upTo = rng.IntN(len(entries))
			}
			for i := range upTo {
				l.entry(uint64(i+1), entries[i].at, append([]lease.Event(nil), entries[i].events...)...)
				if rng.IntN(10) == 0 {
					l.out.flush(false)
				}
			}
			l.out.flush(false)
			if run == 3 || rng.IntN(2) == 0 {
				if err := l.close(); err != nil {
					t.Fatal(err)
				}
				continue
			}
			// Simulate a crash: the file that stores how far the debug log was written keeps its old content, and the end of the
			// log may be torn.
			place, err := os.ReadFile(l.placePath)
			if err != nil {
				place = nil
			}
			if err := l.close(); err != nil {
				t.Fatal(err)
			}
			if place == nil {
				os.Remove(l.placePath)
			} else if err := os.WriteFile(l.placePath, place, 0o600); err != nil {
				t.Fatal(err)
			}
			// If the node has not yet saved how far it wrote the debug log, simulate a crash that loses the whole log file.
			if place == nil {
				os.Remove(l.path)
			} else if text := l.text(); len(text) > int(l.place.Size) {
				os.WriteFile(l.path, []byte(text[:len(text)-rng.IntN(30)]), 0o600)
			}
		}
		l := &testDebugLog{t: t, path: filepath.Join(dir, "debug.log")}
		whole := openTestDebugLog(t, t.TempDir(), zone)
		for i, e := range entries {
			whole.entry(uint64(i+1), e.at, append([]lease.Event(nil), e.events...)...)
		}
		if err := whole.close(); err != nil {
			t.Fatal(err)
		}
		if got, want := withoutStamps(l.text()), withoutStamps(whole.text()); got != want {
			t.Fatalf("seed %d: got\n%s\nwant\n%s", seed, got, want)
		}
		open, err := readDebugLog(l.text())
		if err != nil {
			t.Fatalf("seed %d: %v\n%s", seed, err, l.text())
		}
		for user, count := range held {
			e := cadEvent(lease.Granted, user, count)
			if open[whoOf(&e)] != 1 {
				t.Fatalf("seed %d: %s holds %d; open %v\n%s", seed, user, count, open, l.text())
			}
		}
	}
}

// logrotate's copytruncate option empties the debug log while the node is running.
func TestDebugLogIsCompleteAfterRotationAndCrash(t *testing.T) {
	dir := t.TempDir()
	at := time.Date(2025, 2, 10, 8, 0, 0, 0, time.UTC)
	l := openTestDebugLog(t, dir, time.UTC)
	l.entry(1, at, cadEvent(lease.Granted, "ann", 1))
	l.out.flush(false)
	if err := os.Truncate(l.path, 0); err != nil {
		t.Fatal(err)
	}
	l.entry(2, at, cadEvent(lease.Granted, "bob", 1))
	l.persist()
	place, err := os.ReadFile(l.placePath)
	if err != nil {
		t.Fatal(err)
	}
	l.entry(3, at, cadEvent(lease.Granted, "kim", 1))
	if err := l.close(); err != nil {
		t.Fatal(err)
	}
	want := l.text()
	if !strings.HasPrefix(want, "8:00:00 (lmgrd) TIMESTAMP 2/10/2025\n") {
		t.Errorf("the new file does not begin with its date:\n%s", want)
	}
	// Put back the debug log's old write position, as if the node had crashed before saving the new one.
	if err := os.WriteFile(l.placePath, place, 0o600); err != nil {
		t.Fatal(err)
	}
	l = openTestDebugLog(t, dir, time.UTC)
	l.entry(3, at, cadEvent(lease.Granted, "kim", 1))
	if err := l.close(); err != nil {
		t.Fatal(err)
	}
	if got := l.text(); withoutStamps(got) != withoutStamps(want) {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// withoutStamps removes the TIMESTAMP lines from a log, because each start adds one.
func withoutStamps(text string) string {
	var out strings.Builder
	for line := range strings.Lines(text) {
		if !strings.Contains(line, " TIMESTAMP ") {
			out.WriteString(line)
		}
	}
	return out.String()
}

// Daylight saving time ends while the log is being written, and the node restarts shortly afterward. The times in the log must
// never go backward.
func TestDebugLogTimeNeverGoesBackAtEndOfDaylightSaving(t *testing.T) {
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Skip("no time zones here")
	}
	dir := t.TempDir()
	at := time.Date(2025, 10, 25, 22, 0, 0, 0, time.UTC)
	l := openTestDebugLog(t, dir, zone)
	for i := range uint64(40) {
		kind := lease.Granted
		if i%2 == 1 {
			kind = lease.Ended
		}
		l.entry(i+1, at.Add(time.Duration(i)*10*time.Minute), cadEvent(kind, "ann", 1))
		if i == 20 {
			if err := l.close(); err != nil {
				t.Fatal(err)
			}
			l = openTestDebugLog(t, dir, zone)
		}
	}
	if err := l.close(); err != nil {
		t.Fatal(err)
	}
	if _, err := readDebugLog(l.text()); err != nil {
		t.Errorf("%v\n%s", err, l.text())
	}
}

// A node that receives a snapshot never applies the log entries that the snapshot replaces. Its debug log therefore adds the
// check-in (IN) and checkout (OUT) lines that are needed to match the live leases.
func TestDebugLogMatchesLiveLeasesAfterASnapshot(t *testing.T) {
	l := openTestDebugLog(t, t.TempDir(), time.UTC)
	at := time.Date(2025, 2, 10, 8, 0, 0, 0, time.UTC)
	l.entry(1, at, cadEvent(lease.Granted, "ann", 1), cadEvent(lease.Granted, "bob", 2), cadEvent(lease.Granted, "bob", 2))
	record := func(e lease.Event) lease.UsageRecord {
		return lease.UsageRecord{Feature: e.Feature, Vendor: e.Vendor, Count: e.Count, Principal: e.Principal}
	}
	l.mu.Lock()
	l.seen = 90
	l.out.add(debugItem{index: 90, date: lease.DateOf(at.Add(time.Hour)), balance: true,
		live: []lease.UsageRecord{record(cadEvent(lease.Granted, "bob", 2)), record(cadEvent(lease.Granted, "kim", 1))}}, 1)
	l.mu.Unlock()
	if err := l.close(); err != nil {
		t.Fatal(err)
	}
	open, err := readDebugLog(l.text())
	if err != nil || open[`"cad" ann@ws-0a`] != 0 || open[`"cad" bob@ws-0b  (2 licenses)`] != 1 || open[`"cad" kim@ws-0k`] != 1 {
		t.Errorf("open %v, %v\n%s", open, err, l.text())
	}
}

func TestDebugLogCatchesUpAfterDroppingEntries(t *testing.T) {
	l := openTestDebugLog(t, t.TempDir(), time.UTC)
	at := time.Date(2025, 2, 10, 8, 0, 0, 0, time.UTC)
	l.entry(1, at, cadEvent(lease.Granted, "ann", 1))
	l.out.limit = 0
	l.entry(2, at, cadEvent(lease.Ended, "ann", 1))
	l.out.flush(false)
	l.out.limit = debugPending
	l.persist()
	if l.place.Index != 1 {
		t.Errorf("a restart would continue after entry %d, but only entry 1 is logged", l.place.Index)
	}
	fsm.New(fsm.Options{}).Read(func(empty *lease.Ledger) { l.observe(3, lease.DateOf(at), nil, empty) })
	must(t, l.close())
	if !strings.HasSuffix(l.text(), `IN: "cad" ann@ws-0a`+"\n") {
		t.Errorf("the seat is still out:\n%s", l.text())
	}
}

// A power failure can keep the saved position, but lose the part of the log that was not synced.
func TestDebugLogIsCompleteAfterAPowerFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const entries, perSecond = 25, 10
		began := time.Now()
		replay := func(l *testDebugLog) {
			for i := range entries {
				l.entry(uint64(i+1), began.Add(time.Duration(i)*time.Second), cadEvent(lease.Granted, fmt.Sprint("u", i), 1))
				time.Sleep(time.Second / perSecond)
			}
		}
		l := openTestDebugLog(t, t.TempDir(), time.UTC)
		var durable []byte
		syncs := 0
		l.sync = func() (err error) {
			syncs++
			durable, err = os.ReadFile(l.path)
			return err
		}
		replay(l)
		synctest.Wait()
		if syncs > entries/perSecond+1 {
			t.Errorf("%d entries caused %d syncs", entries, syncs)
		}

		dir := t.TempDir()
		place, err := os.ReadFile(l.placePath)
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, debugPlaceFile), place, 0o600), os.WriteFile(filepath.Join(dir, "debug.log"), durable, 0o600))
		if err := errors.Join(err, l.close()); err != nil {
			t.Fatal(err)
		}
		restarted := openTestDebugLog(t, dir, time.UTC)
		replay(restarted)
		if err := restarted.close(); err != nil {
			t.Fatal(err)
		}
		if got, want := withoutStamps(restarted.text()), withoutStamps(l.text()); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	})
}
