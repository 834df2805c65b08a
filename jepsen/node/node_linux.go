package node

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/seatkeeper/seatkeeper/jepsen/disk"
	"github.com/seatkeeper/seatkeeper/jepsen/network"
)

// Every node listens on the same ports, each at a different IP address.
const (
	APIPort    = 7800
	RaftPort   = 7801
	GossipPort = 7802
)

// stopWait is how long a server may take to shut down. The server's shutdown steps time out after 9 s in total.
const stopWait = 15 * time.Second

// Exit describes how a server process exited.
type Exit struct {
	At       time.Time
	Code     int
	Signal   syscall.Signal
	Wanted   bool
	LastLine string
}

func (e Exit) String() string {
	if e.Signal != 0 {
		return "signal " + e.Signal.String()
	}
	return "exit code " + strconv.Itoa(e.Code)
}

// ForGood reports whether the exit is permanent, which means that the packaged systemd unit would not restart
// the server.
func (e Exit) ForGood() bool { return e.Code == 2 || e.Code == 78 }

// Node is the name, address and disk of one server. The methods of a Node are safe for concurrent use. Starts and stops
// of the server are serialized.
type Node struct {
	Name string
	Addr netip.Addr
	Disk *disk.Disk
	// Config, Log and Audit are files outside the node's disk, so faults do not affect them.
	Config, Log, Audit string
	// UptimeOffset is added to the server's monotonic and boot time clocks. A change takes effect when the server next
	// starts.
	UptimeOffset time.Duration
	// Env is added to the server's environment. A change takes effect when the server next starts.
	Env []string

	cluster   *Cluster
	namespace *network.Namespace
	groups    groups

	life sync.Mutex // held while starting or stopping the process
	mu   sync.Mutex
	proc *process
	// wanted is true if the server should be running. If the server exits while wanted is true, the harness restarts
	// it.
	wanted  bool
	exits   []Exit
	restart *time.Timer
	starts  int
	clock   *clock
}

type process struct {
	id     Process
	exited chan struct{}
}

// API returns the host:port of the node's API.
func (n *Node) API() string { return netip.AddrPortFrom(n.Addr, APIPort).String() }

// PID returns the ID of the server process, or 0 if there is none.
func (n *Node) PID() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.proc == nil {
		return 0
	}
	return n.proc.id.PID
}

// Running reports whether the node has a server process, even a paused one.
func (n *Node) Running() bool { return n.PID() != 0 }

// Exits returns all process exits so far.
func (n *Node) Exits() []Exit {
	n.mu.Lock()
	defer n.mu.Unlock()
	return append([]Exit(nil), n.exits...)
}

// Start starts the server unless it is already running.
func (n *Node) Start() error {
	n.life.Lock()
	defer n.life.Unlock()
	return n.start()
}

