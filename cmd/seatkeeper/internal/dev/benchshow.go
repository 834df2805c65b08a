package dev

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/bench/load"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// DrawBench renders a benchmark report as a table.
func DrawBench(t *cli.Table, r *load.Report) {
	t.Text("%s of %s %s on %d × %s, %s, data on %s", r.Bench, r.System, r.Version, r.Machine.Cores, r.Machine.CPU, r.Machine.Kernel, r.Machine.FileSystem)
	t.Text("")
	t.Row("WHAT", "CLIENTS", "RATE", "PER SECOND", "P50", "P95", "P99", "MAX", "MEAN", "ERRORS", "UNSENT")
	for _, row := range r.Rows {
		rate := ""
		if row.Rate > 0 {
			rate = fmt.Sprintf("%.0f", row.Rate)
		}
		l := row.Latency
		t.Row(row.Name, row.Clients, rate, perSecond(row.PerSecond), micros(l.P50), micros(l.P95), micros(l.P99), micros(l.Max), micros(l.Mean), errorsText(row), row.Unsent)
	}
	if len(r.Values) > 0 {
		t.Text("")
		for _, v := range r.Values {
			t.Row(v.Name, strings.TrimSpace(valueText(v)))
		}
	}
	t.Text("")
	for _, n := range r.Notes {
		t.Text("- %s", n)
	}
}

func perSecond(f float64) string {
	if f == 0 {
		return ""
	}
	if f < 100 {
		return fmt.Sprintf("%.1f", f)
	}
	return fmt.Sprintf("%.0f", f)
}

func micros(us float64) string {
	if us == 0 {
		return ""
	}
	d := time.Duration(us * float64(time.Microsecond))
	switch {
	case d < 10*time.Millisecond:
		return d.Round(time.Microsecond).String()
	case d < time.Second:
		return d.Round(100 * time.Microsecond).String()
	}
	return d.Round(10 * time.Millisecond).String()
}

func valueText(v load.Value) string {
	switch v.Unit {
	case "us":
		return micros(v.Value)
	case "bytes":
		if v.Value >= 10<<20 {
			return fmt.Sprintf("%.0f MiB", v.Value/(1<<20))
		}
		return fmt.Sprintf("%.0f bytes", v.Value)
	case "bytes/s":
		return fmt.Sprintf("%.0f bytes/s", v.Value)
	case "clients", "times", "requests", "connections", "leases":
		return fmt.Sprintf("%.0f", v.Value)
	}
	return fmt.Sprintf("%.2f %s", v.Value, v.Unit)
}

func errorsText(r load.Row) string {
	var parts []string
	for _, reason := range slices.Sorted(maps.Keys(r.Errors)) {
		parts = append(parts, fmt.Sprintf("%s %d", reason, r.Errors[reason]))
	}
	return strings.Join(parts, ", ")
}

// stepBar shows the progress of a benchmark step on a terminal.
type stepBar struct {
	out io.Writer
	mu  sync.Mutex
}

func NewStepBar(out io.Writer) *stepBar { return &stepBar{out: out} }

const (
	stepBarWidth = 24
	// stepBarEvery is how often the progress bar is redrawn. Redrawing is infrequent enough not to affect the
	// measurement.
	stepBarEvery = 200 * time.Millisecond
	clearStep    = "\r\x1b[K"
)

// step implements bench.Progress.
func (b *stepBar) step(what string, takes time.Duration, done *atomic.Int64, total int64) (finished func()) {
	began := time.Now()
	stop := make(chan struct{})
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		tick := time.NewTicker(stepBarEvery)
		defer tick.Stop()
		for {
			b.Draw(what, time.Since(began), takes, done.Load(), total)
			select {
			case <-stop:
				b.write(clearStep)
				return
			case <-tick.C:
			}
		}
	}()
	return sync.OnceFunc(func() {
		close(stop)
		<-stopped
	})
}

func (b *stepBar) Draw(what string, gone, takes time.Duration, done, total int64) {
	part, text := 0.0, ""
	switch {
	case total > 0:
		part, text = float64(done)/float64(total), fmt.Sprintf("%d of %d", done, total)
	case takes > 0:
		part, text = float64(gone)/float64(takes), fmt.Sprintf("%s of %s", gone.Round(time.Second), takes)
		if done > 0 {
			text += fmt.Sprintf(", %d done", done)
		}
	default:
		text = gone.Round(time.Second).String()
	}
	full := int(min(part, 1) * stepBarWidth)
	b.write(fmt.Sprintf("%s[%s%s] %s: %s", clearStep, strings.Repeat("#", full), strings.Repeat(".", stepBarWidth-full), what, text))
}

func (b *stepBar) write(s string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, _ = io.WriteString(b.out, s)
}
