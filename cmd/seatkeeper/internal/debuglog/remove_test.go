package debuglog

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func (s *site) imports(tenant string) []*pb.DebugLogImport {
	return must(pb.NewDebugLogsClient(s.conn).DebugLogList(s.t.Context(), &pb.DebugLogListRequest{Tenant: tenant})).Imports
}

// describeImports describes a tenant's debug log imports as "TENANT VENDOR SERVER HOST FROM-TO MISSING".
func (s *site) describeImports(tenant string) string {
	var rows []string
	format := func(at millis) string { return time.UnixMilli(at).UTC().Format("02T15:04") }
	for _, x := range s.imports(tenant) {
		rows = append(rows, fmt.Sprintf("%s %s %s %s %s-%s %t", x.Tenant, x.Source.Vendor, x.Source.Server, x.Source.Host, format(x.FromMs), format(x.ToMs), x.Missing))
	}
	return strings.Join(rows, ", ")
}

func TestImportsAreListedByTenant(t *testing.T) {
	s := newSite(t, march)
	s.importLogs(Options{Server: "eu"}, mondayLog)
	s.importLogs(Options{Server: "us", Tenant: "lab"}, lastLog)
	s.want("lab acme us  11T06:00-11T10:00 false", s.describeImports("lab"))
	s.want("default acme eu  10T20:00-10T23:00 false, lab acme us  11T06:00-11T10:00 false", s.describeImports(""))
	s.want(march.String(), time.UnixMilli(s.imports("")[0].ImportedMs).UTC().Truncate(time.Second))
}

func (s *site) tryRemove(tenant string, ids ...int64) (*pb.DebugLogRemoveResponse, error) {
	return pb.NewDebugLogsClient(s.conn).DebugLogRemove(s.t.Context(), &pb.DebugLogRemoveRequest{Tenant: tenant, Ids: ids})
}

func (s *site) remove(tenant string, ids ...int64) *pb.DebugLogRemoveResponse {
	return must(s.tryRemove(tenant, ids...))
}

// sync sends the DebugLogSync request with which the import command finishes an import.
func (s *site) sync() {
	must(pb.NewDebugLogsClient(s.conn).DebugLogSync(s.t.Context(), &pb.DebugLogSyncRequest{}))
}

func TestDryRunReturnsTheSummaryOfARealImportButStoresNothing(t *testing.T) {
	s := newSite(t, march)
	s.importLogs(Options{}, mondayLog)
	before := s.describeImports("")
	s.records.Store(0)
	preview := s.importLogs(Options{DryRun: true}, mondayLog, tuesdayLog, lastLog)
	s.want(before+" 0", s.describeImports(""), s.records.Load())
	s.want(fmt.Sprint(preview), s.importLogs(Options{}, mondayLog, tuesdayLog, lastLog))
}

func TestRemovingAnImportRestoresTheRecordsThatItReplaced(t *testing.T) {
	s := mirroredSite(t)
	const polled = "ann 1 180m 1 0/0, job 1 60m 1 0/0"
	const logged = "ann 1 181m 1 0/0, eve 0 0m 0 1/1, job 1 58m 1 0/0, kim 1 2m 1 0/0, old 1 90m 3 0/0"
	s.Pass(48 * time.Hour)
	s.wantSums("user", polled)
	s.importLogs(Options{}, lic1Log)
	s.wantSums("user", logged)
	s.importLogs(Options{Replace: true}, strings.ReplaceAll(lic1Log, "kim", "lee"))
	s.wantSums("user", strings.ReplaceAll(logged, "kim", "lee"))
	imports := s.imports("")
	s.remove("", imports[1].Id)
	s.wantSums("user", logged)
	s.remove("", imports[0].Id)
	s.wantSums("user", polled)
	s.want("", s.describeImports(""))
	s.importLogs(Options{}, lic1Log)
	s.wantSums("user", logged)
}

func TestImportRemovalRejectsUnknownIDsAndOtherTenants(t *testing.T) {
	s := newSite(t, march)
	s.importLogs(Options{}, mondayLog)
	s.importLogs(Options{Tenant: "lab"}, mondayLog)
	own, other := s.imports("default")[0].Id, s.imports("lab")[0].Id
	for _, ids := range [][]int64{nil, {other}, {own, 7}} {
		if _, err := s.tryRemove("", ids...); err == nil {
			t.Errorf("%v was removed", ids)
		}
	}
	s.want("1", len(s.remove("", own, own).Removed))
	s.want("lab acme   10T20:00-10T23:00 false", s.describeImports(""))
}

// usersInSQLCopy exports the history to an SQLite file, and returns the users in its records and summaries.
func (s *site) usersInSQLCopy() (users string) {
	path := filepath.Join(s.t.TempDir(), "copy.db")
	db := must(history.NewCopy(path))
	s.backUp(db.Add)
	must(db.Finish(s.t.Context(), 0))
	s.check(db.Close())
	copied := must(sql.Open("sqlite", path))
	defer copied.Close()
	s.check(copied.QueryRow(`SELECT group_concat(user) FROM
		(SELECT user FROM ended_leases UNION SELECT user FROM denied_attempts UNION SELECT name FROM daily_usage WHERE grouped_by = 'user')`).Scan(&users))
	return users
}

