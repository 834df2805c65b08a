package load

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// ProcessUsage returns the resource use of a process on this machine. Unlike a request for /metrics, ProcessUsage adds
// no load to the process and works even if the process accepts no more connections. Every socket counts as a
// connection.
func ProcessUsage(pid int) (Usage, error) {
	dir := "/proc/" + strconv.Itoa(pid)
	var u Usage
	if _, err := fmt.Sscanf(procField(dir+"/status", "VmRSS"), "%f kB", &u.Memory); err != nil {
		return u, fmt.Errorf("process %d is not running", pid)
	}
	u.Memory *= 1024
	// Read the process's CPU clock, whose ID is computed as in clock_getcpuclockid(3). The CPU time in /proc is too
	// coarse, because it advances in steps of 10 ms.
	var cpu unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|2), &cpu); err != nil {
		return u, err
	}
	u.CPU = time.Duration(cpu.Nano())
	files, err := os.ReadDir(dir + "/fd")
	for _, f := range files {
		if target, _ := os.Readlink(filepath.Join(dir, "fd", f.Name())); strings.HasPrefix(target, "socket:") {
			u.Connections++
		}
	}
	return u, err
}

// loopbackBytes returns how many bytes the loopback interface has carried, or 0 if the count is unavailable.
func loopbackBytes() (n float64) {
	_, _ = fmt.Sscan(procField("/proc/self/net/dev", "lo"), &n)
	return n
}

// sampleKernel returns the kernel's slab memory and the number of TCP sockets in this network namespace.
func sampleKernel() (k kernelUse) {
	_, _ = fmt.Sscanf(procField("/proc/meminfo", "Slab"), "%f kB", &k.memory)
	k.memory *= 1024
	_, _ = fmt.Sscanf(procField("/proc/self/net/sockstat", "TCP"), "inuse %f", &k.sockets)
	return k
}

// Freeze stops a process with SIGSTOP until resume is called.
func Freeze(pid int) (resume func() error, err error) {
	if pid < 1 {
		return nil, fmt.Errorf("%d is not a valid process ID", pid)
	}
	return func() error { return unix.Kill(pid, unix.SIGCONT) }, unix.Kill(pid, unix.SIGSTOP)
}

// NodeHost returns the loopback address of node i. Each node has its own address, because clients resume a TLS session
// only with the host that issued it. With a shared address, they would skip handshakes that a real site needs.
func NodeHost(i int) string { return fmt.Sprintf("127.0.0.%d", 11+i) }

// LoopbackDialer returns a dialer for program i that connects from one of 64 loopback addresses. A single source
// address has only about 28,000 ports, and finding a free one becomes slow when half of them are in use.
func LoopbackDialer(i int) *net.Dialer {
	return &net.Dialer{
		LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(1+i%64))},
		Control: func(_, _ string, c syscall.RawConn) error {
			// Let the kernel choose the source port at connect time, so that connections to different nodes can use the
			// same port.
			return c.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1) })
		},
	}
}
