package gate

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// seatsKey is the name of both the scheduling gate and the annotation that lists the seats a pod needs.
	seatsKey = "seatkeeper.dev/seats"
	// The gate writes these two annotations.
	bookingKey = "seatkeeper.dev/booking"
	refusedKey = "seatkeeper.dev/refused"
)

// pod holds the pod fields that the gate reads.
type pod struct {
	Metadata struct {
		Namespace, Name, UID, ResourceVersion string
		CreationTimestamp, DeletionTimestamp  string
		Annotations                           map[string]string
	}
	Spec struct {
		NodeName        string
		SchedulingGates []schedulingGate
	}
	Status struct{ Phase string }
}

type schedulingGate struct{ Name string }

func (p *pod) String() string { return p.Metadata.Namespace + "/" + p.Metadata.Name }

func (p *pod) gated() bool { return slices.Contains(p.Spec.SchedulingGates, schedulingGate{seatsKey}) }

// heldByOthers reports whether the pod has another controller's scheduling gate. The other controller may keep the pod
// from running, so booked seats would be unused.
func (p *pod) heldByOthers() bool {
	return slices.ContainsFunc(p.Spec.SchedulingGates, func(g schedulingGate) bool { return g.Name != seatsKey })
}

func (p *pod) needsSeats() bool { return p.gated() || p.Metadata.Annotations[seatsKey] != "" }

// The ended method reports whether the pod can no longer run. A scheduled pod has not ended while it is being deleted,
// because its containers may still be running.
func (p *pod) ended() bool {
	return p.Status.Phase == "Succeeded" || p.Status.Phase == "Failed" || p.Metadata.DeletionTimestamp != "" && p.Spec.NodeName == ""
}

// The items method parses the annotation that lists a pod's seats, such as "cad=2, solver:2026.0".
func (p *pod) items() (items []*pb.Item, err error) {
	for part := range strings.SplitSeq(p.Metadata.Annotations[seatsKey], ",") {
		name, count, counted := strings.Cut(part, "=")
		n := 1
		if counted {
			n, err = strconv.Atoi(strings.TrimSpace(count))
		}
		feature, version := lease.SplitItem(strings.TrimSpace(name))
		if err != nil || n < 1 || n > lease.MaxCount || feature == "" {
			return nil, fmt.Errorf("annotation %s: invalid item %.60q: use a comma-separated list of FEATURE[:VERSION][=COUNT]", seatsKey, part)
		}
		if items = append(items, &pb.Item{Feature: feature, Version: version, Count: int32(n)}); len(items) > lease.MaxItems {
			return nil, fmt.Errorf("annotation %s: too many features: list at most %d", seatsKey, lease.MaxItems)
		}
	}
	return items, nil
}
