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
	// maxMarks limits the number of clusters that are stored. The least recently seen cluster is evicted
	// first.
	maxMarks = 64
	// maxFile limits the size of the file of log positions. The limit is far more than maxMarks entries need.
	maxFile = 1 << 20
	// writeEvery limits how often the file is written, so that a busy client does not write on every checkout. If the
	// saved log position is out of date, the client may miss a rollback, but never reports a false one.
	writeEvery = time.Second
)

type mark struct {
	proof.Mark
	Heard time.Time `json:"heard"`
}

// Marks stores the latest known log position of each cluster, indexed by the cluster's public key. All programs of a
// user share one file. If the file cannot be read or written, the log positions are kept in memory only.
type Marks struct {
	path string

	mu sync.Mutex
	// byKey is copied on every change, because each request in flight keeps the version of the map that was current
	// when it was sent.
	byKey   map[string]mark
	written time.Time
	unsaved bool
}

// LoadMarks reads the saved log positions from a file. If the path is empty, the positions are kept in memory only.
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

// advance records the log position that a cluster sent in a response. It fails if the position shows that the cluster
// was copied or rolled back. The before argument is the position that was known when the request was sent.
func (m *Marks) advance(key string, before proof.Mark, p proof.Position) error {
	m.mu.Lock()
	next, err := m.byKey[key].Next(before, p)
	if err != nil {
		m.mu.Unlock()
		return err
	}
	now := time.Now()
	m.byKey = maps.Clone(m.byKey)
	m.byKey[key] = mark{next, now}
	m.unsaved = true
	trim(m.byKey)
	due := now.Sub(m.written) >= writeEvery
	m.mu.Unlock()
	if due {
		m.Save()
	}
	return nil
}

// Save writes the log positions to the file if they have changed. Newer positions that other programs have written to
// the file are kept.
func (m *Marks) Save() {
	m.mu.Lock()
	ours, unsaved := m.byKey, m.unsaved
	m.written = time.Now()
	m.unsaved = false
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
