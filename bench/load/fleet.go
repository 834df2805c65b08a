package load

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"sync"
	"time"
)

const (
	// MaxPrograms limits the programs of a fleet, because each uses memory in a load process.
	MaxPrograms = 200_000
	// programsPerProcess keeps a load process below 16,384 open files, even if each program connects to three nodes.
	programsPerProcess = 4000
)

// Fleet runs many separate programs in a few load processes, each of which runs ServePrograms. It is not safe for
// concurrent use.
type Fleet struct {
	processes []*loadProcess
	report    *Report
}

type loadProcess struct {
	cmd      *exec.Cmd
	orders   *json.Encoder
	outcomes *json.Decoder
	stderr   bytes.Buffer
	stop     func()
}

// StartFleet starts enough load processes for the given number of programs. command returns the command of one
// process, which must have been created with exec.CommandContext. The settings are sent on standard input, so they
// may contain secrets. The fleet adds its rows to r.
func StartFleet(r *Report, programs int, command func() *exec.Cmd, settings any) (*Fleet, error) {
	f := &Fleet{report: r}
	for range (programs + programsPerProcess - 1) / programsPerProcess {
		if err := f.add(command(), settings); err != nil {
			f.Close()
			return nil, fmt.Errorf("cannot start a load process: %w", err)
		}
	}
	return f, nil
}

func (f *Fleet) add(cmd *exec.Cmd, settings any) error {
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	p := &loadProcess{cmd: cmd, orders: json.NewEncoder(in), outcomes: json.NewDecoder(out)}
	cmd.Stderr = &p.stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	p.stop = sync.OnceFunc(func() {
		_ = in.Close()
		_ = cmd.Wait()
	})
	f.processes = append(f.processes, p)
	return p.orders.Encode(settings)
}

// Close ends the load processes. Programs that are still running do not release their seats.
func (f *Fleet) Close() {
	for _, p := range f.processes {
		p.stop()
	}
}

// Starts measures the highest rate of program starts. Each of the clients starts a program, lets it exit, and starts
// the next one. The latency covers only the start.
func (f *Fleet) Starts(name string, clients int, warmup, duration time.Duration) (Row, error) {
	return f.run(name, order{Do: doStarts, Count: clients, Warmup: warmup, Duration: duration}, duration)
}

// Storm makes each of the callers send requests to address, one after another.
func (f *Fleet) Storm(name string, callers int, address string, duration time.Duration) (Row, error) {
	return f.run(name, order{Do: doStorm, Count: callers, Address: address, Duration: duration}, duration)
}

// Hold starts programs at the given rate per second. They hold their seats until Exit is called.
func (f *Fleet) Hold(name string, programs int, rate float64) (Row, error) {
	return f.run(name, order{Do: doHold, Count: programs, Rate: rate}, 0)
}

// Renewals waits until each of the holders has renewed its seat, or until limit has passed. The row's latencies
// are the times from this call to each renewal.
func (f *Fleet) Renewals(name string, holders int, limit time.Duration) (Row, error) {
	return f.run(name, order{Do: doRenewals, Count: holders, Duration: limit}, 0)
}

// Exit ends the holders. The row's errors count those that lost their seat or could not renew it one last time.
func (f *Fleet) Exit(name string, holders int) (Row, error) {
	return f.run(name, order{Do: doExit, Count: holders}, 0)
}

// run divides an order among the processes and merges their outcomes into a row. The row's rate is computed over
// measured, or over the time that the order took if measured is 0.
func (f *Fleet) run(name string, o order, measured time.Duration) (Row, error) {
	sample := NewSample()
	o.Stride = len(f.processes)
	for i, p := range f.processes {
		o.First = i
		if err := p.orders.Encode(o); err != nil {
			return Row{}, p.failed(err)
		}
	}
	failures, example := map[string]int64{}, ""
	for _, p := range f.processes {
		var got outcome
		if err := p.outcomes.Decode(&got); err != nil {
			return Row{}, p.failed(err)
		}
		for _, d := range got.Latencies {
			sample.Note(d)
		}
		for reason, n := range got.Errors {
			failures[reason] += n
			example = got.Example
		}
	}
	row := sample.Row(name, o.Count)
	row.Rate, row.WarmupSeconds = o.Rate, o.Warmup.Seconds()
	if measured > 0 {
		row.Seconds, row.PerSecond = measured.Seconds(), float64(row.Count)/measured.Seconds()
	}
	if len(failures) > 0 {
		row.Errors = failures
		f.report.Notes = append(f.report.Notes, fmt.Sprintf("one of the errors of %q: %s", name, example))
	}
	f.report.Rows = append(f.report.Rows, row)
	return row, nil
}

func (p *loadProcess) failed(err error) error {
	_ = p.cmd.Process.Kill()
	p.stop()
	if text := bytes.TrimSpace(p.stderr.Bytes()); len(text) > 0 {
		err = errors.New(string(text))
	}
	return fmt.Errorf("a load process failed: %w", err)
}

// Names of the rows that the fleet benchmarks of all systems have.
const (
	RowStarts = "program start, maximum rate"
	RowHold   = "program start, fixed rate"
	RowExit   = "last renewal and exit"
)

// HoldFor lets the holders run for d, and reports what each of them costs the cluster in addition to idle.
func (f *Fleet) HoldFor(ctx context.Context, c Cluster, idle Interval, holders int64, d time.Duration) error {
	busy, err := c.Watch(ctx, d)
	if err != nil {
		return err
	}
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	busy.reportCost(f.report, idle, leader, holders)
	f.report.Notes = append(f.report.Notes, "the cost per program is the difference from the idle cluster; it includes the one-time growth of each node's heap, so use several thousand programs")
	return nil
}
