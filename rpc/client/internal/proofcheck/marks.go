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
	// maxFile limits the size of the marks file. It is far more than maxMarks entries need.
	maxFile = 1 << 20
	// writeEvery limits how often the file is written, so that a busy client does not write on every
	// checkout. An outdated mark never causes a false fork report.
	writeEvery = time.Second
)

type mark struct {
	proof.Mark
	Heard time.Time `json:"heard"`
}

// Marks stores the latest known log position of each cluster, indexed by the cluster's public key. All
// programs of a user share one file. If the file cannot be read or written, the marks are kept in memory
// only.
type Marks struct {
	path string

	mu sync.Mutex
	// byKey is copied on write, because each request keeps a reference to the map from before it was sent.
	byKey   map[string]mark
	written time.Time
	unsaved bool
}

// LoadMarks reads the marks from the file at path. If path is empty, the marks are kept in memory only.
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

// advance updates a cluster's mark with the position in a response, and fails if that reveals a fork. before
// is the cluster's mark from before the request was sent.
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

// Save writes changed marks to the file. It keeps newer marks that other programs have written there.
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
