package gate

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/seatrequest"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// seatsKey is the name of both the scheduling gate and the annotation that lists the seats a pod needs.
	seatsKey   = "seatkeeper.dev/seats"
	userKey    = "seatkeeper.dev/user"
	projectKey = "seatkeeper.dev/project"
	// The gate writes these two annotations.
	bookingKey = "seatkeeper.dev/booking"
	refusedKey = "seatkeeper.dev/refused"
)

type metadata struct {
	Namespace, Name, UID, ResourceVersion string
	CreationTimestamp, DeletionTimestamp  time.Time
	Annotations                           map[string]string
	OwnerReferences                       []struct {
		APIVersion, Kind, UID string
		Controller            bool
	}
}

// An object is a pod, a Job or a Lease.
type object struct {
	kind *resource
	*metadata
}

func (o object) String() string {
	return strings.ToLower(o.kind.name) + " " + o.Namespace + "/" + o.Name
}

// pod holds the pod fields that the gate reads.
type pod struct {
	Metadata metadata
	Spec     struct {
		NodeName, ServiceAccountName, PriorityClassName string
		Priority                                        int
		SchedulingGates                                 []schedulingGate
		Containers, InitContainers                      []container
	}
	Status struct {
		Phase                                    string
		ContainerStatuses, InitContainerStatuses []containerStatus
	}
}

type schedulingGate struct {
	Name string `json:"name"`
}

type container struct {
	Name, RestartPolicy string
	Env                 []struct{ Name, Value string }
}

type containerStatus struct {
	Name         string
	RestartCount int
	State        struct{ Running *struct{} }
}

func (p *pod) object() object { return object{podKind, &p.Metadata} }

func (p *pod) gated() bool { return slices.Contains(p.Spec.SchedulingGates, schedulingGate{seatsKey}) }

// otherGates returns the scheduling gates of other controllers.
func (p *pod) otherGates() []schedulingGate {
	return slices.DeleteFunc(slices.Clone(p.Spec.SchedulingGates), func(g schedulingGate) bool { return g.Name == seatsKey })
}

func (p *pod) needsSeats() bool { return p.gated() || p.Metadata.Annotations[seatsKey] != "" }

func (p *pod) terminating() bool { return !p.Metadata.DeletionTimestamp.IsZero() }

// The ended method reports whether the pod can no longer run. A scheduled pod has not ended while it is being deleted,
// because its containers may still be running.
func (p *pod) ended() bool {
	return p.Status.Phase == "Succeeded" || p.Status.Phase == "Failed" || p.terminating() && p.Spec.NodeName == ""
}

// The started method reports whether the pod is doing its work. A pod is still pending while an init container runs, and
// that container may be the one that uses the seats. Sidecars and containers that keep crashing do not count.
func (p *pod) started() bool {
	return p.Status.Phase != "Pending" || slices.ContainsFunc(slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses), func(s containerStatus) bool {
		sidecar := slices.ContainsFunc(p.Spec.InitContainers, func(c container) bool { return c.Name == s.Name && c.RestartPolicy == "Always" })
		return s.State.Running != nil && s.RestartCount == 0 && !sidecar
	})
}

// jobUID returns the UID of the Job that controls the pod, or "".
func (p *pod) jobUID() string {
	for _, owner := range p.Metadata.OwnerReferences {
		if owner.Controller && owner.Kind == jobKind.name && owner.APIVersion == jobKind.apiVersion {
			return owner.UID
		}
	}
	return ""
}

// The values of --user-from and --project-from.
const (
	fromPod            = "pod"
	fromNamespace      = "namespace"
	fromServiceAccount = "service-account"
)

// The identity method returns the pod's user or project from the given source. If the source is the pod itself, the
// annotation of its Job comes first, then its own annotation, and then an environment variable.
func (p *pod) identity(owner *job, source, annotation, variable string) string {
	switch source {
	case fromNamespace:
		return p.Metadata.Namespace
	case fromServiceAccount:
		return p.Metadata.Namespace + "/" + cmp.Or(p.Spec.ServiceAccountName, "default")
	}
	value := p.Metadata.Annotations[annotation]
	if owner != nil {
		value = cmp.Or(owner.Metadata.Annotations[annotation], value)
	}
	for _, c := range p.Spec.Containers {
		for _, v := range slices.Backward(c.Env) { // the last definition wins
			if v.Name == variable {
				if !strings.Contains(v.Value, "$(") { // only the kubelet can expand a reference
					value = cmp.Or(value, v.Value)
				}
				break
			}
		}
	}
	return value
}

// parseSeats parses the annotation that lists a pod's seats, such as "cad:VARIANT=pro=2, solver:2026.0".
func parseSeats(annotation string) (items []*pb.Item, err error) {
	if strings.TrimSpace(annotation) == "" {
		return nil, fmt.Errorf("annotation %s is missing or empty: add a list of FEATURE[:VERSION][=COUNT] to the pod, or to the pod template that has the scheduling gate", seatsKey)
	}
	for part := range strings.SplitSeq(annotation, ",") {
		name, count, counted := seatrequest.CutCount(part)
		n := 1
		if counted {
			n, err = strconv.Atoi(strings.TrimSpace(count))
		}
		it, invalid := seatrequest.ParseSelector(strings.TrimSpace(name))
		if err != nil || n < 1 || n > lease.MaxCount {
			invalid = fmt.Errorf("the count must be a number from 1 to %d", lease.MaxCount)
		}
		if invalid != nil {
			return nil, fmt.Errorf("annotation %s: invalid item %.60q: %w; use a comma-separated list of FEATURE[:VERSION][:VARIANT=NAME][:VENDOR=NAME][=COUNT]", seatsKey, part, invalid)
		}
		it.Count = int32(n)
		items = append(items, it)
		if len(items) > lease.MaxItems {
			return nil, fmt.Errorf("annotation %s: too many features: list at most %d", seatsKey, lease.MaxItems)
		}
	}
	return items, nil
}
