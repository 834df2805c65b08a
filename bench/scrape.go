package bench

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

// maxMetrics limits how much of a /metrics response is read. A typical response has about 100 KiB.
const maxMetrics = 8 << 20

// samples holds the values from one /metrics response, keyed by metric name including labels.
type samples map[string]float64

// scrape reads the metrics of one node.
func (t *Target) scrape(ctx context.Context, address string) (samples, error) {
	ctx, cancel := context.WithTimeout(ctx, callBound)
	defer cancel()
	scheme, web := "http://", http.DefaultClient
	if t.TLS != nil {
		config, err := t.TLS.Config("http/1.1", address)
		if err != nil {
			return nil, err
		}
		scheme, web = "https://", &http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+address+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	if t.Token != "" {
		req.Header.Set("Authorization", "Bearer "+t.Token)
	}
	resp, err := web.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s/metrics returned %s", address, resp.Status)
	}
	return parseMetrics(io.LimitReader(resp.Body, maxMetrics))
}

// parseMetrics extracts the sample values from the Prometheus text format.
func parseMetrics(r io.Reader) (samples, error) {
	s := samples{}
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		line := lines.Text()
		cut := strings.LastIndexByte(line, ' ')
		if cut < 0 || line[0] == '#' {
			continue
		}
		if v, err := strconv.ParseFloat(line[cut+1:], 64); err == nil {
			s[line[:cut]] = v
		}
	}
	return s, lines.Err()
}

// nodeUsage returns the resource use of node i. The numbers come from the operating system for a local process, and
// otherwise from the node's metrics.
func (t *Target) nodeUsage(ctx context.Context, i int) (load.Usage, error) {
	if t.PID != nil {
		if u, err := load.ProcessUsage(t.PID(t.Addresses[i])); !errors.Is(err, errors.ErrUnsupported) {
			return u, err
		}
	}
	s, err := t.scrape(ctx, t.Addresses[i])
	return load.Usage{Memory: s[metricRSS], CPU: time.Duration(s[metricCPU] * float64(time.Second)), Connections: int(s[metricConns])}, err
}

// usage measures a node's CPU use between two samples, in cores.
type usage struct {
	t       *Target
	address string
	began   time.Time
	cpu     float64
}

func (t *Target) usage(ctx context.Context, address string) (*usage, error) {
	s, err := t.scrape(ctx, address)
	return &usage{t, address, time.Now(), s[metricCPU]}, err
}

// cores returns the node's mean CPU use since Target.usage was called.
func (u *usage) cores(ctx context.Context) (float64, error) {
	s, err := u.t.scrape(ctx, u.address)
	if err != nil {
		return 0, err
	}
	return (s[metricCPU] - u.cpu) / time.Since(u.began).Seconds(), nil
}

// The benchmarks read these metrics.
const (
	metricCPU       = "process_cpu_seconds_total"
	metricRSS       = "process_resident_memory_bytes"
	metricNextGC    = "go_memstats_next_gc_bytes"
	metricGOGC      = "go_gc_gogc_percent"
	metricLastGC    = "go_memstats_last_gc_time_seconds"
	metricDiskAlarm = "seatkeeper_cluster_disk_alarm"
	metricDiskFree  = "seatkeeper_cluster_disk_free_ratio"
	metricHeap      = "go_memstats_heap_alloc_bytes"
	metricConns     = "seatkeeper_rpc_connections"
	metricDrained   = `seatkeeper_rpc_connections_drained_total{reason="limit"}`
	metricRefused   = "seatkeeper_rpc_refused_total"
	metricRenewed   = "seatkeeper_rpc_heartbeats_total"
	// The metric that metricOverloaded names has the labels "class" and "limit".
	metricOverloaded = "seatkeeper_rpc_overloaded_total"
	metricSnapCount  = "seatkeeper_raft_fsm_snapshot_count"
	metricSnapSum    = "seatkeeper_raft_fsm_snapshot_sum" // milliseconds
	metricBatchCount = "seatkeeper_cluster_batch_commands_count"
	metricBatchSum   = "seatkeeper_cluster_batch_commands_sum"
)

// liveHeap estimates the live heap after the last garbage collection, in bytes. The estimate is derived from the
// garbage collector's next heap goal and from GOGC.
func (s samples) liveHeap() float64 {
	gogc := s[metricGOGC]
	if gogc <= 0 {
		return s[metricHeap]
	}
	return s[metricNextGC] * 100 / (100 + gogc)
}
