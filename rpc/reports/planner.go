package reports

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// planWait is how long one call waits for a capacity planning simulation to finish. The wait is short because
	// clients time out after a few seconds.
	planWait = time.Second
	// A capacity planning simulation is canceled if its client does not poll for planIdleTimeout.
	planIdleTimeout = 5 * time.Second
	// planTimeout limits the run time of a capacity planning simulation, because a node runs only one at a time.
	planTimeout = 2 * time.Minute
)

// planner runs one capacity planning simulation at a time, and keeps the result until the client fetches it.
type planner struct {
	mu  sync.Mutex
	job *planJob
}

type planJob struct {
	request  *pb.PlanRequest
	idle     *time.Timer
	replayed atomic.Uint32
	done     chan struct{} // closed when answer and err are set
	answer   *pb.PlanResponse
	err      error
}

// planFunc runs a capacity planning simulation. The progress callback runs each time the simulation has finished one of
// the seat counts to compare.
type planFunc func(ctx context.Context, r *pb.PlanRequest, progress func()) (*pb.PlanResponse, error)

// poll starts the requested simulation unless it is already running, and waits up to planWait for the result.
func (p *planner) poll(r *pb.PlanRequest, work planFunc) (*pb.PlanResponse, error) {
	job, err := p.join(r, work)
	if err != nil {
		return nil, err
	}
	select {
	case <-job.done:
		p.forget(job)
		return job.answer, job.err
	case <-time.After(planWait):
		return &pb.PlanResponse{Replayed: job.replayed.Load()}, nil
	}
}

func (p *planner) join(r *pb.PlanRequest, work planFunc) (*planJob, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.job != nil {
		if !proto.Equal(p.job.request, r) || !p.job.idle.Stop() {
			return nil, apierror.Overloaded("this node is computing another plan; try again in a moment, or use another node")
		}
		p.job.idle.Reset(planIdleTimeout)
		return p.job, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), planTimeout)
	job := &planJob{request: proto.CloneOf(r), done: make(chan struct{})}
	job.idle = time.AfterFunc(planIdleTimeout, func() {
		cancel()
		<-job.done
		p.forget(job)
	})
	p.job = job
	go job.run(ctx, work)
	return job, nil
}

func (j *planJob) run(ctx context.Context, work planFunc) {
	defer close(j.done)
	defer func() { // a panic in one plan must not crash the node
		if bug := recover(); bug != nil {
			j.err = fmt.Errorf("internal error while computing the plan: %v", bug)
		}
	}()
	j.answer, j.err = work(ctx, j.request, func() { j.replayed.Add(1) })
	if j.err != nil && ctx.Err() != nil {
		j.err = apierror.Invalid(fmt.Sprintf("the plan did not finish within %v; use fewer seat counts or a shorter time range", planTimeout))
	}
}

func (p *planner) forget(job *planJob) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.job == job {
		p.job = nil
	}
}
