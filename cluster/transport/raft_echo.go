package transport

import (
	"context"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// RaftEcho sends entries to another process over the Raft library's transport, so that benchmarks can measure the
// round-trip time alone.
type RaftEcho struct {
	transport *raft.NetworkTransport
	pipeline  raft.AppendPipeline
	request   *raft.AppendEntriesRequest
}

// echoEntryBytes is the approximate size of the log entry for one checkout.
const echoEntryBytes = 200

func newEchoTransport() (*raft.NetworkTransport, error) {
	return raft.NewTCPTransport("127.0.0.1:0", nil, 1, raftIOTimeout, io.Discard)
}

// ServeRaftEcho listens on loopback and acknowledges entries until ctx is done. The announce callback receives the
// listen address.
func ServeRaftEcho(ctx context.Context, announce func(address string)) error {
	t, err := newEchoTransport()
	if err != nil {
		return err
	}
	defer t.Close()
	announce(string(t.LocalAddr()))
	for {
		select {
		case r := <-t.Consumer():
			r.Respond(&raft.AppendEntriesResponse{Term: 1, LastLog: 1, Success: true}, nil)
		case <-ctx.Done():
			return nil
		}
	}
}

// DialRaftEcho connects to a server started by ServeRaftEcho.
func DialRaftEcho(address string) (*RaftEcho, error) {
	t, err := newEchoTransport()
	if err != nil {
		return nil, err
	}
	e := &RaftEcho{transport: t, request: &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("leader"), Addr: []byte(t.LocalAddr())},
		Term:      1,
		Entries:   []*raft.Log{{Index: 1, Term: 1, Type: raft.LogCommand, Data: make([]byte, echoEntryBytes), AppendedAt: time.Now()}},
	}}
	if e.pipeline, err = t.AppendEntriesPipeline("follower", raft.ServerAddress(address)); err != nil {
		t.Close()
		return nil, err
	}
	return e, nil
}

// Ask sends one entry and waits for its acknowledgment.
func (e *RaftEcho) Ask() error {
	if _, err := e.pipeline.AppendEntries(e.request, new(raft.AppendEntriesResponse)); err != nil {
		return err
	}
	return (<-e.pipeline.Consumer()).Error()
}

// Close closes the connection.
func (e *RaftEcho) Close() {
	_ = e.pipeline.Close()
	_ = e.transport.Close()
}
