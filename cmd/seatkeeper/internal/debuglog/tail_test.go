package debuglog

import (
	"bytes"
	"compress/gzip"
	"context"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// copyTruncate rotates the log as the copytruncate option of logrotate does. It makes no copy if the suffix is empty.
func (s *followerSite) copyTruncate(suffix string) {
	data := must(os.ReadFile(s.path))
	if suffix == ".1.gz" {
		var zipped bytes.Buffer
		w := gzip.NewWriter(&zipped)
		must(w.Write(data))
		s.check(w.Close())
		data = zipped.Bytes()
	}
	if suffix != "" {
		s.write("lmgrd.log"+suffix, string(data))
	}
	s.check(os.Truncate(s.path, 0))
}

func TestLogTailingReadsTheRestOfATruncatedLogFromItsRotatedCopy(t *testing.T) {
	for name, suffix := range map[string]string{"plain": ".1", "compressed": ".1.gz", "no copy": ""} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(day + 15*time.Hour)
				s := newFollowed(t)
				s.write("lmgrd.log", quietLog)
				defer s.start()()
				s.pass(time.Minute)
				s.write("lmgrd.log.0", string(bytes.Repeat([]byte("15:01:00 (acme) OUT: \"sim\" other@ws\n"), 20)))
				s.log(`OUT: "sim" bob@ws`)
				s.copyTruncate(suffix)
				s.log(`OUT: "sim" kim@ws`)
				s.pass(time.Minute)
				s.log(`IN: "sim" bob@ws`, `IN: "sim" kim@ws`)
				s.pass(time.Minute)
				want, warnings := "bob 1 1m 1 0/0, kim 1 1m 1 0/0", 0
				if suffix == "" {
					want, warnings = "kim 1 1m 1 0/0", 1
				}
				s.want(want, s.sums(&pb.UsageSumsRequest{By: "user", Feature: "sim"}))
				s.wantLogged(warnings, "no rotated copy was found")
			})
		})
	}
}

// beforeCall calls a function before each call to the cluster.
type beforeCall struct {
	grpc.ClientConnInterface
	do func()
}

func (c beforeCall) Invoke(ctx context.Context, method string, req, reply any, opts ...grpc.CallOption) error {
	c.do()
	return c.ClientConnInterface.Invoke(ctx, method, req, reply, opts...)
}

func TestLogTailingHandlesTruncationWhileImportingOlderLogFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(day + 15*time.Hour)
		s := newFollowed(t)
		s.write("lmgrd.log.2", quietLog)
		s.log("TIMESTAMP 1/2/2000", `DENIED: "sim" bob@ws  (No seats. (-4,342))`)
		s.conn = beforeCall{s.conn, sync.OnceFunc(func() { s.copyTruncate(".1") })}
		defer s.start()()
		s.pass(2 * time.Minute)
		s.want("bob 0 0m 0 1/1", s.sums(&pb.UsageSumsRequest{By: "user", Feature: "sim"}))
	})
}
