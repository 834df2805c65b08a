package history_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/fsm"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// oldHistory writes usage history files in the format of earlier releases. The end-to-end tests also migrate recorded
// files of those releases.
type oldHistory struct {
	t     *testing.T
	dir   string
	files map[string][]byte
	index uint64
}

func newOldHistory(t *testing.T) *oldHistory {
	return &oldHistory{t: t, dir: t.TempDir(), files: map[string][]byte{}}
}

func (o *oldHistory) add(file string, at time.Duration, r *logv1.HistoryRecord) {
	o.index++
	r.Index, r.Date = o.index, monday.Add(at).UnixMilli()
	body := must(r.MarshalVTStrict())
	data := binary.BigEndian.AppendUint32(binary.AppendUvarint(o.files[file], uint64(len(body))), crc32.Checksum(body, fsm.CRCTable))
	o.files[file] = append(data, body...)
}

// lease adds a lease record. from and to are offsets from the variable monday. downBefore and downAfter are the cluster's total
// downtime at those two times.
func (o *oldHistory) lease(file, feature, user string, from, to, downBefore, downAfter time.Duration) {
	o.add(file, to, &logv1.HistoryRecord{Kind: &logv1.HistoryRecord_Usage{Usage: &logv1.HistoryUsage{
		Lease: o.index + 1, Tenant: lease.DefaultTenant, Vendor: "acme", Feature: feature, Version: "1", Count: 1, Charge: uint32(o.index + 1),
		Principal: &logv1.Principal{User: user, Host: user}, Start: int64(from - downBefore), End: int64(to - downAfter), StartDate: monday.Add(from).UnixMilli(),
	}}})
}

func (o *oldHistory) denial(file string, at time.Duration) {
	o.add(file, at, &logv1.HistoryRecord{Kind: &logv1.HistoryRecord_Denial{Denial: &logv1.HistoryDenial{
		Tenant: lease.DefaultTenant, Feature: "cad", Count: 1, Reason: "no_seats", Principal: &logv1.Principal{User: "bob"}}}})
}

func (o *oldHistory) save() {
	for name, data := range o.files {
		path := filepath.Join(o.dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			o.t.Fatal(err)
		}
		if err := os.WriteFile(path, data, 0o600); err != nil {
			o.t.Fatal(err)
		}
	}
}

// upgrade appends an end marker with the given time to the old-format history files, and saves them. It returns a simulated
// cluster with the state that the upgraded node has at that time.
func (o *oldHistory) upgrade(at time.Duration) *simulated.Site {
	site := simulated.NewSite("c1", monday.Add(at))
	installLicense(site)
	site.Apply(lease.ApplyPolicy{Policy: lease.Policy{Tenant: lease.DefaultTenant, Groups: []lease.PolicyGroup{{Name: "design", Members: []string{"ann"}}}}})
	last := map[string]string{}
	for name := range o.files {
		last[filepath.Dir(name)] = max(last[filepath.Dir(name)], name)
	}
	for _, name := range last {
		o.add(name, at, &logv1.HistoryRecord{Kind: &logv1.HistoryRecord_Mark{Mark: true}})
	}
	o.save()
	return site
}

func (o *oldHistory) filesLeft() int {
	return len(must(filepath.Glob(o.dir+"/*.rec"))) + len(must(filepath.Glob(o.dir+"/denials/*.rec")))
}

func TestUsageTotalsAreCorrectAfterMigratingOldHistoryFiles(t *testing.T) {
	const h, down = time.Hour, 60 * time.Hour
	o := newOldHistory(t)
	o.lease("00000001.rec", "cad", "bob", 9*h, 10*h, 0, 0)
	// The first release stored denials together with leases, and the next release copied the denials to a separate directory.
	o.denial("00000001.rec", 11*h)
	o.index--
	o.denial("denials/00000001.rec", 11*h)
	o.lease("00000001.rec", "cfd", "ann", 20*h, 3*day, 0, 0)
	// The power was off from Friday 18:00 to Monday 06:00.
	o.lease("00000002.rec", "cad", "ann", 4*day+16*h, 7*day+9*h, 0, down)
	o.lease("00000002.rec", "cad", "bob", 7*day+7*h, 7*day+10*h, down, down)
	o.denial("denials/00000001.rec", 7*day+11*h)
	n := open(t, o.upgrade(8*day), history.Config{Dir: o.dir})
	n.maintain()
	c := must(n.read(hv1.Part_PART_GROUP))
	hours := func(key string) float64 {
		return float64(c.totals[key].GetCharged()) / float64(time.Hour.Milliseconds())
	}
	got := fmt.Sprint(c.leases, c.denials, c.summed.Complete(), o.filesLeft(), hours("cad design"), hours("cad "), hours("cfd design"), hours("units design"))
	if want := "4 2 true 0 5 4 52 1040"; got != want {
		t.Errorf("got %s, want %s; the coverage is %+v", got, want, c.summed)
	}
}

