package gate

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// busyInterval is how often the gate repeats an admission while the API server is busy.
const busyInterval = 5 * time.Second

// The admit method resumes a suspended Job, or removes the scheduling gate from as many pods as the booking has seats
// for. If the API server refuses that and no pod has been admitted, the seats are returned.
func (g *gate) admit(ctx context.Context, w *workload, capacity int) (err error) {
	if w.evicted || w.rejected && time.Now().Before(w.nextRequest) {
		return nil
	}
	w.rejected = false
	inUse := len(w.admitted) > 0
	if w.awaitsResume() {
		err = g.patchJob(ctx, w.job, fields{refusedKey: nil}, w.job.resumeSpec())
	}
	booking := g.refOf(w.id).id
	// A pod without a scheduling gate that was booked afterwards only lacks the annotation.
	pods := slices.DeleteFunc(slices.Clone(w.admitted), func(p *watchedPod) bool { return p.Metadata.Annotations[bookingKey] == booking })
	for _, p := range append(pods, w.ready[:min(len(w.ready), max(0, capacity-len(w.admitted)))]...) {
		spec := fields{"schedulingGates": nil}
		if others := p.otherGates(); len(others) > 0 {
			spec["schedulingGates"] = others
		}
		if err = g.patchPod(ctx, p, fields{bookingKey: booking, refusedKey: nil}, spec); err != nil && !outdated(err) {
			break
		}
		inUse = true // after a conflict, another gate process may have admitted the pod
	}
	switch {
	case err == nil:
		w.delayed = time.Time{}
		return nil
	case outdated(err):
		w.nextRequest = time.Time{}
		return nil
	case statusOf(err) == 0:
		return err
	}
	// The refusal is not an error, so that an admission policy that rejects one pod cannot block all other pods.
	g.log.Warn("failed to admit the workload", w.subject.logAttr(), "error", err)
	g.monitor.failures.WithLabelValues(g.scope, "patch").Inc()
	w.rejected = true
	w.nextRequest = time.Now().Add(requestInterval)
	w.reason = event{reasonPatchRefused, "Kubernetes refused the gate's update: " + err.Error()}
	if busy(err) && elapsed(&w.delayed) < requestInterval { // the patch may still be applied, or succeed soon
		w.nextRequest = time.Now().Add(busyInterval)
		return nil
	}
	w.delayed = time.Time{}
	if inUse {
		return nil
	}
	return g.yield(ctx, w, "Kubernetes refused the gate's update")
}

func (g *gate) refuse(ctx context.Context, w *workload, why error) error {
	if reason := (event{reasonRefused, why.Error()}); w.reason != reason {
		w.reason = reason
		g.log.Warn("booking denied", w.subject.logAttr(), "error", why)
	}
	return g.annotateRefusal(ctx, w, why.Error())
}

// annotateRefusal writes the reason for a refusal to the workload's pods, or to its suspended Job. An empty reason
// removes the annotation. The result is an error only if the API server does not respond.
func (g *gate) annotateRefusal(ctx context.Context, w *workload, reason string) (err error) {
	annotations := fields{refusedKey: nil}
	if reason != "" {
		annotations[refusedKey] = reason
	}
	if w.awaitsResume() && w.job.Metadata.Annotations[refusedKey] != reason {
		err = g.patchJob(ctx, w.job, annotations, fields{})
	}
	for _, p := range slices.Concat(w.admitted, w.ready) {
		if err == nil && p.Metadata.Annotations[refusedKey] != reason {
			err = g.patchPod(ctx, p, annotations, fields{})
		}
	}
	switch {
	case statusOf(err) == 0:
		return err
	case outdated(err):
		w.nextRequest = time.Now().Add(pollInterval / 2)
	default:
		g.log.Warn("failed to annotate the workload", w.subject.logAttr(), "error", err)
	}
	return nil
}

func (g *gate) patchPod(ctx context.Context, p *watchedPod, annotations, spec fields) error {
	patched := &pod{}
	err := g.kube.patch(ctx, p.object(), annotations, spec, patched)
	if err == nil {
		p.pod = patched
	}
	return err
}

func (g *gate) patchJob(ctx context.Context, j *job, annotations, spec fields) error {
	patched := &job{}
	err := g.kube.patch(ctx, j.object(), annotations, spec, patched)
	if err == nil {
		g.jobs[j.Metadata.UID] = patched
	}
	return err
}

// enforceStartTimeout evicts the pods that have had their seats for too long without starting. The seats are returned
// only when the pods are gone, so a pod that cannot be evicted keeps them.
func (g *gate) enforceStartTimeout(ctx context.Context, w *workload) error {
	if g.startTimeout == 0 {
		return nil
	}
	running := slices.ContainsFunc(w.admitted, func(p *watchedPod) bool { return p.started() })
	w.evicted = w.evicted && !running
	for _, p := range w.admitted {
		if p.started() {
			p.unstarted = time.Time{}
			continue
		}
		if elapsed(&p.unstarted) < g.startTimeout || time.Now().Before(p.nextEvict) {
			continue
		}
		switch err := g.kube.evict(ctx, p.object()); {
		case err == nil:
			w.evicted, p.nextEvict = !running, time.Now().Add(requestInterval)
			g.log.Warn("evicted a pod that did not start", p.object().logAttr(), "timeout", g.startTimeout.String())
			g.monitor.evictions.WithLabelValues(g.scope).Inc()
			g.record(ctx, p.object(), event{reasonStartTimeout, fmt.Sprintf("evicted, because the pod did not start within %v after it got its seats", g.startTimeout)})
		case statusOf(err) == 0:
			return err
		case !outdated(err):
			p.nextEvict = time.Now().Add(requestInterval)
			g.log.Warn("failed to evict a pod that did not start; it keeps its seats", p.object().logAttr(), "error", err)
			g.monitor.failures.WithLabelValues(g.scope, "evict").Inc()
		}
	}
	return nil
}

// The abandons method reports whether the gate has stopped waiting for a pod that is being deleted. A pod stays in
// Terminating for as long as its node is unreachable.
func (g *gate) abandons(p *pod) bool {
	return g.startTimeout > 0 && p.terminating() && (!p.started() || time.Since(p.Metadata.DeletionTimestamp) > g.startTimeout)
}
