package fsm

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Encoded is one command as it appears in an entry, including its protobuf tag and length. Callers encode their
// commands in parallel, so the single goroutine that builds entries only has to copy bytes.
type Encoded []byte

// message is a protobuf message with a generated marshaler. That marshaler produces the same bytes as the
// protobuf library in a quarter of the time, but does not check that strings are valid UTF-8.
type message interface {
	SizeVT() int
	MarshalToSizedBufferVTStrict(buf []byte) (int, error)
}

// appendMessage appends a message of the given size to a buffer. The message's strings must be valid UTF-8. Strings
// are always valid UTF-8 if they come from the ledger or have passed the API's validation.
func appendMessage(buf []byte, m message, size int) ([]byte, error) {
	buf = slices.Grow(buf, size)[:len(buf)+size]
	_, err := m.MarshalToSizedBufferVTStrict(buf[len(buf)-size:])
	return buf, err
}

// frequent reports whether a command is a common one, such as a checkout or heartbeat, that may use the fast encoder.
// The API has already validated the strings in these commands. Other commands may contain text from files, so they are
// encoded by the protobuf library, which rejects invalid UTF-8.
func frequent(pb *logv1.Command) bool {
	switch pb.Kind.(type) {
	case *logv1.Command_CheckoutV9, *logv1.Command_Renew, *logv1.Command_RenewMany,
		*logv1.Command_RenewAt, *logv1.Command_CheckIn, *logv1.Command_Expire, *logv1.Command_ExpireSession:
		return true
	}
	return false
}

// commandsField is the protobuf field number of Entry.commands.
const commandsField = 5

// EncodeCommand encodes one command. It returns an error if the command's type is unknown.
func EncodeCommand(cmd lease.Command) (Encoded, error) {
	pb, err := toCommand(cmd)
	if err != nil {
		return nil, err
	}
	defer pb.ReturnToVTPool()
	size := pb.SizeVT()
	buf := make([]byte, 0, size+protowire.SizeTag(commandsField)+protowire.SizeVarint(uint64(size)))
	buf = protowire.AppendTag(buf, commandsField, protowire.BytesType)
	buf = protowire.AppendVarint(buf, uint64(size))
	if frequent(pb) {
		return appendMessage(buf, pb, size)
	}
	return proto.MarshalOptions{Deterministic: true}.MarshalAppend(buf, pb)
}

// JoinBatch builds one log entry from up to MaxBatch encoded commands, together with the cluster time and the leader's
// wall-clock time. The epoch argument identifies the current period of leadership. If that period ends before the
// entry is applied, the entry is ignored.
func JoinBatch(epoch uint64, stamp lease.Time, cal lease.Date, cmds []Encoded) ([]byte, error) {
	if len(cmds) > MaxBatch {
		return nil, fmt.Errorf("%d commands exceed the limit of %d per log entry", len(cmds), MaxBatch)
	}
	const head = 64 // enough for the entry's header and its fields other than the commands
	size := head
	for _, c := range cmds {
		size += len(c)
	}
	e := &logv1.Entry{Epoch: epoch, Stamp: int64(stamp), Calendar: int64(cal)}
	buf, err := appendMessage(make([]byte, envelope, size), e, e.SizeVT())
	if err != nil {
		return nil, err
	}
	for _, c := range cmds {
		buf = append(buf, c...)
	}
	return finish(buf)
}

// finish writes the version and checksum into the space reserved at the start of an
// encoded entry.
func finish(buf []byte) ([]byte, error) {
	if len(buf) > MaxEntryBytes {
		return nil, fmt.Errorf("a log entry of %d bytes exceeds the limit of %d", len(buf), MaxEntryBytes)
	}
	buf[0] = entryVersion
	binary.BigEndian.PutUint32(buf[1:], crc32.Checksum(buf[envelope:], CRCTable))
	return buf, nil
}

// packedSession is the size in bytes of one session in RenewMany.sessions.
const packedSession = len(lease.SessionID{}) + len(lease.SecretDigest{}) + 8

// packSessions encodes sessions into an empty buffer, reusing its capacity.
func packSessions(buf []byte, list []lease.Heartbeat) []byte {
	buf = slices.Grow(buf, len(list)*packedSession)
	for i := range list {
		s := &list[i]
		buf = append(append(buf, s.ID[:]...), s.Digest[:]...)
		buf = binary.BigEndian.AppendUint64(buf, s.Incarnation)
	}
	return buf
}

// unpackSessions decodes the sessions of a RenewMany. To avoid an allocation, the result is stored in
// the caller's slice if it fits.
func unpackSessions(scratch []lease.Heartbeat, buf []byte) (list []lease.Heartbeat, ok bool) {
	if len(buf)%packedSession != 0 {
		return nil, false
	}
	if len(buf) == 0 {
		return nil, true
	}
	n := len(buf) / packedSession
	list = slices.Grow(scratch[:0], n)[:n]
	for i := range list {
		s := &list[i]
		b := buf[i*packedSession:]
		copy(s.ID[:], b)
		copy(s.Digest[:], b[len(s.ID):])
		s.Incarnation = binary.BigEndian.Uint64(b[len(s.ID)+len(s.Digest):])
	}
	return list, true
}

// placedSession is the minimum size in bytes of one session in RenewAt.sessions.
const placedSession = 4 + 8 + 1

// packPlaces encodes the sessions of a RenewAt into an empty buffer, reusing its capacity.
func packPlaces(buf []byte, list []lease.SessionAt) []byte {
	buf = slices.Grow(buf, len(list)*(placedSession+1))
	for _, s := range list {
		buf = binary.BigEndian.AppendUint32(buf, s.Slot)
		buf = binary.BigEndian.AppendUint64(buf, s.Mark)
		buf = binary.AppendUvarint(buf, s.Incarnation)
	}
	return buf
}

// Weight returns the minimum size in bytes that a command is assumed to have when a log entry is filled. The size
// limit of an entry also bounds how long the entry holds the state lock. A RenewAt is smaller than the equivalent
// RenewMany but takes as long to apply, so it is counted at the size of the RenewMany.
func Weight(cmd lease.Command) int {
	if at, ok := cmd.(lease.RenewAt); ok {
		return len(at.Sessions) * packedSession
	}
	return 0
}

// unpackPlaces decodes the sessions of a RenewAt. To avoid an allocation, the result is stored in the
// caller's slice if it fits.
func unpackPlaces(scratch []lease.SessionAt, buf []byte) (list []lease.SessionAt, ok bool) {
	if len(buf) == 0 {
		return nil, true
	}
	list = slices.Grow(scratch[:0], len(buf)/placedSession)
	for len(buf) >= placedSession {
		s := lease.SessionAt{Slot: binary.BigEndian.Uint32(buf), Mark: binary.BigEndian.Uint64(buf[4:])}
		incarnation, n := binary.Uvarint(buf[12:])
		if n <= 0 {
			return nil, false
		}
		s.Incarnation = incarnation
		buf = buf[12+n:]
		list = append(list, s)
	}
	return list, len(buf) == 0
}
