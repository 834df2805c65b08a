package bench

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/bench/load"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// Distance measures how many round trips a distant program needs to get its first seat, and to exit.
type Distance struct {
	RoundTrip time.Duration
	Starts    int
	// Command returns "seatkeeper run" for a feature, with a command that prints a line and exits.
	Command func(ctx context.Context, feature string) *exec.Cmd
}

// A job gets a seat, calls started, and exits.
type job func(ctx context.Context, cfg client.Config, feature string, started func()) error

// Run implements Benchmark.
func (d Distance) Run(ctx context.Context, t *Target, r *load.Report) error {
	if d.RoundTrip <= 0 || d.Starts < 1 || t.TLS == nil {
		return errors.New("this benchmark needs TLS, a positive round-trip time and at least one start")
	}
	w, err := t.Dial(ctx, 1)
	if err != nil {
		return err
	}
	defer w.Close()
	leader := slices.Index(t.Addresses, w.Leader())
	link, err := startLink(d.RoundTrip)
	if err != nil {
		return err
	}
	defer link.Close()
	for i, node := range []string{"the leader", "a follower"}[:min(2, len(t.Addresses))] {
		cfg := client.Config{Token: t.ProgramToken, Tenant: t.Tenants[0], CACert: t.TLS.CACert, Proxy: "http://" + link.Addr().String()}
		for n := range t.Addresses {
			cfg.Addresses = append(cfg.Addresses, "https://"+t.Addresses[(leader+i+n)%len(t.Addresses)])
		}
		if err := d.measure(ctx, r, "SDK through "+node, sdkJob, cfg, t.Feature); err != nil {
			return err
		}
		if err := d.measure(ctx, r, "run through "+node, d.runJob, cfg, t.Feature); err != nil {
			return err
		}
	}
	r.Notes = append(r.Notes, "Each figure is a median of whole durations, divided by the round-trip time. It includes the time that the machine computes.")
	return nil
}

func (d Distance) measure(ctx context.Context, r *load.Report, name string, run job, cfg client.Config, feature string) error {
	var starts, exits []time.Duration
	for range d.Starts {
		began := time.Now()
		var seated time.Time
		if err := run(ctx, cfg, feature, func() { seated = time.Now() }); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		starts = append(starts, seated.Sub(began))
		exits = append(exits, time.Since(seated))
	}
	roundTrips := func(times []time.Duration) float64 {
		slices.Sort(times)
		return float64(times[len(times)/2]) / float64(d.RoundTrip)
	}
	r.Add("first seat, "+name, roundTrips(starts), "round trips")
	r.Add("exit, "+name, roundTrips(exits), "round trips")
	return nil
}

func sdkJob(ctx context.Context, cfg client.Config, feature string, started func()) error {
	l, err := client.Checkout(ctx, feature, client.WithConfig(cfg))
	if err != nil {
		return err
	}
	started()
	return l.CheckIn(ctx)
}

func (d Distance) runJob(ctx context.Context, cfg client.Config, feature string, started func()) error {
	cmd := d.Command(ctx, feature)
	cmd.Env = append(cmd.Env, client.EnvAddr+"="+strings.Join(cfg.Addresses, ","), client.EnvToken+"="+cfg.Token,
		client.EnvTenant+"="+cfg.Tenant, client.EnvCACert+"="+cfg.CACert, client.EnvProxy+"="+cfg.Proxy)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	_, err = out.Read(make([]byte, 1))
	started()
	if err := errors.Join(err, cmd.Wait()); err != nil {
		return fmt.Errorf("%w: %s", err, stderr.String())
	}
	return nil
}

// startLink starts an HTTP proxy that delays all traffic, so that it also covers the addresses in redirects. Its response
// to CONNECT takes one round trip, as a TCP handshake does.
func startLink(roundTrip time.Duration) (net.Listener, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	var n network
	n.roundTrip.Store(int64(roundTrip))
	tunnel := func(near net.Conn) {
		request, err := http.ReadRequest(bufio.NewReader(near))
		if err != nil {
			_ = near.Close()
			return
		}
		time.Sleep(roundTrip)
		_, _ = io.WriteString(near, "HTTP/1.1 200 OK\r\n\r\n")
		n.connect(near, request.Host)
	}
	go func() {
		for near, err := l.Accept(); err == nil; near, err = l.Accept() {
			go tunnel(near)
		}
	}()
	return l, nil
}