func (n *Node) start() error {
	if n.Running() {
		return nil
	}
	if err := n.Disk.Mount(); err != nil {
		return err
	}
	log, err := os.OpenFile(n.Log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	fmt.Fprintf(log, "--- start %d at %s\n", n.starts+1, time.Now().Format(time.RFC3339Nano))
	cmd := exec.Command(n.cluster.Binary, "server", "--config", n.Config)
	cmd.Dir, cmd.Stdout, cmd.Stderr = "/", log, log
	cmd.Env = slices.Concat([]string{"PATH=/usr/bin:/bin", "HOME=/nonexistent"}, n.cluster.Env, n.Env)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	p := &process{exited: make(chan struct{})}
	n.mu.Lock()
	n.wanted = true
	n.mu.Unlock()
	err = n.namespace.Start(cmd, n.moveUptime, func(error) { n.ended(p, cmd.ProcessState) })
	if err != nil {
		return fmt.Errorf("start %s: %w", n.Name, err)
	}
	n.starts++
	id, err := ProcessOf(cmd.Process.Pid)
	if errors.Is(err, os.ErrNotExist) {
		return nil // the process has already exited, and n.ended reports the exit
	}
	if err != nil {
		return err
	}
	p.id = id
	n.mu.Lock()
	select {
	case <-p.exited:
	default:
		n.proc = p
	}
	n.clock = nil
	n.mu.Unlock()
	err = errors.Join(n.cluster.Ledger.process(id.PID), n.groups.add(id.PID))
	if !id.Alive() {
		return nil
	}
	return err
}

// moveUptime creates a time namespace for the process that is about to start. moveUptime must run on the thread that
// starts the process.
func (n *Node) moveUptime() error {
	if n.UptimeOffset == 0 {
		return nil
	}
	if err := unix.Unshare(unix.CLONE_NEWTIME); err != nil {
		return fmt.Errorf("time namespace: %w", err)
	}
	seconds := int64(n.UptimeOffset / time.Second)
	text := fmt.Sprintf("monotonic %d 0\nboottime %d 0\n", seconds, seconds)
	return os.WriteFile(fmt.Sprintf("/proc/%d/timens_offsets", unix.Gettid()), []byte(text), 0)
}

// ended records the exit of a process. After an unexpected exit, the server is restarted with a delay, as a supervisor
// would do.
func (n *Node) ended(p *process, state *os.ProcessState) {
	n.mu.Lock()
	defer n.mu.Unlock()
	e := Exit{At: time.Now(), Wanted: !n.wanted, LastLine: n.LastLogLine()}
	if state != nil {
		e.Code = state.ExitCode()
		if ws, ok := state.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
			e.Signal = ws.Signal()
		}
	}
	n.exits = append(n.exits, e)
	n.proc = nil
	close(p.exited)
	if n.wanted {
		n.cluster.unexpectedExit(n, e)
	}
	if n.wanted && !e.ForGood() {
		n.restart = time.AfterFunc(n.cluster.RestartAfter, func() { n.restartIfWanted() })
	}
}

// restartIfWanted restarts a server that exited unexpectedly, unless the harness has stopped the node in the meantime.
func (n *Node) restartIfWanted() {
	n.life.Lock()
	defer n.life.Unlock()
	n.mu.Lock()
	wanted := n.wanted
	n.mu.Unlock()
	if wanted {
		_ = n.start()
	}
}

// LastLogLine returns the last line of the server's log, or "" if the log cannot be read.
func (n *Node) LastLogLine() string {
	f, err := os.Open(n.Log)
	if err != nil {
		return ""
	}
	defer f.Close()
	const tail = 4096
	if info, err := f.Stat(); err == nil && info.Size() > tail {
		_, _ = f.Seek(-tail, 2)
	}
	buf := make([]byte, tail)
	k, _ := f.Read(buf)
	lines := strings.Split(strings.TrimSpace(string(buf[:k])), "\n")
	return lines[len(lines)-1]
}

// Signal sends a signal to the server process. Signal returns an error if the server is not running.
func (n *Node) Signal(s syscall.Signal) error {
	pid := n.PID()
	if pid == 0 {
		return fmt.Errorf("%s is not running", n.Name)
	}
	return syscall.Kill(pid, s)
}

// Kill kills the process immediately, even if it is paused or frozen, and waits until it has exited.
func (n *Node) Kill() error { return n.end(syscall.SIGKILL) }

// Stop sends SIGTERM, and kills the process if it does not exit in time.
func (n *Node) Stop() error { return n.end(syscall.SIGTERM) }

func (n *Node) end(s syscall.Signal) error {
	n.life.Lock()
	defer n.life.Unlock()
	n.mu.Lock()
	n.wanted = false
	if n.restart != nil {
		n.restart.Stop()
	}
	p := n.proc
	n.mu.Unlock()
	if p == nil {
		return nil
	}
	_ = syscall.Kill(p.id.PID, s)
	_ = n.Thaw()
	_ = syscall.Kill(p.id.PID, syscall.SIGCONT)
	if s != syscall.SIGKILL {
		select {
		case <-p.exited:
			return nil
		case <-time.After(stopWait):
			_ = syscall.Kill(p.id.PID, syscall.SIGKILL)
		}
	}
	// A request that is blocked on a hung disk would prevent the process from exiting.
	hung := n.Disk.Faults()
	if hung.Hang {
		n.Disk.SetFaults(disk.Faults{WriteError: true, SyncError: true})
		defer n.Disk.SetFaults(hung)
	}
	select {
	case <-p.exited:
		return nil
	case <-time.After(stopWait):
		return fmt.Errorf("%s (pid %d) did not exit after SIGKILL", n.Name, p.id.PID)
	}
}

