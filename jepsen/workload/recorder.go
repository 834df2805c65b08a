package workload

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// Recorder writes the workers' operations to a history. A Recorder is safe for concurrent use.
type Recorder struct {
	w           *history.Writer
	concurrency int
	workers     atomic.Int64
	invoked     atomic.Int64

	mu     sync.Mutex
	counts map[Count]int
}

// Count is the key under which the Recorder counts operations of the same kind and outcome.
type Count struct {
	F      history.F
	Type   history.Type
	Result history.Result
}

// NewRecorder returns a Recorder that writes to w. The concurrency argument is the maximum number of workers.
func NewRecorder(w *history.Writer, concurrency int) *Recorder {
	return &Recorder{w: w, concurrency: concurrency, counts: map[Count]int{}}
}

// Counts returns the number of operations so far, by outcome.
func (r *Recorder) Counts() map[Count]int {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := make(map[Count]int, len(r.counts))
	for k, n := range r.counts {
		all[k] = n
	}
	return all
}

// Answered returns how many operations have had a definite response from the service.
func (r *Recorder) Answered() (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for c, k := range r.counts {
		if c.Type == history.OK && c.F != history.FWrite {
			n += k
		}
	}
	return n
}

// Invoked returns how many operations have been started.
func (r *Recorder) Invoked() int { return int(r.invoked.Load()) }

// Now returns the current time on the history's clock.
func (r *Recorder) Now() int64 { return r.w.Now() }

// Phase records the start of a phase of the run.
func (r *Recorder) Phase(name string) {
	r.Nemesis(history.FPhase, &history.Phase{Name: name})
}

// Nemesis records an action of the fault injector (the nemesis) in the history.
func (r *Recorder) Nemesis(f history.F, value any) history.Op {
	return r.w.Append(history.Op{Process: history.Nemesis, Type: history.Info, F: f, Value: value})
}

// recording is one worker's handle for writing to the history. The handle holds the worker's process number, which
// changes after each operation with an unknown outcome.
type recording struct {
	r         *Recorder
	client    string
	transport string
	process   history.Process
	requests  int
}

// newRequest returns a new request ID for the client.
func (v *recording) newRequest() string {
	v.requests++
	return fmt.Sprintf("%s/%d", v.client, v.requests)
}

// recording returns a history handle for a new worker and assigns the worker's first process number.
func (r *Recorder) recording(client, transport string) *recording {
	return &recording{r: r, client: client, transport: transport, process: history.Process(r.workers.Add(1) - 1)}
}

// outcome is how an operation ended.
type outcome struct {
	value       any
	err         error
	index, term uint64
	node        string
	session     string
}

// do records an invocation, runs the operation, and records its completion. The value that the operation returns must
// include the request's fields. If the operation is refused, do stores the refusal reason in the recorded value.
func (v *recording) do(op history.Op, call func() outcome) outcome {
	op.Process, op.Type, op.Client, op.Transport = v.process, history.Invoke, v.client, v.transport
	v.r.w.Append(op)
	v.r.invoked.Add(1)
	o := call()
	done := op
	done.RaftIndex, done.Term, done.Node, done.Value = o.index, o.term, o.node, o.value
	if o.session != "" {
		done.Session = o.session
	}
	done.Type = history.OK
	if o.err != nil {
		var result history.Result
		done.Type, result, done.Error = classify(o.err)
		if done.Value == nil {
			done.Value = op.Value
		}
		if done.Type == history.OK {
			done.Value = refuse(done.Value, result, o.err)
			done.Error = ""
		}
	}
	v.r.w.Append(done)
	v.r.mu.Lock()
	v.r.counts[Count{done.F, done.Type, history.ResultOf(done.Value)}]++
	v.r.mu.Unlock()
	if done.Type == history.Info {
		v.process = history.NextProcess(v.process, v.r.concurrency)
	}
	return o
}

// observe records a change in which leases the client believes it holds.
func (v *recording) observe(f history.F, session string, value any) {
	v.r.w.Append(history.Op{Process: history.Observer, Type: history.Info, F: f, Value: value,
		Client: v.client, Session: session, Transport: v.transport})
}

// classify maps an error to its type in the history. A definite refusal from the service has the type "ok".
func classify(err error) (history.Type, history.Result, string) {
	var e *client.Error
	if !errors.As(err, &e) {
		return history.Info, "", err.Error()
	}
	switch e.Reason {
	case client.Unreachable, client.NotLeader:
		return history.Fail, "", e.Error()
	case client.UnknownOutcome, client.Closed, "":
		return history.Info, "", e.Error()
	}
	return history.OK, history.Result(e.Reason), ""
}

// refuse returns a copy of an operation's value, with the result field set to the refusal reason.
func refuse(value any, result history.Result, err error) any {
	var e *client.Error
	errors.As(err, &e)
	switch v := value.(type) {
	case *history.Checkout:
		c := *v
		c.Result, c.Final, c.Position = result, e.Final, e.Position
		return &c
	case *history.Renew:
		c := *v
		c.Result = result
		return &c
	case *history.Checkin:
		c := *v
		c.Result = result
		return &c
	case *history.Kill:
		c := *v
		c.Result = result
		return &c
	case *history.Status:
		c := *v
		c.Result = result
		return &c
	case *history.Leases:
		c := *v
		c.Result = result
		return &c
	case *history.Verify:
		c := *v
		c.Result = result
		return &c
	}
	return refuseRule(value, result)
}
