package debuglog

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// followerSite is a site with a debug log file for Follow to read. It must be used in a synctest bubble.
type followerSite struct {
	*site
	path    string
	zone    *time.Location
	sharing Sharing
	problem atomic.Value
	mu      sync.Mutex
	output  strings.Builder // what Follow has written to its logger
}

func newFollowed(t *testing.T) *followerSite {
	s := newSite(t, time.Now())
	return &followerSite{site: s, path: filepath.Join(s.dir, "lmgrd.log"), zone: time.UTC}
}

// pass advances both the synctest clock and the cluster's clock.
func (s *followerSite) pass(d time.Duration) {
	for ; d > 0; d -= 10 * time.Second {
		time.Sleep(10 * time.Second)
		s.Pass(10 * time.Second)
	}
	synctest.Wait()
}

// log appends lines with the current time.
func (s *followerSite) log(lines ...string) {
	f := must(os.OpenFile(s.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600))
	defer f.Close()
	for _, text := range lines {
		fmt.Fprintf(f, "%s (acme) %s  \n", time.Now().UTC().Format(time.TimeOnly), text)
	}
}

func (s *followerSite) start() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	done := make(chan error)
	go func() {
		done <- Follow(ctx, FollowConfig{Client: s.conn, Path: s.path, Zone: s.zone, Sharing: s.sharing, Logger: slog.New(slog.NewTextHandler(s, nil)),
			Problem: func(text string) { s.problem.Store(text) }})
	}()
	return func() { cancel(); <-done }
}

func (s *followerSite) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.output.WriteString(strings.ReplaceAll(string(p), s.dir+string(filepath.Separator), ""))
}

// wantLogged checks how often Follow has logged a text.
func (s *followerSite) wantLogged(times int, text string) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if got := strings.Count(s.output.String(), text); got != times {
		s.t.Errorf("%q was logged %d times, want %d:\n%s", text, got, times, &s.output)
	}
}

// importLag returns the time between the end of the imported period and now.
func (s *followerSite) importLag() time.Duration {
	state := must(pb.NewDebugLogsClient(s.conn).DebugLogState(s.t.Context(), &pb.DebugLogStateRequest{Source: &pb.DebugLogSource{Vendor: "acme"}}))
	return time.Since(time.UnixMilli(state.Imported[len(state.Imported)-1].ToMs))
}

func TestLogTailingSurvivesLogRotationRestartsAndLeaderChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(23*time.Hour + 50*time.Minute)
		s := newFollowed(t)
		path, pass, log, start, problem := s.path, s.pass, s.log, s.start, &s.problem
		stop := start()
		pass(10 * time.Second)
		s.want("true", strings.Contains(fmt.Sprint(problem.Load()), "cannot follow the debug log"))
		log("TIMESTAMP 1/1/2000", `OUT: "cad" ann@ws`)
		log(slices.Repeat([]string{`OUT: "sim" farm@ws`}, 200)...)
		pass(2 * time.Minute)
		s.want("", problem.Load())

		sent, follower := s.records.Load(), s.newStore(history.Retention{})
		s.fetch(follower)
		log(`OUT: "cad" bob@ws`)
		pass(time.Minute)
		s.want("1 1", s.records.Load()-sent, s.fetch(follower))

		// The debug log is renamed, and the license server writes one more line to the old file.
		log(`IN: "cad" bob@ws`)
		s.check(os.Rename(path, path+".1"))
		log(`OUT: "cad" kim@ws`)
		pass(time.Minute)

		// The log is truncated, and has grown again by the next poll.
		s.check(os.Truncate(path, 0))
		log(`IN: "cad" kim@ws`, `DENIED: "cad" eve@ws  (No seats. (-4,342))`, "TIMESTAMP 1/1/2000")
		pass(time.Minute)

		// The log is rotated while no process is tailing it. The next process finds only the last two log files.
		stop()
		log(`OUT: "cad" lee@ws`)
		s.check(os.Rename(path, path+".1"))
		pass(time.Minute)
		log(`IN: "cad" lee@ws`)
		sent, stop = s.records.Load(), start()
		defer func() { stop() }()
		pass(time.Minute)
		s.want("1", s.records.Load()-sent)

		// The leader changes, and midnight passes.
		s.fetch(follower)
		pass(time.Minute)
		s.store.Store(follower)
		pass(4 * time.Minute)
		log(`IN: "cad" ann@ws`)
		pass(2 * time.Minute)
		s.want("ann 1 12m 1 0/0, bob 1 1m 1 0/0, eve 0 0m 0 1/1, kim 1 1m 1 0/0, lee 1 1m 1 0/0", s.sums(&pb.UsageSumsRequest{By: "user", Feature: "cad"}))
		s.want("200", must(s.reports.UsageSums(t.Context(), &pb.UsageSumsRequest{Feature: "sim", From: "2000-01-02T00:01:00Z"})).Sums[0].Peak)
		s.want("", problem.Load())
	})
}