// Pause suspends the process with SIGSTOP, and Resume continues it.
func (n *Node) Pause() error  { return n.Signal(syscall.SIGSTOP) }
func (n *Node) Resume() error { return n.Signal(syscall.SIGCONT) }

// Freeze suspends the process with the cgroup freezer, which the process cannot detect. Thaw resumes the process.
func (n *Node) Freeze() error { return n.groups.freeze() }
func (n *Node) Thaw() error   { return n.groups.thaw() }

// cpuPeriod is the period of a CPU quota, in microseconds.
const cpuPeriod = 100_000

// StarveCPU limits the node to a fraction of one CPU. A share of 0 or less removes the limit.
func (n *Node) StarveCPU(share float64) error {
	quota := "-1"
	if share > 0 {
		quota = strconv.Itoa(max(int(share*cpuPeriod), 1000))
	}
	return n.groups.set("cpu", "cpu.cfs_quota_us", quota)
}

// Throttled returns how often the CPU quota has throttled the node.
func (n *Node) Throttled() int {
	for line := range strings.Lines(n.groups.get("cpu", "cpu.stat")) {
		if v, ok := strings.CutPrefix(strings.TrimSpace(line), "nr_throttled "); ok {
			k, _ := strconv.Atoi(v)
			return k
		}
	}
	return 0
}

// StarveMemory limits the node's memory to the given number of bytes, or removes the limit if the number is
// 0. The error wraps EBUSY if the kernel cannot reclaim enough memory.
func (n *Node) StarveMemory(bytes int64) error {
	value := "-1"
	if bytes > 0 {
		value = strconv.FormatInt(bytes, 10)
	}
	return n.groups.set("memory", "memory.limit_in_bytes", value)
}

// MemoryUsed returns the memory use of the node's cgroup in bytes, which covers the server's heap and the file pages
// that it loaded. Pages of the server binary count toward the cgroup that read them first.
func (n *Node) MemoryUsed() int64 {
	k, _ := strconv.ParseInt(n.groups.get("memory", "memory.usage_in_bytes"), 10, 64)
	return k
}

// MemoryRefused returns how often the node has hit its memory limit.
func (n *Node) MemoryRefused() int {
	k, _ := strconv.Atoi(n.groups.get("memory", "memory.failcnt"))
	return k
}

// LimitFiles limits how many file descriptors the process may have open. A limit of 0 removes the restriction.
// LimitFiles returns the number of descriptors that are currently open.
func (n *Node) LimitFiles(limit uint64) (open int, err error) {
	pid := n.PID()
	if pid == 0 {
		return 0, fmt.Errorf("%s is not running", n.Name)
	}
	entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	if err != nil {
		return 0, err
	}
	var old unix.Rlimit
	if err := unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &old); err != nil {
		return len(entries), err
	}
	set := unix.Rlimit{Cur: limit, Max: old.Max}
	if limit == 0 {
		set.Cur = old.Max
	}
	return len(entries), unix.Prlimit(pid, unix.RLIMIT_NOFILE, &set, nil)
}

// Command runs a seatkeeper command in the node's network namespace. The node's server must be stopped.
func (n *Node) Command(args ...string) (out []byte, err error) {
	err = n.namespace.Do(func() (err error) {
		out, err = n.cluster.Command(args...)
		return err
	})
	return out, err
}

// BeforeRecovery returns the path of the "debug log" output that is saved before a recovery. The index argument
// identifies the recovery, and is the log index at which the node continues. A recovery commits all saved entries, even
// those that were not known to be committed.
func (n *Node) BeforeRecovery(index uint64) string {
	return filepath.Join(filepath.Dir(n.Config), fmt.Sprintf("before-%d.jsonl", index))
}

// Recoveries returns the log index at which the node continued after each of its recoveries.
func (n *Node) Recoveries() (list []uint64) {
	files, _ := filepath.Glob(filepath.Join(filepath.Dir(n.Config), "before-*.jsonl"))
	for _, f := range files {
		var index uint64
		if _, err := fmt.Sscanf(filepath.Base(f), "before-%d.jsonl", &index); err == nil {
			list = append(list, index)
		}
	}
	slices.Sort(list)
	return list
}

// DataDir returns the path of the node's data directory on the mounted disk.
func (n *Node) DataDir() string { return filepath.Join(n.Disk.Mountpoint, "data") }
