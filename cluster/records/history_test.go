package records

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/usage"
)

// diary feeds a history as a node does.
type diary struct {
	t *testing.T
	*History
	dir string
}

func openDiary(t *testing.T, dir string) *diary {
	t.Helper()
	h, err := openHistory(dir, HistorySize{}, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	return &diary{t, h, dir}
}

// again stops and starts it.
func (d *diary) again() *diary {
	d.t.Helper()
	if err := d.close(); err != nil {
		d.t.Fatal(err)
	}
	return openDiary(d.t, d.dir)
}

func (d *diary) entry(index uint64, events ...lease.Event) {
	for i := range events {
		events[i].Date = lease.Calendar(index)
	}
	d.observe(&raft.Log{Index: index}, lease.Calendar(index), events)
}

func ended(user string) lease.Event {
	return lease.Event{Kind: lease.Ended, Tenant: "default", Feature: "cad", Vendor: "acme", Version: "1", Count: 2, Principal: lease.Principal{User: user, Host: "h", Project: "p"},
		Session: lease.SessionID{1}, Lease: lease.Ref{ID: 7}, Start: 1, At: 5, StartDate: 1, Release: lease.ReleasedNormal, Charge: 3}
}

func asked(kind lease.EventKind, user string) lease.Event {
	return lease.Event{Kind: kind, Tenant: "default", Feature: "cad", Count: 1, Principal: lease.Principal{User: user, Host: "h"}, Reason: lease.NoSeats}
}

func (d *diary) users(q Query) (list []string, complete bool) {
	page := d.Usage(q)
	for _, r := range page.Records {
		list = append(list, r.Principal.User)
	}
	return list, page.Complete
}

// TestHistoryTellsEachEventOnceAcrossRestarts: entries that are applied again after a
// restart are not told again, also when the process died within an entry.
func TestHistoryTellsEachEventOnceAcrossRestarts(t *testing.T) {
	d := openDiary(t, t.TempDir())
	d.entry(1, ended("a"), asked(lease.Denied, "x"))
	d.entry(2, ended("b"), ended("c"))
	d.persist(2)
	whole, err := os.ReadFile(d.usage.path(1))
	if err != nil {
		t.Fatal(err)
	}
	if err := d.close(); err != nil {
		t.Fatal(err)
	}
	for cut := range len(whole) + 1 {
		if err := os.WriteFile(d.usage.path(1), whole[:cut], 0o600); err != nil {
			t.Fatal(err)
		}
		d = openDiary(t, d.dir)
		d.entry(1, ended("a"), asked(lease.Denied, "x"))
		d.entry(2, ended("b"), ended("c"))
		d.entry(3, ended("d"))
		users, complete := d.users(Query{})
		if fmt.Sprint(users) != "[a b c d]" || !complete {
			t.Fatalf("cut at %d of %d: users %v, complete %v", cut, len(whole), users, complete)
		}
		if n := len(d.Denials(Query{}).Records); n != 1 {
			t.Fatalf("cut at %d: %d denials", cut, n)
		}
		if err := d.close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestHistoryKeepsWhatItWasTold(t *testing.T) {
	d := openDiary(t, t.TempDir())
	e := ended("ann")
	d.entry(4, e)
	d = d.again()
	e.Date = 4
	if got := d.Usage(Query{}).Records; len(got) != 1 || got[0] != e.Usage() {
		t.Errorf("record %+v\nwant %+v", got, e.Usage())
	}
	for name, q := range map[string]Query{"tenant": {Tenant: "x"}, "feature": {Feature: "x"}, "user": {User: "x"}, "host": {Host: "x"}, "project": {Project: "x"}, "from": {From: 5}, "to": {To: 1}} {
		if n := len(d.Usage(q).Records); n != 0 {
			t.Errorf("another %s: %d records", name, n)
		}
	}
	_ = d.close()
}

func TestHistoryMarksDenialsThatWereServed(t *testing.T) {
	d := openDiary(t, t.TempDir())
	d.entry(1, asked(lease.Denied, "ann"), asked(lease.Denied, "bob"))
	d.entry(2, asked(lease.Denied, "ann"))
	d = d.again()
	d.entry(3, asked(lease.Granted, "ann"))
	d = d.again()
	d.entry(3, asked(lease.Granted, "ann"))
	d.entry(4, asked(lease.Denied, "ann"))
	var got []string
	for _, x := range d.Denials(Query{}).Records {
		got = append(got, fmt.Sprint(x.Principal.User, x.Served))
	}
	if want := "[ann3 bob0 ann3 ann0]"; fmt.Sprint(got) != want {
		t.Errorf("denials and when each was served: %v, want %s", got, want)
	}
	_ = d.close()
}

func TestHistorySaysWhatIsMissing(t *testing.T) {
	d := openDiary(t, t.TempDir())
	d.entry(1, ended("a"))
	d.restored(fsm.Status{AppliedIndex: 1, Calendar: 1})
	if _, complete := d.users(Query{}); !complete {
		t.Error("a snapshot of what is known makes a gap")
	}
	d.restored(fsm.Status{AppliedIndex: 50, Calendar: 50})
	d.entry(40, ended("old"))
	d.entry(51, ended("b"))
	d = d.again()
	if users, complete := d.users(Query{}); complete || fmt.Sprint(users) != "[a b]" {
		t.Errorf("over a gap: %v, complete %v", users, complete)
	}
	if _, complete := d.users(Query{From: 51}); !complete {
		t.Error("what came after the gap is not complete")
	}
	_ = d.close()
}

// Who lists each month for itself has each record once.
func TestARecordIsOfTheSpanInWhichItEnded(t *testing.T) {
	d := openDiary(t, t.TempDir())
	e := ended("ann")
	e.StartDate = 70
	d.entry(90, e)
	for _, c := range []struct {
		from, to     lease.Calendar
		byEnd, total int
	}{{60, 80, 0, 1}, {80, 95, 1, 1}, {91, 0, 0, 0}, {0, 90, 0, 1}, {90, 0, 1, 1}} {
		q := Query{From: c.from, To: c.to}
		total := len(d.Usage(q).Records)
		q.ByEnd = true
		if got := len(d.Usage(q).Records); got != c.byEnd || total != c.total {
			t.Errorf("from %d to %d: %d that ended then, %d in all", c.from, c.to, got, total)
		}
	}
	_ = d.close()
}

func TestHistoryIsBoundedAndPaged(t *testing.T) {
	d := openDiary(t, t.TempDir())
	if d.usage.limit != 64<<20 {
		t.Errorf("%d bytes are kept; the documents say 64 MiB", d.usage.limit)
	}
	d = d.resized(HistorySize{UsageMiB: 1})
	batch := make([]lease.Event, 512)
	var index uint64
	for d.usage.segments[len(d.usage.segments)-1].number < historySegments+2 {
		index++
		for i := range batch {
			batch[i] = ended("somebody-with-a-long-name-so-that-files-fill-up")
		}
		d.entry(index, append([]lease.Event(nil), batch...)...)
		d.usage.out.flush(false)
	}
	files, _ := filepath.Glob(filepath.Join(d.dir, historyDir, "*.rec"))
	if len(files) > historySegments {
		t.Errorf("%d files, at most %d are kept", len(files), historySegments)
	}
	page := d.Usage(Query{Limit: 300})
	if len(page.Records) != 300 || page.Records[299].EndDate != lease.Calendar(index) {
		t.Fatalf("%d records, the last of %d", len(page.Records), page.Records[len(page.Records)-1].EndDate)
	}
	next := d.Usage(Query{Limit: 300, Before: page.Next})
	if got := next.Records[299].EndDate; len(next.Records) != 300 || got > lease.Calendar(index) || page.Next == next.Next {
		t.Errorf("the next page ends at %d, continues at %v", got, next.Next)
	}
	paged, q := 0, Query{Limit: 1000}
	for page := d.Usage(q); ; page = d.Usage(q) {
		paged += len(page.Records)
		if q.Before = page.Next; q.Before == (usage.DenialID{}) {
			break
		}
	}
	if all := len(d.Usage(Query{}).Records); paged != all {
		t.Errorf("the pages have %d of %d records", paged, all)
	}
	if _, complete := d.users(Query{}); complete {
		t.Error("complete, though old files are gone")
	}
	if _, complete := d.users(Query{From: lease.Calendar(index)}); !complete {
		t.Error("the newest entries are not complete")
	}
	_ = d.close()
}

// TestHistoriesOfNodesAgree: nodes that apply the same entries keep the same bytes.
func TestHistoriesOfNodesAgree(t *testing.T) {
	var first string
	for run := range 2 {
		d := openDiary(t, t.TempDir())
		for i := range uint64(50) {
			d.entry(i+1, asked(lease.Denied, "ann"), ended("bob"), asked(lease.Granted, "ann"))
			if run == 1 && i%7 == 0 {
				d = d.again()
			}
		}
		if err := d.close(); err != nil {
			t.Fatal(err)
		}
		data, err := os.ReadFile(d.usage.path(1))
		if err != nil {
			t.Fatal(err)
		}
		denials, err := os.ReadFile(d.denials.path(1))
		must(t, err)
		data = append(data, denials...)
		if run == 0 {
			first = string(data)
		} else if first != string(data) {
			t.Error("two nodes keep other bytes of the same entries")
		}
	}
}

func TestHistoryRecordsAGapForEventsThatDidNotFit(t *testing.T) {
	d := openDiary(t, t.TempDir())
	d.usage.out.limit = 1
	d.entry(1, ended("a"))
	d.entry(2, ended("b"), ended("c"))
	d = d.again()
	if users, complete := d.users(Query{}); complete || fmt.Sprint(users) != "[a]" {
		t.Errorf("%v, complete %v", users, complete)
	}
	must(t, d.close())
}

func (d *diary) resized(size HistorySize) *diary {
	must(d.t, d.close())
	h, err := openHistory(d.dir, size, hclog.NewNullLogger())
	must(d.t, err)
	return &diary{d.t, h, d.dir}
}

func TestDenialsNeverPushUsageOut(t *testing.T) {
	d := openDiary(t, t.TempDir()).resized(HistorySize{UsageMiB: 1, DenialsMiB: 1})
	defer d.close()
	d.entry(1, ended("ann"))
	const entries, each = 30, 2000 // each fills a file
	for i := range uint64(entries) {
		d.entry(2+i, slices.Repeat([]lease.Event{asked(lease.Denied, "impatient")}, each)...)
		d.denials.out.flush(false)
	}
	if users, complete := d.users(Query{}); !complete || len(users) != 1 {
		t.Errorf("usage of %v, complete %v", users, complete)
	}
	if page := d.Denials(Query{}); page.Complete || len(page.Records) > entries*each/2 {
		t.Errorf("%d denials in 1 MiB, complete %v", len(page.Records), page.Complete)
	}
	if page := d.Denials(Query{From: entries + 1}); len(page.Records) != each {
		t.Errorf("%d denials of the last entry while the newest file is empty", len(page.Records))
	}
}

func TestWaitsAreListedOnlyOnRequest(t *testing.T) {
	d := openDiary(t, t.TempDir())
	defer d.close()
	wait := asked(lease.Dequeued, "ann")
	wait.StartDate = 3
	d.entry(9, wait)
	got := d.Denials(Query{Waits: true}).Records
	if len(got) != 1 || got[0].Queued != 3 || got[0].Date != 9 || len(d.Denials(Query{}).Records) != 0 {
		t.Errorf("waits: %+v", got)
	}
}

// Released builds write denials among the usage, also when an upgrade is rolled back.
func TestAHistoryInOneSeriesOpensWhole(t *testing.T) {
	dir := t.TempDir()
	must(t, os.Mkdir(filepath.Join(dir, historyDir), 0o700))
	var file []byte
	for round := range uint64(2) {
		index := 10 * (round + 1)
		for place, e := range []lease.Event{asked(lease.Denied, "ann"), ended("kim"), asked(lease.Denied, "bob")} {
			e.Date = lease.Calendar(index)
			file, _ = appendHistory(file, new(recordMaker).record(&e, index, uint32(place)))
		}
		file, _ = appendHistory(file, &logv1.HistoryRecord{Index: index + 1, Date: int64(index + 1), Kind: &logv1.HistoryRecord_Served{Served: &logv1.HistoryServed{Index: index}}})
		file, _ = appendHistory(file, &logv1.HistoryRecord{Index: index + 2, Date: int64(index + 2), Kind: &logv1.HistoryRecord_Mark{Mark: true}})
		must(t, os.WriteFile(filepath.Join(dir, historyDir, "00000001.rec"), file, 0o600))
		d := openDiary(t, dir)
		d.restored(fsm.Status{AppliedIndex: index + 2, Calendar: lease.Calendar(index + 2)})
		d.entry(index+3, asked(lease.Granted, "bob"))
		must(t, d.close())
	}
	d := openDiary(t, dir)
	defer d.close()
	page := d.Denials(Query{})
	got, complete := d.users(Query{})
	for _, x := range page.Records {
		got = append(got, fmt.Sprint(x.Principal.User, x.Served))
	}
	if fmt.Sprint(got) != "[kim kim ann11 bob13 ann21 bob23]" || !complete || !page.Complete {
		t.Errorf("%v, complete %v and %v", got, complete, page.Complete)
	}
}
