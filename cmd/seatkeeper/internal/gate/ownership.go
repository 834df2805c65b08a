package gate

import (
	"context"
	"fmt"
	"strings"
)

// The prefixes of booking IDs. They say whether the booking belongs to a pod or to a Job.
const podPrefix, jobPrefix = "k8s:", "k8sjob:"

// gateID returns the part of a booking ID that says who made the booking, such as "prod.1f0c9a2e". Two Kubernetes clusters
// can have gates of the same name, but the UIDs of their Leases differ. The name is cut, so that the result fits nameForm's
// length.
func gateID(name, leaseUID string) string { return fmt.Sprintf("%.11s.%.8s", name, leaseUID) }

// hasName reports whether a gate ID is that of a gate with the given name, in any Kubernetes cluster. An unmarked ID is
// only the name.
func hasName(id, name string) bool { return id == name || strings.HasPrefix(id, gateID(name, "")) }

// A bookingID holds the parts of the ID that a gate gives to a booking.
type bookingID struct {
	prefix, gate, namespace string
	uid                     string // of the pod or Job
}

func (b bookingID) String() string { return b.prefix + b.gate + ":" + b.namespace + ":" + b.uid }

// parseBookingID returns false if the ID is not that of a gate's booking.
func parseBookingID(id string) (bookingID, bool) {
	parts := strings.Split(id, ":")
	if len(parts) != 4 {
		return bookingID{}, false
	}
	b := bookingID{parts[0] + ":", parts[1], parts[2], parts[3]}
	return b, (b.prefix == podPrefix || b.prefix == jobPrefix) && b.namespace != "" && b.uid != ""
}

func (g *gate) podID(p *pod) string {
	return bookingID{podPrefix, g.id, p.Metadata.Namespace, p.Metadata.UID}.String()
}

func (g *gate) jobID(j *job) string {
	return bookingID{jobPrefix, g.id, j.Metadata.Namespace, j.Metadata.UID}.String()
}

// ownID returns the ID that this gate gives to the workload of any gate's booking. It returns false if the booking is
// not for a namespace that this gate watches.
func (g *gate) ownID(id string) (string, bool) {
	b, ok := parseBookingID(id)
	b.gate = g.id
	return b.String(), ok && (g.namespace == "" || g.namespace == b.namespace)
}

// refOf returns the tenant and the ID under which Seatkeeper knows a workload.
func (g *gate) refOf(id string) bookingRef {
	if ref, ok := g.inherited[id]; ok {
		return ref
	}
	return bookingRef{g.tenant, id}
}

// sharedID returns the ID of the Job whose booking a pod was admitted with, or "".
func (g *gate) sharedID(p *pod) string {
	annotation := p.Metadata.Annotations[bookingKey]
	b, ok := parseBookingID(annotation)
	if !ok || p.gated() || b.prefix != jobPrefix || b.namespace != p.Metadata.Namespace {
		return ""
	}
	id, _ := g.ownID(annotation)
	if b.gate != g.id && g.refOf(id).id != annotation {
		return ""
	}
	return id
}

// listOwnership starts to track the gate's own bookings and queue entries. It returns those of other gate IDs and tenants
// whose workloads have none of the gate's own, by the ID that the gate would give them.
func (g *gate) listOwnership(ctx context.Context) (map[string]bookingRef, error) {
	bookings, entries, err := listSeats(ctx, g.queue, "")
	if err != nil {
		return nil, err
	}
	others := map[string]bookingRef{}
	visit := func(ref bookingRef) {
		id, ok := g.ownID(ref.id)
		own := bookingRef{g.tenant, id}
		switch {
		case !ok:
		case ref == own:
			g.progressOf(id)
		case bookings[own] == nil && entries[own] == 0:
			others[id] = ref
		}
	}
	for ref := range entries {
		visit(ref)
	}
	for ref := range bookings { // these come last, so that a booking takes precedence over a queue entry
		visit(ref)
	}
	return others, nil
}

// The inherit method takes over the bookings that the gate made under a former ID or tenant. It recognizes them by the
// UIDs of their pods and Jobs, which no other Kubernetes cluster has. They keep their IDs, because running programs have
// those IDs in their environment.
func (g *gate) inherit(others map[string]bookingRef) {
	known := g.inherited
	g.inherited = map[string]bookingRef{}
	owners := map[string]bool{} // the pods of a deleted Job use its booking until they stop
	for _, p := range g.pods {
		owners[p.jobUID()] = true
	}
	for id, ref := range others {
		b, _ := parseBookingID(id)
		_, isJob := g.jobs[b.uid]
		if known[id] == ref || isJob || owners[b.uid] || g.pods[b.uid] != nil {
			g.inherited[id] = ref
			g.progressOf(id)
		}
	}
}

// leaveFormerTenant cancels a workload's booking or queue entry in a former tenant. The next pass requests its seats
// from the current one.
func (g *gate) leaveFormerTenant(ctx context.Context, w *workload) error {
	if err := g.cancel(ctx, w.id, false); err != nil {
		return err
	}
	delete(g.inherited, w.id)
	*w.progress = progress{}
	return nil
}
