package proofcheck

import (
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/disk"
)

const (
	// maxMarks bounds the clusters that are remembered; the one not heard for longest goes first.
	maxMarks = 64
	// maxFile is many times what they need.
	maxFile = 1 << 20
	// writeEvery keeps the disk out of a busy client's checkouts. An older mark is still true.
	writeEvery = time.Second
)

type mark struct {
	proof.Mark
	Heard time.Time `json:"heard"`
}

// Marks are what is remembered of clusters, by their keys. All programs of a user share the file.
// Where it cannot be read or written, they last for this run.
type Marks struct {
	path string

	mu sync.Mutex
	// byKey is replaced, never changed: a request keeps the one from before it was sent.
	byKey   map[string]mark
	written time.Time
	unsaved bool
}

// LoadMarks reads the file at path; an empty path means none.
func LoadMarks(path string) *Marks { return &Marks{path: path, byKey: read(path)} }

func read(path string) map[string]mark {
	var byKey map[string]mark
	if data, err := disk.Read(path, maxFile); err != nil || json.Unmarshal(data, &byKey) != nil || byKey == nil {
		return map[string]mark{}
	}
	return byKey
}

func (m *Marks) now() map[string]mark {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.byKey
}

// advance takes in the position of an answer; before is the mark from before its request.
func (m *Marks) advance(key string, before proof.Mark, p proof.Position) error {
	m.mu.Lock()
	next, err := m.byKey[key].Next(before, p)
	if err != nil {
		m.mu.Unlock()
		return err
	}
	now := time.Now()
	m.byKey = maps.Clone(m.byKey)
	m.byKey[key], m.unsaved = mark{next, now}, true
	trim(m.byKey)
	due := now.Sub(m.written) >= writeEvery
	m.mu.Unlock()
	if due {
		m.Save()
	}
	return nil
}

// Save writes what has changed, and keeps what other programs have heard since.
func (m *Marks) Save() {
	m.mu.Lock()
	ours, unsaved := m.byKey, m.unsaved
	m.written, m.unsaved = time.Now(), false
	m.mu.Unlock()
	if !unsaved || m.path == "" {
		return
	}
	all := read(m.path)
	for key, x := range ours {
		if theirs := all[key].Heard; !theirs.After(x.Heard) || theirs.After(time.Now()) {
			all[key] = x
		}
	}
	trim(all)
	if data, err := json.Marshal(all); err == nil {
		_ = disk.WriteLine(m.path, data, atomicfile.NoSync)
	}
}

func trim(byKey map[string]mark) {
	if len(byKey) <= maxMarks {
		return
	}
	keys := slices.SortedFunc(maps.Keys(byKey), func(a, b string) int { return byKey[b].Heard.Compare(byKey[a].Heard) })
	for _, key := range keys[maxMarks:] {
		delete(byKey, key)
	}
}
