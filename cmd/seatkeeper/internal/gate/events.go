package gate

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"
)

// The reasons of the gate's Kubernetes Events.
const (
	reasonWaiting      = "WaitingForSeats"
	reasonOtherGates   = "WaitingForOtherGates"
	reasonPodByPod     = "BookingPodByPod"
	reasonNotGated     = "NotGated"
	reasonRefused      = "SeatsRefused"
	reasonPatchRefused = "AdmissionFailed"
	reasonStartTimeout = "StartTimeout"
)

const (
	// eventInterval is how often an Event is repeated. By default, Kubernetes deletes Events after an hour.
	eventInterval = 30 * time.Minute
	// eventPause is how long the gate sends no Events to a namespace after one has failed.
	eventPause = time.Minute
)

type event struct{ reason, message string }

// A report is the last Event that was recorded for an object.
type report struct {
	event
	at time.Time
}

func (o object) logAttr() slog.Attr {
	return slog.String(strings.ToLower(o.kind.name), o.Namespace+"/"+o.Name)
}

// The seats method describes the workload's request to people.
func (w *workload) seats() string {
	seats := strings.TrimSpace(w.template.Metadata.Annotations[seatsKey])
	if w.size > 1 {
		return fmt.Sprintf("%s for each of %d pods", seats, w.size)
	}
	return seats
}

// The explain method tells a workload's Job and waiting pods why they wait. A new queue position alone causes no Event.
// The result is true if an Event was created.
func (g *gate) explain(ctx context.Context, w *workload) (created bool) {
	if w.reason == (event{}) {
		w.reported = nil
		return false
	}
	objects := []object{w.subject}
	for _, p := range slices.Concat(w.ready, w.blocked) {
		objects = append(objects, p.object())
	}
	if w.reported == nil {
		w.reported = map[string]report{}
	}
	for _, o := range objects {
		last := w.reported[o.UID]
		known := last.event == w.reason || last.reason == reasonWaiting && w.reason.reason == reasonWaiting
		if (!known || time.Since(last.at) > eventInterval) && g.record(ctx, o, w.reason) {
			w.reported[o.UID] = report{w.reason, time.Now()}
			created = true
		}
	}
	return created
}

// The record method creates an Event, and reports whether that succeeded. The gate works without Events.
func (g *gate) record(ctx context.Context, o object, e event) bool {
	until, failedBefore := g.eventsPaused[o.Namespace]
	if time.Now().Before(until) {
		return false
	}
	level, now := "Warning", time.Now().UTC().Format(time.RFC3339)
	if e.reason == reasonWaiting || e.reason == reasonOtherGates {
		level = "Normal"
	}
	err := g.kube.call(ctx, http.MethodPost, eventKind.path(o.Namespace), fields{
		"metadata":       fields{"generateName": "seatkeeper-gate-"},
		"involvedObject": fields{"apiVersion": o.kind.apiVersion, "kind": o.kind.name, "namespace": o.Namespace, "name": o.Name, "uid": o.UID},
		"type":           level, "reason": e.reason, "message": e.message, "source": fields{"component": "seatkeeper-gate"},
		"firstTimestamp": now, "lastTimestamp": now, "count": 1}, &struct{}{})
	if err == nil {
		delete(g.eventsPaused, o.Namespace)
		return true
	}
	if !failedBefore && ctx.Err() == nil {
		g.log.Warn("failed to create an Event; check that the gate may create Events", "namespace", o.Namespace, "error", err)
	}
	g.eventsPaused[o.Namespace] = time.Now().Add(eventPause)
	g.monitor.failures.WithLabelValues(g.scope, "event").Inc()
	return false
}
