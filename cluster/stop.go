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

// Shutdown timeouts.
const (
	// tasksTimeout limits the wait for the node's background tasks before Raft is stopped anyway. The tasks exit within
	// milliseconds unless one of them is blocked in a Raft call.
	tasksTimeout = 2 * time.Second
	// drainTimeout limits the wait for entries in flight. Without a quorum, Raft returns an error for those entries
	// within LeaderLeaseTimeout.
	drainTimeout = time.Second
	// leaveTimeout limits the gossip leave announcement. The other nodes detect the departure even without
	// the announcement.
	leaveTimeout = time.Second
	// stopTimeout limits the wait for Raft to stop, which takes longer only if a disk is hung.
	stopTimeout = 5 * time.Second
	// transferTimeout limits a leadership transfer. Raft itself gives up after two election timeouts.
	transferTimeout = 2 * time.Second
)

// Shutdown stops the node. The node rejects new proposals, transfers leadership, leaves gossip, stops Raft and closes
// the stores. If ctx is done, Shutdown skips the leadership transfer and the gossip announcement, but still stops
// everything in order. Shutdown is safe to call more than once.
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
			n.log.Warn("failed to transfer leadership before shutdown", "error", err)
		}
	}
	if ctx.Err() == nil && n.gossip != nil {
		if err := n.gossip.Leave(leaveTimeout); err != nil {
			n.log.Debug("failed to announce the shutdown to gossip", "error", err)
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
		// Leave the stores open, because closing them while Raft is running is unsafe.
		return fmt.Errorf("raft did not stop within %v: check whether the disk is hung", stopTimeout)
	}
	n.metrics.close()
	if n.closeAll == nil {
		return nil
	}
	return n.closeAll()
}

// endTasks waits for the node's background tasks. Raft's main loop exits after a failed disk write, so a task that has
// just called Raft could block forever. If a task is blocked, endTasks stops Raft to unblock it, and returns the future
// for Raft's shutdown. If no task is blocked, endTasks returns nil.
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
	n.log.Warn("background tasks are blocked on raft; stopping raft first")
	stop = n.stopRaft()
	<-ended
	return stop
}

// stopRaft stops Raft and closes its connections. With the connections open, Raft would wait for snapshot transfers,
// which can take minutes.
func (n *Node) stopRaft() raft.Future {
	n.raftLog.RefuseWrites()
	stop := n.raft.Shutdown()
	if n.raftPort != nil {
		_ = n.raftPort.Close() // Raft closes it again when it has stopped
	}
	return stop
}

// drain waits up to drainTimeout for the entries in flight to complete.
func (n *Node) drain() {
	select {
	case <-n.waiters.Idle():
	case <-time.After(drainTimeout):
		n.log.Warn("timed out waiting for in-flight log entries during shutdown")
	}
}

// fail logs why this node must stop and calls Config.Fatal. Only the first call has an effect.
func (n *Node) fail(reason string) {
	n.failOnce.Do(func() {
		n.log.Error("stopping the node after a fatal error", "reason", reason)
		go n.cfg.Fatal(reason)
	})
}

// invalidateAndExit marks the data directory as permanently unusable and stops the node.
func (n *Node) invalidateAndExit(why string) {
	if n.cfg.DataDir != "" {
		if err := storage.MarkSpent(n.cfg.DataDir, why); err != nil {
			n.log.Error("failed to mark the data directory as invalid: do not restart this node with its current data", "error", err)
		}
	}
	e := &storage.SpentError{Dir: n.cfg.DataDir, Why: strings.Join(strings.Fields(why), " ")}
	n.spent.CompareAndSwap(nil, e)
	n.fail(e.Error())
}

// Spent returns the reason why this node's data directory was invalidated, or nil.
func (n *Node) Spent() *storage.SpentError { return n.spent.Load() }

// waiters counts the goroutines that wait for Raft futures. Unlike sync.WaitGroup, this type allows new goroutines to
// be added during a wait, and lets a caller stop waiting.
type waiters struct {
	mu   sync.Mutex
	n    int
	idle chan struct{} // closed when n reaches zero; nil if there is no wait in progress
}

// add counts one more goroutine, which must call done when it finishes.
func (w *waiters) add() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.n++
}

// Go runs f in a new goroutine and counts that goroutine until f returns.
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
	w.n--
	if w.n == 0 && w.idle != nil {
		close(w.idle)
		w.idle = nil
	}
}

// Idle returns a channel that is closed as soon as no counted goroutine is running.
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

// waitFuture waits until a Raft future completes or ctx is done.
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
