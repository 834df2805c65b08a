package load

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

// Machine describes the hardware and software on which a benchmark ran.
type Machine struct {
	CPU    string `json:"cpu"`
	Cores  int    `json:"cores"`
	Memory uint64 `json:"memory_bytes"`
	OS     string `json:"os"`
	Arch   string `json:"arch"`
	Kernel string `json:"kernel"`
	// FileSystem is the type of the file system that holds the servers' data.
	FileSystem string `json:"file_system"`
	Go         string `json:"go"`
	// LoadBefore is the load average at the start of the run. The load average is near 0 on an idle machine.
	LoadBefore string `json:"load_before,omitempty"`
}

// ThisMachine describes the local machine. The argument is the servers' data directory. Fields that cannot be
// determined are left empty.
func ThisMachine(dir string) Machine {
	m := Machine{Cores: runtime.NumCPU(), OS: runtime.GOOS, Arch: runtime.GOARCH, Go: runtime.Version()}
	m.Kernel, m.FileSystem, m.Memory = system(dir)
	m.CPU = procField("/proc/cpuinfo", "model name")
	if data, err := os.ReadFile("/proc/loadavg"); err == nil {
		if f := strings.Fields(string(data)); len(f) > 0 {
			m.LoadBefore = f[0]
		}
	}
	return m
}

func procField(file, key string) string {
	data, err := os.ReadFile(file)
	if err != nil {
		return ""
	}
	for line := range strings.Lines(string(data)) {
		name, value, ok := strings.Cut(line, ":")
		if ok && strings.TrimSpace(name) == key {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// pageBytes is roughly the size of the disk write for one small log entry.
const pageBytes = 4096

// Disk measures disk latency by overwriting pages of a file, with an fsync after each page. One synced page write is
// the minimum cost of a durable response.
type Disk struct {
	f    *os.File
	page []byte
	n    int
}

// OpenDisk creates a test file in dir. All pages are written in advance, so that the file does not grow during the
// measurement.
func OpenDisk(dir string) (*Disk, error) {
	f, err := os.Create(filepath.Join(dir, "fsync.bench"))
	if err != nil {
		return nil, err
	}
	d := &Disk{f: f, page: make([]byte, pageBytes)}
	if _, err = f.Write(make([]byte, diskPages*pageBytes)); err == nil {
		err = f.Sync()
	}
	if err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

const diskPages = 256

// Write overwrites the next page and waits for the fsync.
func (d *Disk) Write() error {
	d.n++
	d.page[0] = byte(d.n)
	if _, err := d.f.WriteAt(d.page, int64(d.n%diskPages)*pageBytes); err != nil {
		return err
	}
	return d.f.Sync()
}

// Close removes the file.
func (d *Disk) Close() {
	_ = d.f.Close()
	_ = os.Remove(d.f.Name())
}

// Repeat runs an operation repeatedly for the given duration and returns its latencies.
func Repeat(ctx context.Context, name string, d time.Duration, op func() error) (Row, error) {
	s := NewSample()
	for time.Since(s.began) < d && ctx.Err() == nil {
		t := time.Now()
		if err := op(); err != nil {
			return Row{}, err
		}
		s.Note(time.Since(t))
	}
	return s.Row(name, 1), ctx.Err()
}