func TestMigrationReportsMissingPeriodsOfUsageHistory(t *testing.T) {
	const h = time.Hour
	o := newOldHistory(t)
	o.lease("00000005.rec", "cad", "ann", 1*h, 2*h, 0, 0) // files 00000001.rec to 00000004.rec are missing, as if deleted
	o.lease("00000005.rec", "cad", "ann", 2*h, 3*h, 0, 0)
	o.add("00000005.rec", 5*h, &logv1.HistoryRecord{Kind: &logv1.HistoryRecord_Gap{Gap: true}})
	o.lease("00000005.rec", "cad", "ann", 5*h, 6*h, 0, 0)
	o.files["00000005.rec"] = append(o.files["00000005.rec"], "\x09damaged record"...)
	o.lease("00000006.rec", "cad", "ann", 7*h, 8*h, 0, 0)
	n := open(t, o.upgrade(9*h), history.Config{Dir: o.dir})
	n.maintain()
	var gaps []string
	for _, g := range n.contents().listed.Gaps {
		gaps = append(gaps, fmt.Sprint(g.From.Time().Hour(), "-", g.To.Time().Hour()))
	}
	if got := fmt.Sprint(n.contents().leases, gaps); got != "4 [0-2 3-5 6-8]" {
		t.Errorf("the records and the hours of the gaps are %s", got)
	}
}

// An upgrade deletes no usage records, even if they are past the retention age and take more space in the new format.
func TestInterruptedMigrationResumesAndLosesNoRecords(t *testing.T) {
	const records = 9000
	o := newOldHistory(t)
	for i := range records {
		from := time.Duration(i) * 10 * time.Minute
		o.lease(fmt.Sprintf("%08d.rec", 1+i/3000), "cad", fmt.Sprint("user-", i), from, from+time.Minute, 0, 0)
	}
	site, cfg := o.upgrade(70*day), history.Config{Dir: o.dir, Retention: history.Retention{RecordDays: 7, UsageMiB: 1}}
	// The last file cannot be read at first, so the migration stops after it has stored the other records.
	last := filepath.Join(o.dir, "00000003.rec")
	if err := errors.Join(os.Remove(last), os.Mkdir(last, 0o700)); err != nil {
		t.Fatal(err)
	}
	n := open(t, site, cfg)
	if n.Persist(); n.Maintain(t.Context()) == nil || n.contents().listed.Complete() || o.filesLeft() != 3 {
		t.Fatalf("the interrupted migration left %d files and the coverage %+v", o.filesLeft(), n.contents().listed)
	}
	n.close()
	if err := os.Remove(last); err != nil {
		t.Fatal(err)
	}
	o.save()
	for range 2 {
		n = open(t, site, cfg)
		n.maintain()
		if c := n.contents(); c.leases != records || c.totals["cad "].Charged != records*60_000 || !c.listed.Complete() || o.filesLeft() != 0 {
			t.Errorf("%d records, %v, %d old files, and the coverage %+v", c.leases, c.totals["cad "], o.filesLeft(), c.listed)
		}
		n.close()
	}
}

// One node's history has a gap, and lacks a lease of several days that ended in the gap. Fetching the missing records from a peer
// must correct the usage totals of every day of that lease.
func TestFetchingAMissingLeaseRecordCorrectsTheDailyUsageTotals(t *testing.T) {
	const h = time.Hour
	whole, gapped := newOldHistory(t), newOldHistory(t)
	for _, o := range []*oldHistory{whole, gapped} {
		o.lease("00000001.rec", "cad", "bob", 1*h, 2*h, 0, 0)
		o.lease("00000001.rec", "cad", "bob", 3*day, 3*day+h, 0, 0)
	}
	whole.lease("00000001.rec", "cad", "ann", 10*h, 3*day+10*h, 0, 0)
	gapped.add("00000001.rec", 3*day+10*h, &logv1.HistoryRecord{Kind: &logv1.HistoryRecord_Gap{Gap: true}})
	gapped.upgrade(6 * day)
	site := whole.upgrade(6 * day)
	a, b := open(t, site, history.Config{Dir: whole.dir}), open(t, site, history.Config{Dir: gapped.dir})
	a.maintain()
	b.maintain()
	b.fetch(a)
	b.maintain()
	if c := b.contents(); c.totals["cad "].Charged != (74*h).Milliseconds() || !c.summed.Complete() {
		t.Errorf("the totals are %v, with the coverage %+v", c.totals["cad "], c.summed)
	}
}
