package diagnosis

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"runtime/pprof"
	"strconv"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/common/expfmt"
	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/gateway"
	"github.com/seatkeeper/seatkeeper/rpc/logbuffer"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Limits of the diagnostic data that Collect sends.
const (
	// maxCollects limits concurrent Collect calls, because profiling slows the node down.
	maxCollects = 2
	// maxCollectSeconds limits the length of a CPU profile, because profiling slows the node down.
	maxCollectSeconds = 60
	// maxCollected limits the size of one diagnostic download, such as a profile, because the data is held in memory.
	maxCollected = 16 << 20
	// collectChunk is the size of one message.
	collectChunk = 64 << 10
)

// profiles maps the names that Collect accepts to Go runtime profiles. The debug field selects the output format. 0 is
// the binary format of go tool pprof, and 1 is text with identical stacks grouped.
var profiles = map[string]struct {
	name  string
	debug int
}{"goroutines": {"goroutine", 1}, "heap": {"heap", 0}, "allocs": {"allocs", 0}, "mutex": {"mutex", 0}, "block": {"block", 0}}

// Collect implements pb.DiagnosisServer.
func (d *Service) Collect(r *pb.CollectRequest, stream grpc.ServerStreamingServer[pb.CollectResponse]) error {
	if to, err := d.relayFor(stream.Context()); err != nil {
		return err
	} else if to != nil {
		return relayStream(d.api, to, r, stream, to.Collect)
	}
	write := func(p []byte) (int, error) {
		m := &pb.CollectResponse{Data: append([]byte(nil), p...)}
		if err := d.api.Within(gateway.WriteTimeout, func() error { return stream.Send(m) }); err != nil {
			return 0, err
		}
		return len(p), nil
	}
	return d.collect(stream.Context(), r, write)
}

func (d *Service) collect(ctx context.Context, r *pb.CollectRequest, write func([]byte) (int, error)) error {
	select {
	case d.collecting <- struct{}{}:
		defer func() { <-d.collecting }()
	default:
		return apierror.Overloaded(fmt.Sprintf("%d diagnostic downloads are already in progress; try again later", maxCollects))
	}
	w := &boundedWriter{write: write, left: maxCollected}
	if p, ok := profiles[r.GetPart()]; ok {
		return pprof.Lookup(p.name).WriteTo(w, p.debug)
	}
	switch r.GetPart() {
	case "cpu":
		return d.profileCPU(ctx, w, r.GetSeconds())
	case "metrics":
		return d.writeMetrics(w)
	case "settings":
		if d.process.Settings == nil {
			return apierror.Invalid("this node does not expose its settings")
		}
		return json.NewEncoder(w).Encode(d.process.Settings())
	case "raft":
		if d.node == nil {
			return errNoNode
		}
		return json.NewEncoder(w).Encode(d.node.RaftStats())
	}
	return apierror.Invalid(fmt.Sprintf("unknown part %.40q; use goroutines, heap, allocs, cpu, mutex, block, metrics, settings or raft", r.GetPart()))
}

func (d *Service) profileCPU(ctx context.Context, w io.Writer, seconds uint32) error {
	if seconds < 1 || seconds > maxCollectSeconds {
		return apierror.Invalid(fmt.Sprintf("seconds is %d; it must be 1 to %d", seconds, maxCollectSeconds))
	}
	if err := pprof.StartCPUProfile(w); err != nil {
		return apierror.Overloaded("a CPU profile is already in progress")
	}
	timer := time.NewTimer(time.Duration(seconds) * time.Second)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	case <-d.api.Stopping:
	}
	pprof.StopCPUProfile() // writes the profile to w
	return ctx.Err()
}

func (d *Service) writeMetrics(w io.Writer) error {
	families, err := d.api.Gatherer.Gather()
	if err != nil {
		return err
	}
	enc := expfmt.NewEncoder(w, expfmt.NewFormat(expfmt.TypeTextPlain))
	for _, f := range families {
		if err := enc.Encode(f); err != nil {
			return err
		}
	}
	return nil
}

// boundedWriter writes in chunks of collectChunk bytes, and fails once the total would exceed its limit.
type boundedWriter struct {
	write func([]byte) (int, error)
	left  int
}

