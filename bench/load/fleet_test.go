package load

import (
	"context"
	"errors"
	"maps"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"
)

// scripted is a mock of the system under test. Element i names how simulated client program i behaves, such as "renews".
type scripted []string

func (s scripted) Start(_ context.Context, i int) (Program, error) {
	if s[i] == "refused" {
		return nil, &Reasoned{Reason: "no_seats", Err: errors.New("all seats are in use")}
	}
	return &scriptedProgram{s[i], time.Now().Add(time.Hour)}, nil
}

type scriptedProgram struct {
	kind     string
	deadline time.Time
}

func (p *scriptedProgram) Remaining() time.Duration {
	switch p.kind {
	case "renews":
		p.deadline = p.deadline.Add(time.Minute)
	case "expired":
		return 0
	}
	return time.Until(p.deadline)
}

func (p *scriptedProgram) UntilHeartbeat() time.Duration { return -time.Hour }

func (p *scriptedProgram) Lost() error {
	if p.kind == "lost" {
		return &Reasoned{Reason: "lost", Err: errors.New("revoked")}
	}
	return nil
}

func (p *scriptedProgram) Confirm(context.Context) error {
	if p.kind == "expired" {
		return &Reasoned{Reason: "session_unknown", Err: errors.New("expired")}
	}
	return nil
}

func (p *scriptedProgram) Exit(context.Context) {}

const loadProcessVariable = "LOAD_TEST_PROCESS"

// If the environment variable loadProcessVariable is set, TestMain runs simulated client programs instead of the tests.
func TestMain(m *testing.M) {
	if os.Getenv(loadProcessVariable) == "" {
		os.Exit(m.Run())
	}
	if err := ServePrograms(context.Background(), os.Stdin, os.Stdout, func(s scripted) (System, error) { return s, nil }); err != nil {
		println(err.Error())
		os.Exit(1)
	}
}

// twoProcesses starts a Fleet with so many simulated client programs that it needs two child processes.
func twoProcesses(t *testing.T, s scripted) *Fleet {
	t.Helper()
	f, err := StartFleet(&Report{}, programsPerProcess+1, func() *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), os.Args[0])
		cmd.Env = append(os.Environ(), loadProcessVariable+"=1")
		return cmd
	}, s)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(f.Close)
	return f
}

func TestLoadGeneratorCountsEverySimulatedClientAsSuccessOrFailure(t *testing.T) {
	f := twoProcesses(t, scripted{"renews", "renews", "renews", "refused", "silent", "lost", "expired"})
	for _, step := range []struct {
		name   string
		run    func() (Row, error)
		count  int64
		errors map[string]int64
	}{
		{"hold", func() (Row, error) { return f.Hold("", 7, 1000) }, 6, map[string]int64{"no_seats": 1}},
		{"renewals", func() (Row, error) { return f.Renewals("", 6, 500*time.Millisecond) }, 3, map[string]int64{"lost": 1, "not_renewed": 2}},
		{"exit", func() (Row, error) { return f.Exit("", 6) }, 4, map[string]int64{"lost": 1, "session_unknown": 1}},
	} {
		row, err := step.run()
		if err != nil || row.Count != step.count || !maps.Equal(row.Errors, step.errors) {
			t.Errorf("%s: %d succeeded and %v failed (%v), want %d and %v", step.name, row.Count, row.Errors, err, step.count, step.errors)
		}
	}
	if delay, _ := f.report.Find(ValueLongestDelay); delay.Value < time.Hour.Seconds() {
		t.Errorf("the longest delay is %v s, but the heartbeats were overdue by an hour", delay.Value)
	}
}

func TestLoadGeneratorReportsWhyAChildProcessExited(t *testing.T) {
	_, err := twoProcesses(t, nil).Storm("", 1, "", time.Second)
	if err == nil || !strings.Contains(err.Error(), "does not support a connection storm") {
		t.Errorf("got %v, want the message of the load process", err)
	}
}

func TestServerCPUAndMemoryPerClientExcludeIdleUsage(t *testing.T) {
	idle := Interval{nodes: []nodeUse{{0.25, 50e6, 5}, {0.25, 60e6, 5}}, kernel: kernelUse{100e6, 10}}
	busy := Interval{nodes: []nodeUse{{0.5, 60e6, 5}, {0.75, 90e6, 1005}}, kernel: kernelUse{108e6, 2010}}
	r := &Report{}
	busy.reportCost(r, idle, 1, 1000)
	for name, want := range map[string]float64{
		MemoryPerProgram(Leader): 30_000, MemoryPerProgram("follower 1"): 10_000, MemoryPerProgram(AllNodes): 40_000,
		CPUPerProgram(Leader): 500, CPUPerProgram(AllNodes): 750, ConnectionsPerProgram(AllNodes): 1, ValueSocketMemory: 4000,
	} {
		if got, _ := r.Find(name); got.Value != want {
			t.Errorf("%s: %v, want %v", name, got.Value, want)
		}
	}
}

func TestLoopbackDialerUsesSeveralSourceAddresses(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has many loopback addresses")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	sources := map[string]bool{}
	for i := range 3 {
		c, err := LoopbackDialer(i).Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		sources[c.LocalAddr().(*net.TCPAddr).IP.String()] = true
	}
	if len(sources) != 3 {
		t.Errorf("three programs connected from %v", sources)
	}
}
