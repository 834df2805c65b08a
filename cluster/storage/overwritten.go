package storage

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
)

// savedEntry is one line of a copy.
type savedEntry struct {
	Index uint64    `json:"index"`
	Term  uint64    `json:"term"`
	Time  time.Time `json:"time,omitzero"`
	Type  string    `json:"type"`
	// Committed is false if the node did not know whether the entry was committed.
	Committed bool            `json:"committed"`
	Entry     json.RawMessage `json:"entry,omitempty"`
	Data      []byte          `json:"data,omitempty"` // the content of an entry that cannot be decoded into Entry
}

// SaveOverwritten writes the log from the given index to its end into a file in the data directory, with one line
// of JSON for each entry. The file is named after the date of the last entry, so that a restart adds no second copy. The committed argument is the last index that is known to be committed.
func SaveOverwritten(dir string, logs raft.LogStore, from, committed uint64) (path string, err error) {
	last, err := logs.LastIndex()
	if err != nil {
		return "", err
	}
	var text bytes.Buffer
	out := json.NewEncoder(&text)
	first, err := logs.FirstIndex()
	if err != nil {
		return "", err
	}
	var l raft.Log
	for i := max(first, from); i <= last; i++ {
		l = raft.Log{}
		if err := logs.GetLog(i, &l); errors.Is(err, raft.ErrLogNotFound) {
			continue // only the snapshot has this entry
		} else if err != nil {
			return "", err
		}
		if err := out.Encode(describeEntry(&l, committed)); err != nil {
			return "", err
		}
	}
	path = filepath.Join(dir, fmt.Sprintf("overwritten-%s-%d.jsonl", l.AppendedAt.UTC().Format("20060102T150405Z"), from))
	return path, atomicfile.Write(path, text.Bytes())
}

func describeEntry(l *raft.Log, committed uint64) savedEntry {
	saved := savedEntry{Index: l.Index, Term: l.Term, Time: l.AppendedAt.UTC(), Type: l.Type.String(), Committed: l.Index <= committed, Data: l.Data}
	if l.Type != raft.LogCommand {
		return saved
	}
	if e, err := fsm.Decode(l.Data); err == nil {
		if text, err := (protojson.MarshalOptions{UseProtoNames: true}).Marshal(e); err == nil {
			saved.Entry = text
			saved.Data = nil
		}
	}
	return saved
}
