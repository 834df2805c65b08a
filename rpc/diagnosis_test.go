package rpc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/diagnosis"
	"github.com/seatkeeper/seatkeeper/rpc/logbuffer"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// bufferedLog returns a logger, the in-memory buffer of its recent lines, and a buffer that receives its regular output.
func bufferedLog(level hclog.Level) (hclog.InterceptLogger, *logbuffer.Buffer, *bytes.Buffer) {
	var out bytes.Buffer
	log := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "test", Level: level, Output: &out})
	logs := logbuffer.New(level)
	log.RegisterSink(logs)
	return log, logs, &out
}

// nextLogLine returns the next log line that a node streams in response to the Monitor call.
func nextLogLine(t *testing.T, s grpc.ServerStreamingClient[pb.MonitorResponse]) string {
	t.Helper()
	m, err := s.Recv()
	if err != nil {
		t.Fatal(err)
	}
	return m.GetLine()
}

func TestLogMonitorStreamsRecentAndNewLines(t *testing.T) {
	log, logs, out := bufferedLog(hclog.Info)
	a := startAPI(t, newFakeNode(t), func(c *Config) { c.Diagnosis.Log = logs })
	for i := range 5 {
		log.Named("sub").Info("before", "n", i)
	}
	log.Debug("never kept")
	stream, err := pb.NewDiagnosisClient(a.dial(t)).Monitor(t.Context(), &pb.MonitorRequest{Level: "debug", Recent: 2, Follow: true})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"test.sub: before: n=3", "n=4"} {
		if got := nextLogLine(t, stream); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
	log.Debug("deeper", "n", 1)
	log.Trace("too deep")
	log.Warn("plain")
	for _, want := range []string{"[DEBUG] test: deeper: n=1", "[WARN]  test: plain"} {
		if got := nextLogLine(t, stream); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
	if strings.Contains(out.String(), "deeper") {
		t.Error("a reader's level changed what is written to the log file")
	}
	if kept, _, _ := logs.Recent(hclog.Trace, logbuffer.Lines, false); strings.Contains(strings.Join(kept, ""), "deeper") {
		t.Error("a reader's level changed what is buffered for other readers")
	}
	// Each reader of the log stream gets the log level that it requested, regardless of the levels of other readers.
	calm, err := pb.NewDiagnosisClient(a.dial(t)).Monitor(t.Context(), &pb.MonitorRequest{Level: "warn", Recent: 1, Follow: true})
	if err != nil {
		t.Fatal(err)
	}
	if got := nextLogLine(t, calm); !strings.Contains(got, "plain") {
		t.Errorf("the newest line of its level is %q", got)
	}
	log.Debug("for the other")
	log.Warn("for both")
	if got := nextLogLine(t, calm); !strings.Contains(got, "for both") {
		t.Errorf("the reader that requested warnings got %q", got)
	}
	if stream, err = pb.NewDiagnosisClient(a.dial(t)).Monitor(t.Context(), &pb.MonitorRequest{Level: "loud"}); err != nil {
		t.Fatal(err)
	}
	if _, err = stream.Recv(); err == nil || !strings.Contains(err.Error(), "use trace") {
		t.Errorf("an invalid level: %v", err)
	}
}

// A log line can quote invalid UTF-8 from an untrusted client, or be truncated in the middle of a character. Neither may
// break a reader's stream.
func TestLogMonitorHandlesLinesWithInvalidUTF8(t *testing.T) {
	log, logs, _ := bufferedLog(hclog.Info)
	a := startAPI(t, newFakeNode(t), func(c *Config) { c.Diagnosis.Log = logs })
	log.Info("noise \xff\xfe here")
	log.Info(strings.Repeat("ü", logbuffer.LogLineBytes))
	// Either this log line or the previous one is truncated in the middle of a character.
	log.Info("x" + strings.Repeat("ü", logbuffer.LogLineBytes))
	log.Info("after")
	stream, err := pb.NewDiagnosisClient(a.dial(t)).Monitor(t.Context(), &pb.MonitorRequest{Recent: 10})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"noise \uFFFD here", "üü", "xüü", "after"} {
		if got := nextLogLine(t, stream); !strings.Contains(got, want) {
			t.Errorf("got %.80q, want %q in it", got, want)
		}
	}
}

