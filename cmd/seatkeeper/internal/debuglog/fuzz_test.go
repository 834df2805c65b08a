package debuglog

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// requestChecker is a mock cluster that checks each append request against the rules that the API documents.
type requestChecker struct {
	grpc.ClientConnInterface
	t    *testing.T
	ends []int64          // for each import, the time up to which it has sent records
	open []map[int64]bool // for each import, the start times of the checkouts that have not ended
}

func (c *requestChecker) Invoke(_ context.Context, _ string, req, reply any, _ ...grpc.CallOption) error {
	r, ok := req.(*pb.DebugLogAppendRequest)
	if !ok {
		state := reply.(*pb.DebugLogStateResponse)
		state.Source, state.NowMs, state.EarliestMs = req.(*pb.DebugLogStateRequest).Source, utc("2025-04-01 00:00:00").UnixMilli(), utc("2025-01-01 00:00:00").UnixMilli()
		return nil
	}
	id := r.ImportId
	if id == 0 {
		c.ends, c.open = append(c.ends, r.FromMs), append(c.open, map[int64]bool{})
		id = int64(len(c.ends))
	}
	midnight := time.UnixMilli(r.FromMs).Truncate(day).Add(day).UnixMilli()
	if r.FromMs != c.ends[id-1] || r.ToMs < r.FromMs || r.ToMs > midnight {
		c.t.Fatalf("the period %d to %d follows %d", r.FromMs, r.ToMs, c.ends[id-1])
	}
	end, open := r.ToMs, c.open[id-1]
	if r.ToMs == r.FromMs {
		end = midnight
	}
	for _, x := range r.Checkouts {
		if x.Count < 1 || x.StartMs >= end || x.EndMs != 0 && (x.EndMs < max(x.StartMs, r.FromMs) || x.EndMs >= end) || !validNames(x.Feature, x.User, x.Host) ||
			x.StartMs < r.FromMs && r.ImportId != 0 && r.ToMs != r.FromMs && len(r.Checkouts) < 100 && !open[x.StartMs] {
			c.t.Fatalf("%v is sent for %d to %d", x, r.FromMs, r.ToMs)
		}
		open[x.StartMs] = x.EndMs == 0
	}
	for i, x := range r.Denials {
		if x.TimeMs < r.FromMs || x.TimeMs >= end || x.QueuedMs > x.TimeMs || i > 0 && x.TimeMs <= r.Denials[i-1].TimeMs {
			c.t.Fatalf("%v is sent for %d to %d", x, r.FromMs, r.ToMs)
		}
	}
	c.ends[id-1], reply.(*pb.DebugLogAppendResponse).ImportId = r.ToMs, id
	return nil
}

// FuzzImport imports two arbitrary files as debug logs. The import must either fail or send only valid requests to the cluster.
func FuzzImport(f *testing.F) {
	first, second, _ := strings.Cut(restartsLog, "\n11:")
	f.Add(first, "11:"+second)
	f.Add(queueLog, restartsLog)
	f.Add(mondayLog, tuesdayLog)
	f.Add("\xff\xfe8\x00:\x00", "\x1f\x8b")
	zone, dir := must(time.LoadLocation("Europe/Berlin")), f.TempDir()
	f.Fuzz(func(t *testing.T, a, b string) {
		paths := []string{filepath.Join(dir, "a"), filepath.Join(dir, "b")}
		for i, text := range []string{a, b} {
			if err := os.WriteFile(paths[i], []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		_, _ = Import(t.Context(), Options{Client: &requestChecker{t: t}, Zone: zone, Server: "lic1"}, paths)
	})
}

// FuzzParseLine checks that every usage line that parseLine accepts has values that the cluster would accept too.
func FuzzParseLine(f *testing.F) {
	for text := range strings.Lines(restartsLog + queueLog + tuesdayLog) {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		text, _ := decodeLine(data, nil)
		l, ok := parseLine(text)
		if ok && (l.clock < 0 || l.clock >= day || l.kind >= out && (l.count < 1 || l.feature == "" || l.vendor == "" || l.kind == denied && l.reason == "")) {
			t.Errorf("%q gives %+v", data, l)
		}
	})
}
