package fsm_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
)

// fieldsFile returns the file that lists the log entry fields that one log version added. Once that version is released,
// the file never changes.
func fieldsFile(version uint32) string { return fmt.Sprintf("testdata/fields/%d.txt", version) }

// fieldPath is the chain of nested protobuf fields that leads from a log entry to one field.
type fieldPath []protoreflect.FieldDescriptor

// String describes the last field of the path, as one line of the field lists in testdata/fields.
func (p fieldPath) String() string {
	fd := p[len(p)-1]
	kind := fd.Kind().String()
	if fd.Message() != nil {
		kind = string(fd.Message().Name())
	}
	if fd.IsList() {
		kind = "repeated " + kind
	}
	return fmt.Sprintf("%s.%s = %d: %s", fd.Parent().Name(), fd.Name(), fd.Number(), kind)
}

func fieldsBelow(m protoreflect.MessageDescriptor, above fieldPath) (paths []fieldPath) {
	for i := range m.Fields().Len() {
		fd := m.Fields().Get(i)
		path := append(slices.Clip(above), fd)
		if paths = append(paths, path); fd.Message() != nil {
			paths = append(paths, fieldsBelow(fd.Message(), path)...)
		}
	}
	return paths
}

// proposedFrom returns the first log version in which this build proposes an entry with the field set.
func (p fieldPath) proposedFrom(t *testing.T) uint32 {
	entry := &logv1.Entry{}
	m := entry.ProtoReflect()
	for _, fd := range p[:len(p)-1] {
		if fd.IsList() {
			m = m.Mutable(fd).List().AppendMutable().Message()
		} else {
			m = m.Mutable(fd).Message()
		}
	}
	setAll(m, p[len(p)-1], new(int64), 0)
	if len(entry.Commands) == 0 {
		return fsm.FirstVersion
	}
	encoded, err := fsm.EncodeCommand(fsm.FromCommand(entry.Commands[0]))
	if err != nil {
		t.Fatalf("%v: %v", p, err)
	}
	return encoded.Needs()
}

// An old build skips protobuf fields that it does not know, so it would get a different result during a rolling upgrade. A
// command that uses a new field must therefore be encoded as a new kind of command. The new kind may reuse the protobuf message
// of the old kind, as install_licence_v2 does.
func TestReleasedKindOfLogEntryNeverGainsAProtobufField(t *testing.T) {
	cameWith := map[string]uint32{}
	for version := uint32(fsm.FirstVersion); ; version++ {
		text, err := os.ReadFile(fieldsFile(version))
		if errors.Is(err, os.ErrNotExist) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			cameWith[strings.TrimSpace(line)] = version
		}
	}
	gone, unlisted := maps.Clone(cameWith), map[string]bool{}
	for _, path := range fieldsBelow((&logv1.Entry{}).ProtoReflect().Descriptor(), nil) {
		delete(gone, path.String())
		version, listed := cameWith[path.String()]
		if !listed {
			version = lastRecordedVersion + 1
			unlisted[path.String()] = true
		}
		kind, since := path[0], uint32(fsm.FirstVersion)
		if kind.Name() == "commands" && len(path) > 1 {
			kind, since = path[1], fsm.Since()[path[1].Number()]
		}
		if kind.Name() == "change" {
			continue // it has no effect on the state
		}
		if version > since && path.proposedFrom(t) < version {
			t.Errorf("builds before log version %d would skip %q in %s: encode commands that use it as a new kind of command of that version (fsm/DESIGN.md)", version, path, kind.Name())
		}
	}
	for line := range gone {
		t.Errorf("%q was changed or removed, but stored logs contain it", line)
	}
	if len(unlisted) > 0 && !t.Failed() {
		t.Errorf("add these fields to %s:\n%s", fieldsFile(lastRecordedVersion+1), strings.Join(slices.Sorted(maps.Keys(unlisted)), "\n"))
	}
}