// quietLog is a debug log with little activity. It ends at 12:30 on January 2, 2000, the second day of synctest's clock.
const quietLog = `18:00:00 (lmgrd) TIMESTAMP 1/1/2000
19:00:00 (acme) DENIED: "cad" eve@ws  (No seats. (-4,342))
 0:00:00 (lmgrd) TIMESTAMP 1/2/2000
 6:00:00 (lmgrd) TIMESTAMP 1/2/2000
12:00:00 (lmgrd) TIMESTAMP 1/2/2000
12:30:00 (acme) OUT: "cad" ann@ws
`

func TestTailingAnIdleLogLeavesNoGapInTheUsageHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(day + 15*time.Hour)
		s := newFollowed(t)
		s.write("lmgrd.log", quietLog)
		defer s.start()()
		synctest.Wait()
		s.want("30s", s.importLag())
		for range 5 {
			if s.pass(70 * time.Second); s.importLag() > writeDelay+idleInterval {
				t.Errorf("the last %v are not covered", s.importLag())
			}
		}
	})
}

func TestLogTailingReportsTheStartAndEndOfTheInitialImport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(day + 15*time.Hour)
		s := newFollowed(t)
		s.write("lmgrd.log", quietLog)
		undated := s.write("lmgrd.log.1", "17:00:00 (acme) IN: \"cad\" bob@ws\n")
		s.check(os.Chtimes(undated, time.Now(), time.Now()))
		s.pending.Store(1)
		defer s.start()()
		s.pass(time.Minute)
		s.wantLogged(1, fmt.Sprintf(`msg="importing the debug log" file=lmgrd.log files=1 bytes=%d`, len(quietLog)))
		s.wantLogged(1, "set its modification time")
		s.wantLogged(0, "imported the debug log")
		s.pending.Store(0)
		s.pass(time.Minute)
		s.wantLogged(1, `msg="imported the debug log; following new lines" file=lmgrd.log from="2000-01-01 18:00:00" to="2000-01-02 15:00:30" new_checkouts=1 new_denials=1 skipped_files=1 too_old_lines=0`)
		s.want("<nil>", s.problem.Load())
	})
}

func TestLogImportExplainsHowToFixAWrongTimeZone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(day + 12*time.Hour + 31*time.Minute)
		s := newFollowed(t)
		s.write("lmgrd.log", quietLog)
		const mirror = ": if the server is in another time zone, set TZ to that zone for the mirror"

		s.zone = time.FixedZone("America/Chicago", -6*3600)
		_, err := s.tryImport(Options{Zone: s.zone}, s.path)
		s.want("cannot import "+s.path+": the log ends in the future, at 2000-01-02 12:30:00 in the time zone America/Chicago: if the server is in another time zone, name that zone with --zone", err)
		stop := s.start()
		s.pass(time.Minute)
		stop()
		s.wantLogged(1, "in the time zone America/Chicago"+mirror)

		// Simulate a local time zone whose name is unknown. Its abbreviation is also "Local".
		s.zone = time.FixedZone("Local", 3600)
		defer s.start()()
		s.pass(time.Minute)
		s.log(`IN: "cad" ann@ws`)
		s.pass(time.Minute)
		s.wantLogged(1, "are more than 20 minutes old in the time zone Local (UTC+01:00)"+mirror)
	})
}