func (b *boundedWriter) Write(p []byte) (n int, err error) {
	if len(p) > b.left {
		return 0, fmt.Errorf("the diagnostic data exceeds %d bytes", maxCollected)
	}
	b.left -= len(p)
	for len(p) > 0 && err == nil {
		var k int
		k, err = b.write(p[:min(len(p), collectChunk)])
		n += k
		p = p[k:]
	}
	return n, err
}

// Monitor implements pb.DiagnosisServer.
func (d *Service) Monitor(r *pb.MonitorRequest, stream grpc.ServerStreamingServer[pb.MonitorResponse]) error {
	if to, err := d.relayFor(stream.Context()); err != nil {
		return err
	} else if to != nil {
		return relayStream(d.api, to, r, stream, to.Monitor)
	}
	logs := d.process.Log
	if logs == nil {
		return apierror.Invalid("this node does not support log monitoring")
	}
	level := hclog.Info
	if r.GetLevel() != "" {
		level = hclog.LevelFromString(r.GetLevel())
		if level == hclog.NoLevel || level == hclog.Off {
			return apierror.Invalid(fmt.Sprintf("unknown level %.20q; use trace, debug, info, warn or error", r.GetLevel()))
		}
	}
	lines, w, full := logs.Recent(level, int(min(r.GetRecent(), logbuffer.Lines)), r.GetFollow())
	if full {
		return apierror.Overloaded(fmt.Sprintf("%d clients are already following this node's log; try again later", logbuffer.Readers))
	}
	send := func(m *pb.MonitorResponse) error {
		return d.api.Within(gateway.WriteTimeout, func() error { return stream.Send(m) })
	}
	err := func() error {
		for _, l := range lines {
			if err := send(&pb.MonitorResponse{Line: l}); err != nil {
				return err
			}
		}
		return d.follow(stream.Context(), w, send)
	}()
	if w == nil {
		return err
	}
	if lost := logs.Leave(w); lost > 0 {
		// The client has already been sent all lines that were logged before the first dropped line.
		message := fmt.Sprintf("the log stream was closed because the client read too slowly (dropped lines: %d); use a less verbose level, or read the log file", lost)
		if err == nil {
			_ = send(&pb.MonitorResponse{Line: message, Dropped: lost})
		}
		return apierror.Overloaded(message)
	}
	return err
}

// recheckInterval is how often the node revalidates the access token of a client that is following the log.
const recheckInterval = 5 * time.Second

// follow sends new log lines until the client disconnects or falls too far behind, or the node stops.
func (d *Service) follow(ctx context.Context, w *logbuffer.Watcher, send func(*pb.MonitorResponse) error) error {
	if w == nil {
		return nil
	}
	again := time.NewTicker(recheckInterval)
	defer again.Stop()
	for {
		select {
		case <-again.C:
			if err := d.api.Recheck(ctx); err != nil {
				return err
			}
		case l := <-w.Lines:
			if err := send(&pb.MonitorResponse{Line: l}); err != nil {
				return err
			}
		case <-w.Cut:
			for {
				select {
				case l := <-w.Lines:
					if err := send(&pb.MonitorResponse{Line: l}); err != nil {
						return err
					}
				default:
					return nil
				}
			}
		case <-ctx.Done():
			return nil
		case <-d.api.Stopping:
			return nil
		}
	}
}

// ProfilePath is the URL prefix of the profiles for go tool pprof. Reading a profile requires the same role as Collect.
const ProfilePath = "/debug/pprof/"

// ServeProfile serves GET /debug/pprof/NAME like net/http/pprof. ServeProfile omits the endpoints that reveal the
// command line or can run for an unlimited time.
func (d *Service) ServeProfile(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	req := &pb.CollectRequest{Part: name, Seconds: 10}
	switch name {
	case "profile":
		req.Part = "cpu"
		if s := r.URL.Query().Get("seconds"); s != "" {
			n, err := strconv.ParseUint(s, 10, 16)
			if err != nil {
				n = 0 // collect refuses 0
			}
			req.Seconds = uint32(n)
		}
	case "goroutine":
		req.Part = "goroutines"
	case "heap", "allocs", "mutex", "block":
	default:
		gateway.RoutingError(r.Context(), nil, nil, w, r, http.StatusNotFound)
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	began := false
	err := d.collect(r.Context(), req, func(p []byte) (int, error) {
		if !began {
			began = true
			w.Header().Set("Content-Type", "application/octet-stream")
		}
		return w.Write(p)
	})
	if err != nil && !began {
		gateway.WriteError(w, r, d.api.Status(err).Err())
	}
}
