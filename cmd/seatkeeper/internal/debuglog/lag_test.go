package debuglog

import (
	"database/sql"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// These tests cover the time between the last imported line of a debug log and now. For that time, the only source of usage
// is the mirror, which polls the license server.

const logStart = " 7:00:00 (lmgrd) FlexNet Licensing (v11) started on lic1 (linux) (2/10/2025)\n"

// annCheckouts builds the result of one poll of a third-party license server. Its arguments are the IDs of the checkouts by the
// user ann that have ended and begun since the last poll.
func annCheckouts(ended []uint64, begun ...uint64) lease.ExternalChange {
	c := pool("27000@lic1", ended)
	for _, id := range begun {
		c.Begun = append(c.Begun, lease.ExternalCheckout{ID: id, User: "ann", Host: "ws", Count: 1})
	}
	return c
}

// wantCheckouts checks three counts: the checkouts in the usage totals, the ended leases, and the requests in a capacity plan.
func (s *site) wantCheckouts(want string) {
	s.t.Helper()
	sums := must(s.reports.UsageSums(s.t.Context(), &pb.UsageSumsRequest{})).Sums
	s.want(want, sums[0].Checkouts, strings.Count(s.leases(), "-"), s.plan("").Requests)
}

func TestPolledCheckoutIsNotCountedAgainWhenItsLogLineIsImportedLater(t *testing.T) {
	const out, in = ` (acme) OUT: "cad" ann@ws` + "\n", ` (acme) IN: "cad" ann@ws` + "\n"
	start := func(t *testing.T, at string) (*site, *mirror) {
		s := newSite(t, utc("2025-02-10 "+at))
		m := s.startMirror(3 * time.Hour)
		m.poll(0, annCheckouts(nil))
		return s, m
	}
	t.Run("polling sees the checkout and the checkin after the log", func(t *testing.T) {
		s, m := start(t, "08:00:00")
		log := logStart + "8:00:10" + out
		m.poll(30*time.Second, annCheckouts(nil, 1))
		s.importLogs(Options{}, log)
		s.wantCheckouts("1 0 1")
		s.Pass(10*time.Minute - 10*time.Second)
		s.importLogs(Options{}, log+"8:10:10"+in)
		s.wantCheckouts("1 1 1")
		m.poll(10*time.Second, annCheckouts([]uint64{1}))
		s.wantCheckouts("1 1 1")
		s.wantSums("", "cad 1 10m 1 0/0")

		path := filepath.Join(s.dir, "copy.db")
		db := must(history.NewCopy(path))
		s.backUp(db.Add)
		must(db.Finish(t.Context(), 0))
		s.check(db.Close())
		copied := must(sql.Open("sqlite", path))
		defer copied.Close()
		var rows int
		s.check(copied.QueryRow("SELECT count(*) FROM ended_leases").Scan(&rows))
		s.want("1", rows)
	})
	t.Run("the mirror starts after the last line", func(t *testing.T) {
		s, m := start(t, "08:00:00")
		m.poll(0, annCheckouts(nil, 1))
		s.importLogs(Options{}, logStart+"7:10:00"+out+"7:59:30 (lmgrd) TIMESTAMP 2/10/2025\n")
		s.Pass(time.Second)
		s.wantCheckouts("1 0 1")
	})
	t.Run("further checkouts of the same user count", func(t *testing.T) {
		s, m := start(t, "08:00:00")
		m.poll(30*time.Second, annCheckouts(nil, 1))
		s.importLogs(Options{}, logStart+"8:00:10"+out)
		m.poll(30*time.Second, annCheckouts(nil, 2))
		s.wantCheckouts("2 0 2")
		m.poll(30*time.Second, annCheckouts([]uint64{1, 2}))
		s.wantCheckouts("2 2 2")
	})
	t.Run("the program restarts between two polls", func(t *testing.T) {
		s, m := start(t, "08:00:00")
		m.poll(30*time.Second, annCheckouts(nil, 1))
		m.poll(30*time.Second, annCheckouts([]uint64{1}, 2))
		s.importLogs(Options{}, logStart+"8:00:10"+out+"8:00:40"+in+"8:00:45"+out)
		s.wantCheckouts("2 1 2")
	})
	t.Run("midnight passes between the log line and the poll", func(t *testing.T) {
		s, m := start(t, "23:59:00")
		m.poll(70*time.Second, annCheckouts(nil, 1))
		s.importLogs(Options{}, logStart+"23:59:50"+out)
		s.wantCheckouts("1 0 1")
		m.poll(time.Hour, annCheckouts([]uint64{1}))
		s.Pass(48 * time.Hour)
		s.wantSums("", "cad 1 60m 1 0/0")
	})
}

func (s *site) renewalOfCad() *pb.RenewalPool {
	return must(s.reports.Renewal(s.t.Context(), &pb.RenewalRequest{Feature: "cad"})).Pools[0]
}

func TestRenewalReportFlagsIncompleteUsageOnlyForLongGapsInTheDebugLog(t *testing.T) {
	const use = "7:10:00 (acme) OUT: \"cad\" ann@ws\n7:20:00 (acme) IN: \"cad\" ann@ws\n"
	s := newSite(t, utc("2025-02-10 08:00:00"))
	m := s.startMirror(time.Hour)
	m.poll(0, annCheckouts(nil))
	s.importLogs(Options{}, logStart+use+"7:59:30 (lmgrd) TIMESTAMP 2/10/2025\n")
	m.poll(8 * time.Second)
	s.want("false", s.renewalOfCad().LowerBound)
	m.poll(10 * time.Minute) // ten minutes pass in which no debug log lines are imported
	s.want("true", s.renewalOfCad().LowerBound)

	s.importLogs(Options{}, logStart+use+"8:07:00 (lmgrd) TIMESTAMP 2/10/2025\n")
	s.want("false", s.renewalOfCad().LowerBound)
	for range 14 {
		m.poll(30 * time.Minute)
	}
	s.importLogs(Options{}, strings.Replace(logStart, " 7:00", "15:09", 1)+"15:09:30 (acme) OUT: \"cad\" bob@ws\n")
	s.want("true", s.renewalOfCad().LowerBound)
}

func TestRenewalReportRecommendsASeatCountOnlyAfter21DaysOfData(t *testing.T) {
	s := newSite(t, utc("2025-02-01 08:00:00"))
	s.Pass(10 * 24 * time.Hour)
	m := s.startMirror(3 * time.Hour)
	m.poll(0, annCheckouts(nil))
	m.poll(time.Second)
	r := must(s.reports.Renewal(t.Context(), &pb.RenewalRequest{}))
	s.want("true true", r.Pools[0].Recommended == nil, strings.Contains(strings.Join(r.Notes, " "), "less than 21 days"))
	for range 21*12 - 1 {
		m.poll(2 * time.Hour)
	}
	s.want("true", s.renewalOfCad().Recommended == nil)
	m.poll(2 * time.Hour)
	s.want("false", s.renewalOfCad().Recommended == nil)
}

func TestHoursAtCapacityAreUnknownIfTheSeatCountIsUnknown(t *testing.T) {
	s := newSite(t, utc("2025-02-11 12:00:00"))
	s.startMirror(time.Hour).poll(0, annCheckouts(nil))
	s.importLogs(Options{}, lic1Log)
	s.want("true", s.renewalOfCad().GetHoursAtCapacity() > 0)
	s.ApplyAfter(time.Minute, lease.RemoveMirror{Tenant: lease.DefaultTenant, Name: "m"})
	s.want("true true", s.renewalOfCad().SeatsUnknown, s.renewalOfCad().HoursAtCapacity == nil)
}