func TestSlowLogReaderIsDisconnectedAndToldHowManyLinesItMissed(t *testing.T) {
	log, logs, _ := bufferedLog(hclog.Info)
	a := startAPI(t, newFakeNode(t), func(c *Config) { c.Diagnosis.Log = logs })
	// Small flow-control windows keep the connection from buffering many unread lines.
	cc, err := grpc.NewClient("passthrough:///"+a.addr, grpc.WithNoProxy(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithStaticStreamWindowSize(64<<10), grpc.WithStaticConnWindowSize(64<<10))
	if err != nil {
		t.Fatal(err)
	}
	defer cc.Close()
	stream, err := pb.NewDiagnosisClient(cc).Monitor(t.Context(), &pb.MonitorRequest{Follow: true})
	if err != nil {
		t.Fatal(err)
	}
	watchers := func() float64 {
		var m dto.Metric
		if err := logs.Metrics()[0].(prometheus.Gauge).Write(&m); err != nil {
			t.Fatal(err)
		}
		return m.GetGauge().GetValue()
	}
	eventually(t, "the reader is registered", func() bool { return watchers() == 1 })
	start, lines := time.Now(), 20*logbuffer.Backlog
	for i := range lines {
		log.Info("line", "n", i, "pad", strings.Repeat("x", 1000))
	}
	if took := time.Since(start); took > testTimeout {
		t.Errorf("logging took %s: it waited for the reader", took)
	}
	got, said := 0, uint64(0)
	for {
		m, err := stream.Recv()
		if err != nil {
			if errors.Is(err, io.EOF) || !strings.Contains(err.Error(), "too slow") {
				t.Errorf("the stream ends with %v", err)
			}
			break
		}
		if m.GetDropped() > 0 {
			said = m.GetDropped()
			if !strings.Contains(m.GetLine(), fmt.Sprintf("(dropped lines: %d)", said)) {
				t.Errorf("last line %q", m.GetLine())
			}
			continue
		}
		if !strings.Contains(m.GetLine(), fmt.Sprintf("n=%d ", got)) {
			t.Fatalf("line %d is %.80q, so a line is missing", got, m.GetLine())
		}
		got++
	}
	if said == 0 || got+int(said) != lines {
		t.Errorf("%d lines arrived and %d were reported as dropped, of %d", got, said, lines)
	}
	eventually(t, "the reader is unregistered", func() bool { return watchers() == 0 })
}

func TestDiagnosticDataCollectionSendsProfilesAndRefusesInvalidRequests(t *testing.T) {
	a := startAPI(t, newFakeNode(t), func(c *Config) {
		c.Diagnosis.Settings = func() []diagnosis.Setting { return []diagnosis.Setting{{Key: "name", Value: "n1", Source: "default"}} }
	})
	client := pb.NewDiagnosisClient(a.dial(t))
	collect := func(part string, seconds uint32) (string, error) {
		stream, err := client.Collect(t.Context(), &pb.CollectRequest{Part: part, Seconds: seconds})
		if err != nil {
			t.Fatal(err)
		}
		var all strings.Builder
		for {
			m, err := stream.Recv()
			if errors.Is(err, io.EOF) {
				return all.String(), nil
			}
			if err != nil {
				return all.String(), err
			}
			all.Write(m.GetData())
		}
	}
	for part, want := range map[string]string{"goroutines": "goroutine profile: total", "heap": "\x1f\x8b", "cpu": "\x1f\x8b",
		"metrics": "seatkeeper_rpc_connections", "settings": `"key":"name"`} {
		if got, err := collect(part, 1); err != nil || !strings.Contains(got, want) {
			t.Errorf("%s: %v, %.100q", part, err, got)
		}
	}
	for part, want := range map[string]string{"cmdline": "use goroutines", "": "use goroutines", "cpu": "must be 1 to 60"} {
		const seconds = 61
		if _, err := collect(part, seconds); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q for %d s: %v", part, seconds, err)
		}
	}
	if got := a.get(t, "/debug/pprof/heap"); got.status != 200 || !strings.HasPrefix(got.text, "\x1f\x8b") {
		t.Errorf("heap by HTTP: %d", got.status)
	}
	if got := a.get(t, "/debug/pprof/cmdline"); got.status != 404 {
		t.Errorf("command line by HTTP: %d", got.status)
	}
}

func TestRuntimeProfilingRequiresTheOperatorOrAdminRole(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	node.createToken(t, access.Token{Role: access.Admin})
	for role, want := range map[access.Role]int{access.Viewer: 403, access.Client: 403, access.Operator: 200, access.Admin: 200} {
		token := node.createToken(t, access.Token{Role: role})
		if got := a.call(t, "GET", "/debug/pprof/goroutine", "", "Authorization", "Bearer "+token); got.status != want {
			t.Errorf("%s: %d, want %d", role, got.status, want)
		}
	}
	if got := a.get(t, "/debug/pprof/goroutine"); got.status != 401 {
		t.Errorf("no token: %d, want 401", got.status)
	}
}

func TestNodeDiagnosisProbesConnectionsToTheOtherNodesOfARealCluster(t *testing.T) {
	_, verifier, err := license.GenerateKey("acme")
	if err != nil {
		t.Fatal(err)
	}
	addresses := startCluster(t, verifier)
	client := func(address string) pb.DiagnosisClient {
		cc, err := grpc.NewClient("passthrough:///"+address, grpc.WithNoProxy(), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cc.Close() })
		return pb.NewDiagnosisClient(cc)
	}
	first := client(addresses[0])
	eventually(t, "a cluster whose nodes all reach each other", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		x, err := first.Examine(ctx, &pb.ExamineRequest{Probe: true})
		if err != nil || x.GetClusterId() == "" || len(x.GetRaftState().GetMembers()) != 3 || len(x.GetProbes()) != 8 {
			return false
		}
		for _, p := range x.GetProbes() {
			if p.GetError() != "" || p.GetPort() == "api" && (p.GetAnsweredId() != p.GetId() || p.GetClusterId() != x.GetClusterId()) {
				return false
			}
		}
		return x.GetDisk().GetFsyncs() > 0 && x.GetDisk().GetError() == "" && x.GetRaftState().GetLeader() != ""
	})
	c1, err := first.Clock(t.Context(), &pb.ClockRequest{})
	if err != nil {
		t.Fatal(err)
	}
	c2, err := first.Clock(t.Context(), &pb.ClockRequest{})
	if err != nil || c2.GetMonoNs() <= c1.GetMonoNs() || time.Since(time.Unix(0, c2.GetWallNs())).Abs() > time.Minute {
		t.Errorf("clocks %v, then %v: %v", c1, c2, err)
	}
}