func TestRemovedImportStaysRemovedOnEveryNodeAndAfterARestore(t *testing.T) {
	s := newSite(t, march)
	leader, follower := s.store.Load(), s.newStore(history.Retention{})
	downDir := t.TempDir()
	down := s.Open(history.Config{Dir: downDir})
	s.importLogs(Options{}, strings.ReplaceAll(oneHourLog("beta sim kim@c"), "2/10/", "2/9/"))
	s.importLogs(Options{}, mondayLog+tuesdayLog+lastLog)
	s.fetch(follower)
	s.fetch(down)
	s.Close(down)
	var backup []*history.Chunk
	s.backUp(func(c *history.Chunk) error { backup = append(backup, proto.CloneOf(c)); return nil })
	before := must(leader.Inventory(t.Context()))
	before.Changes = nil // a copy of the history omits them

	s.remove("", s.imports("")[1].Id)
	s.want("kim", s.usersInSQLCopy())
	returned := s.Open(history.Config{Dir: downDir})
	t.Cleanup(returned.Close)
	restored := s.newStore(history.Retention{})
	for _, store := range []*history.Store{leader, restored} {
		in := store.NewImport()
		for _, c := range backup {
			s.check(in.Add(t.Context(), c))
		}
	}
	for _, store := range []*history.Store{leader, follower, returned, restored} {
		s.store.Store(store)
		s.wantSums("user", "kim 1 60m 1 0/0")
		s.want("kim 09T09:00-09T10:00 normal <nil>", s.leases(), store.LostLogs())
		s.want("[]", must(store.Wanted(t.Context(), before)))
		after := must(store.Inventory(t.Context()))
		for _, day := range []string{"2025-02-10 00:00:00", "2025-02-11 00:00:00"} {
			if date := lease.DateOf(utc(day)); after.Summaries[date] >= before.Summaries[date] {
				t.Errorf("the summary of %s was not computed again", day)
			}
		}
	}
	s.Close(returned)
	db := must(sql.Open("sqlite", history.FileOf(downDir, "c1")))
	defer db.Close()
	var records int
	s.check(db.QueryRow("SELECT (SELECT count(*) FROM leases) + (SELECT count(*) FROM denials)").Scan(&records))
	s.want("1", records)
}

func TestRemovingALogImportKeepsDailyTotalsWhoseRecordsHaveExpired(t *testing.T) {
	s := newSite(t, utc("2025-02-12 12:00:00"), history.Retention{RecordDays: 3})
	s.importLogs(Options{}, oneHourLog("beta sim kim@c"))
	s.importLogs(Options{}, mondayLog+tuesdayLog+lastLog)
	s.maintain()
	s.Pass(48 * time.Hour)
	s.maintain()
	response := s.remove("", s.imports("")[1].Id)
	s.want("2025-02-11 00:00:00", time.UnixMilli(response.SummariesKeptUntilMs).UTC().Format(time.DateTime))
	s.maintain()
	s.want("sim 1 60m 1 0/0", s.sums(&pb.UsageSumsRequest{Vendor: "beta"}))
	s.want("", s.sums(&pb.UsageSumsRequest{From: "2025-02-11T00:00:00Z"}))
}

func TestNodeReportsAGapAndAnAlarmForLostImportedRecords(t *testing.T) {
	for name, cure := range map[string]func(*site){
		"remove": func(s *site) { s.remove("", s.imports("")[0].Id) },
		"import again": func(s *site) {
			s.importLogs(Options{}, mondayLog, tuesdayLog, lastLog)
			s.wantSums("user", threeFileSums)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, march)
			// This store simulates a node that has lost the imported records, and has only what it can rebuild from the Raft log.
			empty := s.newStore(history.Retention{})
			must(s.store.Load().Inventory(t.Context())) // waits until the history database is ready
			s.fetch(empty)
			s.importLogs(Options{}, mondayLog, tuesdayLog, lastLog)
			s.sync()
			s.want("<nil>", s.store.Load().LostLogs())
			s.store.Store(empty)
			const lost = "missing 02-10T20:00 02-11T10:00"
			gaps := func() string {
				req := &pb.UsageSumsRequest{From: "2025-02-10T00:00:00Z", To: "2025-02-12T00:00:00Z"}
				return gapsOf(must(s.reports.UsageSums(t.Context(), req)).Coverage)
			}
			if got := gaps(); !strings.Contains(got, lost) {
				t.Errorf("the gaps are %s", got)
			}
			if err := empty.LostLogs(); err == nil || !strings.Contains(err.Error(), "between 2025-02-10 20:00:00 and 2025-02-11 10:00:00") {
				t.Errorf("the alarm is %v", err)
			}
			s.want("default acme   10T20:00-11T10:00 true", s.describeImports(""))
			cure(s)
			s.want("false <nil>", strings.Contains(gaps(), lost), empty.LostLogs())
		})
	}
}
