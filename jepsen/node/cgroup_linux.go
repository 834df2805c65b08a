package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// cgroupRoot is where cgroup v1 is mounted, with one directory per controller. The harness uses cgroup v1, because a
// system that mounts the freezer, cpu and memory controllers in v1 cannot use them in v2.
const cgroupRoot = "/sys/fs/cgroup"

// controllers maps each cgroup controller that the harness uses to a file that exists only if the controller is
// available.
var controllers = map[string]string{"freezer": "freezer.state", "cpu": "cpu.cfs_quota_us", "memory": "memory.limit_in_bytes"}

// groups maps each available controller to the cgroup directory of one node.
type groups map[string]string

// Controllers reports which of the required cgroup controllers this machine has.
func Controllers() map[string]bool {
	has := map[string]bool{}
	for name := range controllers {
		if _, err := os.Stat(filepath.Join(cgroupRoot, name, "cgroup.procs")); err == nil {
			has[name] = true
		}
	}
	return has
}

// makeGroups creates the cgroups of one node, at run/node under each controller.
func makeGroups(l *Ledger, run, node string) (groups, error) {
	g := groups{}
	for name := range Controllers() {
		parent := filepath.Join(cgroupRoot, name, run)
		dir := filepath.Join(parent, node)
		if err := l.note(func(m *resources) { m.Cgroups = append(m.Cgroups, parent, dir) }); err != nil {
			return nil, err
		}
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return nil, err
		}
		if _, err := os.Stat(filepath.Join(dir, controllers[name])); err == nil {
			g[name] = dir
		}
	}
	return g, nil
}

func (g groups) add(pid int) error {
	var errs []error
	for _, dir := range g {
		errs = append(errs, writeFile(dir, "cgroup.procs", strconv.Itoa(pid)))
	}
	return errors.Join(errs...)
}

func (g groups) set(controller, file, value string) error {
	dir, ok := g[controller]
	if !ok {
		return fmt.Errorf("this machine has no cgroup v1 %s controller: %w", controller, errors.ErrUnsupported)
	}
	return writeFile(dir, file, value)
}

func (g groups) get(controller, file string) string {
	data, _ := os.ReadFile(filepath.Join(g[controller], file))
	return strings.TrimSpace(string(data))
}

func writeFile(dir, file, value string) error {
	return os.WriteFile(filepath.Join(dir, file), []byte(value), 0)
}

// freezeWait is the timeout for freezing a cgroup. A thread that is running kernel code freezes only when it returns to
// user space.
const freezeWait = 2 * time.Second

func (g groups) freeze() error {
	if err := g.set("freezer", "freezer.state", "FROZEN"); err != nil {
		return err
	}
	for end := time.Now().Add(freezeWait); g.get("freezer", "freezer.state") != "FROZEN"; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			return errors.Join(fmt.Errorf("the cgroup did not freeze within %v", freezeWait), g.thaw())
		}
	}
	return nil
}

func (g groups) thaw() error { return g.set("freezer", "freezer.state", "THAWED") }

// thaw unfreezes a cgroup, unless the cgroup no longer exists or does not belong to the freezer controller.
func thaw(dir string) {
	if _, err := os.Stat(filepath.Join(dir, "freezer.state")); err == nil {
		_ = writeFile(dir, "freezer.state", "THAWED")
	}
}

// removeGroup removes an empty cgroup. A cgroup that no longer exists is not an error.
func removeGroup(dir string) error {
	var err error
	for range 50 { // the last process may still be exiting
		if err = os.Remove(dir); err == nil || errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		time.Sleep(20 * time.Millisecond)
	}
	return err
}
