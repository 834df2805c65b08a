package debuglog

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestFollow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(23*time.Hour + 50*time.Minute)
		s := newSite(t, time.Now())
		path := filepath.Join(s.dir, "lmgrd.log")
		// pass lets time pass for the cluster too.
		pass := func(d time.Duration) {
			for ; d > 0; d -= 10 * time.Second {
				time.Sleep(10 * time.Second)
				s.Pass(10 * time.Second)
			}
			synctest.Wait()
		}
		log := func(lines ...string) {
			f := must(os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600))
			defer f.Close()
			for _, text := range lines {
				fmt.Fprintf(f, "%s (acme) %s  \n", time.Now().UTC().Format(time.TimeOnly), text)
			}
		}
		var problem atomic.Value
		start := func() (stop func()) {
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error)
			go func() {
				done <- Follow(ctx, FollowConfig{Client: s.conn, Path: path, Zone: time.UTC, Problem: func(text string) { problem.Store(text) }})
			}()
			return func() { cancel(); <-done }
		}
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

		// The log is renamed, and the server writes one more line to the old file.
		log(`IN: "cad" bob@ws`)
		s.check(os.Rename(path, path+".1"))
		log(`OUT: "cad" kim@ws`)
		pass(time.Minute)

		// The log is truncated, and has grown again by the next poll.
		s.check(os.Truncate(path, 0))
		log(`IN: "cad" kim@ws`, `DENIED: "cad" eve@ws  (No seats. (-4,342))`, "TIMESTAMP 1/1/2000")
		pass(time.Minute)

		// No follower runs while the log is rotated, and the standby has only the last two files.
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
