package statefile

import (
	"io/fs"
	"math/rand/v2"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Hosts can share a home directory without sharing its locks, as on GPFS and BeeGFS. Each host therefore keeps its state
// files in a directory of its own.

const (
	hostPrefix = "host-"
	// staleAfter is how long a host's directory must be unchanged before another host removes it.
	staleAfter = 30 * 24 * time.Hour
	// maxExamined limits the directories that one program examines, because a home can serve thousands of hosts.
	maxExamined = 16
)

// HostDir returns the name of the directory for a host's state files.
func HostDir(host string) string { return hostPrefix + url.QueryEscape(host) }

// OpenInHostDir is like Open for a file in this host's directory. A host that adds its directory first removes stale ones,
// so that containers with changing host names do not fill the home directory.
func OpenInHostDir(path string) (*File, State, error) {
	dir := filepath.Dir(path)
	if _, err := os.Stat(dir); err != nil {
		removeStaleHosts(filepath.Dir(dir))
	}

	f, saved, err := Open(path)
	if err == nil {
		f.inHostDir = true
	}
	return f, saved, err
}

// removeStaleHosts examines a random sample of the hosts' directories. It ignores errors, because a leftover does no harm.
func removeStaleHosts(parent string) {
	hosts, _ := os.ReadDir(parent)
	hosts = slices.DeleteFunc(hosts, func(e fs.DirEntry) bool { return !e.IsDir() || !strings.HasPrefix(e.Name(), hostPrefix) })
	rand.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })

	for _, host := range hosts[:min(len(hosts), maxExamined)] {
		dir := filepath.Join(parent, host.Name())
		files, _ := os.ReadDir(dir)
		if changedRecently(host) || slices.ContainsFunc(files, changedRecently) {
			continue
		}
		for _, file := range files { // a state file sorts before its lock, so it is never left unprotected
			_ = os.Remove(filepath.Join(dir, file.Name()))
		}
		_ = os.Remove(dir)
	}
}

func changedRecently(e fs.DirEntry) bool {
	info, err := e.Info()
	return err != nil || time.Since(info.ModTime()) < staleAfter
}

// lostLock reports whether another host has removed the lock file of a program that has run for longer than staleAfter.
func (f *File) lostLock() bool {
	if !f.inHostDir {
		return false
	}
	held, _ := f.lock.Stat()
	current, err := os.Stat(f.lock.Name())
	return err != nil || !os.SameFile(held, current)
}
