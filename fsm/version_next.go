//go:build nextversion

package fsm

import (
	"google.golang.org/protobuf/encoding/protowire"

	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Upgrade tests use a build with the "nextversion" tag to simulate a future release. That build has
// one extra command.

// LatestVersion is the highest log version that this build supports.
const LatestVersion = lease.LatestLogVersion + 1

// noteKind is the field number of the Note command. The number is deliberately missing from log.proto,
// so that a normal build treats it like a command from a future release.
const noteKind = 139

func init() { since[noteKind] = LatestVersion }

// Note is a test command that puts text into the log and changes nothing. It is not passed to the ledger.
type Note struct {
	lease.Foreign
	Text string
}

func toNext(cmd lease.Command) *logv1.Command {
	note, ok := cmd.(Note)
	if !ok {
		return nil
	}
	x := &logv1.Command{}
	x.ProtoReflect().SetUnknown(protowire.AppendString(protowire.AppendTag(nil, noteKind, protowire.BytesType), note.Text))
	return x
}

func fromNext(pb *logv1.Command) lease.Command {
	raw := pb.ProtoReflect().GetUnknown()
	kind, _, n := protowire.ConsumeTag(raw)
	if n < 0 || kind != noteKind {
		return nil
	}
	text, m := protowire.ConsumeString(raw[n:])
	if m < 0 {
		return nil
	}
	return Note{Text: text}
}

// isNext reports whether cmd is the test command of a "nextversion" build.
func isNext(cmd lease.Command) bool {
	_, ok := cmd.(Note)
	return ok
}
