package transport

import (
	"bytes"
	"io"
	"net"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// The kernel accepts a whole message into its send buffer at once, so only TCP's acknowledgments show that the message is still
// being delivered.
func TestConnectionDeadlineIsExtendedWhileThePeerKeepsReceivingData(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("depends on how Linux sizes socket buffers")
	}
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	near, err := net.Dial("tcp", l.Addr().String())
	must(t, err)
	far, err := l.Accept()
	must(t, err)
	defer far.Close()
	must(t, near.(*net.TCPConn).SetWriteBuffer(4<<20))
	must(t, far.(*net.TCPConn).SetReadBuffer(64<<10))
	const pieces, piece = 128, 16 << 10
	go func() {
		pace := time.NewTicker(2 * raftIOTimeout / pieces)
		defer pace.Stop()
		for range pieces {
			<-pace.C
			_, _ = io.CopyN(io.Discard, far, piece)
		}
		_, _ = far.Write([]byte{1})
	}()
	c := watchProgress(near, near, stallTimeout, nil)
	defer c.Close()
	must(t, c.SetReadDeadline(time.Now().Add(raftIOTimeout)))
	_, err = c.Write(make([]byte, pieces*piece))
	must(t, err)
	if _, err := c.Read(make([]byte, 1)); err != nil {
		t.Fatalf("no response from a peer that was still reading: %v", err)
	}
}

func TestConnectionDeadlineIsNotExtendedIfThePeerIsFrozen(t *testing.T) {
	for name, size := range map[string]int{"a heartbeat that fits in its buffer": 100, "a message that does not fit": maxMessage} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				near, far := net.Pipe()
				defer far.Close()
				go func() { _, _ = io.CopyN(io.Discard, far, 128<<10) }() // simulates the peer's kernel buffer
				c := watchProgress(near, near, stallTimeout, nil)
				defer c.Close()
				began := time.Now()
				must(t, c.SetDeadline(began.Add(2*time.Second)))
				_, err := c.Write(make([]byte, size))
				if err == nil {
					_, err = c.Read(make([]byte, 1))
				}
				if !isTimeout(err) || time.Since(began) != 2*time.Second {
					t.Errorf("error %v after %v", err, time.Since(began))
				}
			})
		})
	}
}

// breakingTransport delivers a part of every snapshot and then fails.
type breakingTransport struct {
	raft.Transport
	acks *Acks
}

func (b breakingTransport) InstallSnapshot(id raft.ServerID, _ raft.ServerAddress, _ *raft.InstallSnapshotRequest, _ *raft.InstallSnapshotResponse, _ io.Reader) error {
	time.Sleep(time.Second)
	b.acks.deliver(id)
	return io.ErrUnexpectedEOF
}

func TestFollowerCountsAsStalledIfSnapshotTransfersKeepFailing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		acks := &Acks{}
		trans := Wrap(breakingTransport{acks: acks}, acks, nil)
		acknowledge := func(index uint64) {
			acks.record("b", acks.next(), &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: index})
		}
		acknowledge(5)
		for attempt := 1; attempt <= 20; attempt++ {
			_ = trans.InstallSnapshot("b", "b", &raft.InstallSnapshotRequest{}, &raft.InstallSnapshotResponse{}, &bytes.Buffer{})
			acknowledge(0) // the follower acknowledges a heartbeat, which has no entries
			if stalled := acks.Stalled("b", 1, 9); attempt == 1 && (stalled != 0 || !acks.Receiving("b")) {
				t.Errorf("stalled for %v during the first attempt", stalled)
			}
		}
		if stalled := acks.Stalled("b", 1, 9); stalled != 20*time.Second || acks.Receiving("b") {
			t.Errorf("stalled for %v after 20 s of failed attempts", stalled)
		}
		acknowledge(6)
		if stalled := acks.Stalled("b", 1, 9); stalled != 0 {
			t.Errorf("stalled for %v after a new entry", stalled)
		}
	})
}
