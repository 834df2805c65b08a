package cluster

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
)

// Limits of stopping.
const (
	// tasksTimeout bounds the wait for the node's tasks before raft is stopped under them. They end in
	// milliseconds, unless one is stuck in a call of raft.
	tasksTimeout = 2 * time.Second
	// drainTimeout bounds the wait for entries in flight; without a majority raft
	// answers them within its leader lease.
	drainTimeout = time.Second
	// leaveTimeout bounds the farewell in gossip: others notice anyway.
	leaveTimeout = time.Second
	// stopTimeout bounds the wait for raft; it is longer only when a disk hangs.
	stopTimeout = 5 * time.Second
	// transferTimeout bounds a leadership transfer; raft itself gives up after two
	// election timeouts.
	transferTimeout = 2 * time.Second
)

// Shutdown stops the node: no more proposals, leadership to another, farewell in
// gossip, raft, stores. When ctx has ended it skips the courtesies, as a crash would,
// but still stops everything in order. It is safe to call it again.
func (n *Node) Shutdown(ctx context.Context) error {
	n.stopOnce.Do(func() { n.stopErr = n.shutdown(ctx) })
	return n.stopErr
}

func (n *Node) shutdown(ctx context.Context) error {
	n.stopping.Store(true)
	n.cancel()
	future := n.endTasks()
	n.drain()
	if ctx.Err() == nil && n.raft.State() == raft.Leader && n.otherVoters() {
		if err := n.TransferLeadership(ctx, ""); err != nil {
			n.log.Warn("stopping while leading", "error", err)
		}
	}
	if ctx.Err() == nil && n.gossip != nil {
		if err := n.gossip.Leave(leaveTimeout); err != nil {
			n.log.Debug("gossip", "error", err)
		}
	}
	stopped := make(chan error, 1)
	if future == nil {
		future = n.stopRaft()
	}
	go func() {
		err := future.Error()
		n.raftLog.Flush()
		stopped <- err
	}()
	select {
	case <-stopped:
	case <-time.After(stopTimeout):
		// Closing the stores under a running raft could only make things worse.
		return fmt.Errorf("raft has not stopped after %v: is the disk hung?", stopTimeout)
	}
	n.metrics.close()
	if n.closeAll == nil {
		return nil
	}
	return n.closeAll()
}

// endTasks waits for the node's tasks. After a failed write raft's main loop has ended, and a task
// that has just called it would wait forever. Stopping raft releases such a task; endTasks then
// returns the future of that stop.
func (n *Node) endTasks() (stop raft.Future) {
	ended := make(chan struct{})
	go func() {
		n.tasks.Wait()
		close(ended)
	}()
	select {
	case <-ended:
		return nil
	case <-time.After(tasksTimeout):
	}
	n.log.Warn("stopping raft before the tasks of this node: it does not answer them")
	stop = n.stopRaft()
	<-ended
	return stop
}

// stopRaft ends its connections too: it would wait for a state that is sent over them, which may
// take minutes.
func (n *Node) stopRaft() raft.Future {
	n.raftLog.RefuseWrites()
	stop := n.raft.Shutdown()
	if n.raftPort != nil {
		_ = n.raftPort.Close() // again when raft has stopped
	}
	return stop
}

// drain waits until raft has answered what is in flight, for a while.
func (n *Node) drain() {
	select {
	case <-n.waiters.Idle():
	case <-time.After(drainTimeout):
		n.log.Warn("entries in flight are not answered")
	}
}

// fail reports why this node must stop, once.
func (n *Node) fail(reason string) {
	n.failOnce.Do(func() {
		n.log.Error("giving up", "reason", reason)
		go n.cfg.Fatal(reason)
	})
}

// retire notes that this node's data must never be served again, and ends the node.
func (n *Node) retire(why string) {
	if n.cfg.DataDir != "" {
		if err := storage.MarkSpent(n.cfg.DataDir, why); err != nil {
			n.log.Error("the end of this node's data is not noted in them: do not start it again", "error", err)
		}
	}
	e := &storage.SpentError{Dir: n.cfg.DataDir, Why: strings.Join(strings.Fields(why), " ")}
	n.spent.CompareAndSwap(nil, e)
	n.fail(e.Error())
}

// Spent returns why this node's data must never be served again, or nil.
func (n *Node) Spent() *storage.SpentError { return n.spent.Load() }

// waiters counts goroutines that wait for raft's futures. Unlike a sync.WaitGroup it
// may grow while somebody waits for it, and the wait can be given up.
type waiters struct {
	mu   sync.Mutex
	n    int
	idle chan struct{} // closed at zero; nil while nobody waits
}

// add counts a goroutine, until it calls done.
func (w *waiters) add() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.n++
}

// Go runs f in a counted goroutine.
func (w *waiters) Go(f func()) {
	w.add()
	go func() {
		defer w.done()
		f()
	}()
}

func (w *waiters) done() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.n--; w.n == 0 && w.idle != nil {
		close(w.idle)
		w.idle = nil
	}
}

// Idle returns a channel that is closed when the count is next zero.
func (w *waiters) Idle() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.idle == nil {
		w.idle = make(chan struct{})
		if w.n == 0 {
			idle := w.idle
			w.idle = nil
			close(idle)
			return idle
		}
	}
	return w.idle
}

// waitFuture waits for a future of raft until ctx ends.
func (n *Node) waitFuture(ctx context.Context, f raft.Future) error {
	done := make(chan error, 1)
	n.waiters.Go(func() { done <- f.Error() })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
