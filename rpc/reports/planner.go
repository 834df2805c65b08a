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
	// planWait is how long one call waits for a plan: clients give a node only a few seconds.
	planWait = time.Second
	// planIdleTimeout ends a plan for which nobody has asked again.
	planIdleTimeout = 5 * time.Second
	// planTimeout keeps one plan from locking others out.
	planTimeout = 2 * time.Minute
)

// planner makes one plan at a time, and keeps it until it is collected.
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

// planFunc makes a plan, and calls progress after each replay.
type planFunc func(ctx context.Context, r *pb.PlanRequest, progress func()) (*pb.PlanResponse, error)

// poll starts the plan unless it runs already, and waits a moment for it.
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
			return nil, apierror.Overloaded("this node is making another plan: try again in a moment, or ask another node")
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
	defer func() { // as in any request, a bug must not end the node
		if bug := recover(); bug != nil {
			j.err = fmt.Errorf("the plan met a bug: %v", bug)
		}
	}()
	j.answer, j.err = work(ctx, j.request, func() { j.replayed.Add(1) })
	if j.err != nil && ctx.Err() != nil {
		j.err = apierror.Invalid(fmt.Sprintf("the plan was not finished within %v: take fewer counts or a shorter span", planTimeout))
	}
}

func (p *planner) forget(job *planJob) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.job == job {
		p.job = nil
	}
}
