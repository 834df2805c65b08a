package disk

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// Disk is one node's file system. Only SetFaults and the read-only methods are safe for concurrent use.
type Disk struct {
	// Mountpoint is where the file system is mounted. Backing is the directory that stores the data.
	Mountpoint, Backing string

	journal *journal
	gate    *gate
	server  *fuse.Server
}

// immutableFlag is FS_IMMUTABLE_FL of linux/fs.h.
const immutableFlag = 0x10

// mountWait is the timeout for mounting and unmounting.
const mountWait = 10 * time.Second

// serverStopWait is how long Unmount waits for the FUSE server to stop.
const serverStopWait = 2 * time.Second

// New prepares a disk that stores its data in backing/data and will be mounted at mountpoint. It creates both
// directories if necessary, and keeps any existing data.
func New(mountpoint, backing string) (*Disk, error) {
	for _, p := range []string{mountpoint, backing} {
		if err := os.MkdirAll(p, 0o700); err != nil {
			return nil, err
		}
	}
	j, err := openJournal(backing)
	if err != nil {
		return nil, err
	}
	d := &Disk{Mountpoint: mountpoint, Backing: backing, journal: j, gate: newGate()}
	// If a server starts before the disk is mounted, it must not write to the empty directory.
	if err := SetImmutable(mountpoint, true); err != nil {
		return nil, errors.Join(err, j.close())
	}
	return d, nil
}

// SetImmutable sets or clears the immutable flag of a directory. On file systems that lack the flag, SetImmutable does
// nothing.
func SetImmutable(path string, on bool) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	flags, err := unix.IoctlGetInt(int(f.Fd()), unix.FS_IOC_GETFLAGS)
	if err == nil {
		want := flags &^ immutableFlag
		if on {
			want |= immutableFlag
		}
		err = unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, want)
	}
	if errors.Is(err, unix.ENOTTY) || errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EINVAL) {
		return nil
	}
	return err
}

// Mount mounts the disk and waits until the mount is visible.
func (d *Disk) Mount() error {
	if d.server != nil {
		return nil
	}
	var st syscall.Stat_t
	if err := syscall.Stat(d.journal.root, &st); err != nil {
		return err
	}
	base := &fs.LoopbackRoot{Path: d.journal.root, Dev: uint64(st.Dev)}
	root := &node{LoopbackNode: &fs.LoopbackNode{RootData: base}, d: d}
	base.RootNode = root
	zero := time.Duration(0)
	// The FUSE library does not set close-on-exec on its connection. If a server process inherited the descriptor, the
	// mount would stay connected after the harness exits, and the server would hang on its next file operation.
	syscall.ForkLock.RLock()
	server, err := fs.Mount(d.Mountpoint, root, &fs.Options{
		MountOptions: fuse.MountOptions{DirectMountStrict: true, FsName: "seatkeeper-jepsen", Name: "jepsen"},
		EntryTimeout: &zero, AttrTimeout: &zero, NegativeTimeout: &zero, NullPermissions: true,
	})
	closeOnExec()
	syscall.ForkLock.RUnlock()
	if err != nil {
		return fmt.Errorf("mount %s: %w", d.Mountpoint, err)
	}
	d.server = server
	for end := time.Now().Add(mountWait); !IsMounted(d.Mountpoint); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			return fmt.Errorf("mount %s: the mount did not appear within %v", d.Mountpoint, mountWait)
		}
	}
	return nil
}

// closeOnExec prevents child processes from inheriting the /dev/fuse descriptors.
func closeOnExec() {
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return
	}
	for _, e := range entries {
		if target, _ := os.Readlink("/proc/self/fd/" + e.Name()); target == "/dev/fuse" {
			if fd, err := strconv.Atoi(e.Name()); err == nil {
				syscall.CloseOnExec(fd)
			}
		}
	}
}

// IsMounted reports whether path is in the kernel's mount table. A mount stays in the table even after its FUSE server
// has exited.
func IsMounted(path string) bool {
	list, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return false
	}
	for line := range strings.Lines(string(list)) {
		// The mount table escapes spaces in octal. No unescaping is needed, because the harness's paths contain no
		// spaces.
		if f := strings.Fields(line); len(f) > 4 && f[4] == path {
			return true
		}
	}
	return false
}

// Unmount unmounts the disk. All processes that use the disk must have exited.
func (d *Disk) Unmount() error {
	if d.server == nil {
		return nil
	}
	var err error
	for end := time.Now().Add(mountWait); ; time.Sleep(20 * time.Millisecond) {
		if err = unix.Unmount(d.Mountpoint, 0); err == nil || time.Now().After(end) {
			break
		}
	}
	if err != nil {
		err = fmt.Errorf("unmount %s: %w", d.Mountpoint, err)
		_ = unix.Unmount(d.Mountpoint, unix.MNT_DETACH)
	} else {
		// The server stops only when the last copy of the mount is gone. Any process on the machine that has
		// created a mount namespace in the meantime holds a copy, possibly forever.
		server, stopped := d.server, make(chan struct{})
		go func() { server.Wait(); close(stopped) }()
		select {
		case <-stopped:
		case <-time.After(serverStopWait):
		}
	}
	d.server = nil
	return err
}

// Close unmounts the disk and clears the immutable flag, so that the mount point can be removed.
func (d *Disk) Close() error {
	d.gate.set(Faults{})
	return errors.Join(d.Unmount(), SetImmutable(d.Mountpoint, false), d.journal.close())
}

// PowerFailure rolls back changes that were not synced. The node's process must have exited.
func (d *Disk) PowerFailure(mode Mode, rng *rand.Rand) (Loss, error) {
	if err := d.Unmount(); err != nil {
		return Loss{}, err
	}
	loss, err := d.journal.fail(mode, rng)
	return loss, errors.Join(err, d.Mount())
}

// Settle makes all pending changes durable, as a real disk eventually does.
func (d *Disk) Settle() { d.journal.settle(func(*record) bool { return true }) }

// Pending returns how many changes have not been synced.
func (d *Disk) Pending() int { return d.journal.Pending() }

// SetFaults replaces the disk's faults immediately. Blocked operations resume unless the new faults include Hang.
func (d *Disk) SetFaults(f Faults) { d.gate.set(f) }

// Counts returns the operation counters.
func (d *Disk) Counts() Counts { return d.gate.counts() }

// Wipe deletes all files, as if the disk had been replaced. The node's process must have exited.
func (d *Disk) Wipe() (files int, err error) {
	if err := d.Unmount(); err != nil {
		return 0, err
	}
	d.Settle()
	_ = filepath.WalkDir(d.journal.root, func(_ string, e os.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			files++
		}
		return nil
	})
	entries, err := os.ReadDir(d.journal.root)
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(d.journal.root, e.Name())))
	}
	return files, errors.Join(err, d.Mount())
}

// Path returns the location of a file in the backing directory.
func (d *Disk) Path(name string) string { return filepath.Join(d.journal.root, name) }

// Faults returns the current faults.
func (d *Disk) Faults() Faults {
	f, _ := d.gate.get()
	return f
}
