package fsm

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/seatkeeper/seatkeeper/lease"
)

// ChangesVersion is the first log version in which a command can carry the record of its change, and in which the creators
// of access tokens and the revoked tokens are remembered.
const ChangesVersion = 9

// changeField is the protobuf field number of Command.change.
const changeField = 257

// WithChange returns the command with an encoded record for the history. The record does not affect the command's result.
func (e Encoded) WithChange(change []byte) Encoded {
	_, _, n := protowire.ConsumeTag(e)
	command, _ := protowire.ConsumeBytes(e[n:])
	command = protowire.AppendTag(command[:len(command):len(command)], changeField, protowire.BytesType)
	command = protowire.AppendBytes(command, change)
	return protowire.AppendBytes(protowire.AppendTag(nil, commandsField, protowire.BytesType), command)
}

// Changed reports whether a command with this reply has taken effect.
func Changed(r *lease.Reply) bool { return r.Refusal == nil && !r.PolicySame }
