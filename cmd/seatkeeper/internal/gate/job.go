package gate

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// admitKey is the annotation that says whether a Job is admitted as a whole. Without it, a parallel Job is admitted as
// a whole unless it can never get that many seats.
const (
	admitKey  = "seatkeeper.dev/admit"
	admitJob  = "job"
	admitPods = "pods"
)

// job holds the Job fields that the gate reads.
type job struct {
	Metadata metadata
	Spec     struct {
		Parallelism int
		Completions *int
		Suspend     bool
		Template    pod
	}
	Status struct {
		Succeeded     int
		FailedIndexes string // the indexes that Kubernetes does not retry, such as "1,3-5"
		Conditions    []jobCondition
	}
}

type jobCondition struct{ Type, Status string }

func (j *job) object() object { return object{jobKind, &j.Metadata} }

// awaitsResume reports whether the Job was created suspended so that the gate would resume it. The gate adds its
// scheduling gate to the pod template when it resumes the Job. It therefore never resumes a Job twice, and never
// resumes a Job that a user or another controller suspends later.
func (j *job) awaitsResume() bool {
	return j.Spec.Suspend && j.Metadata.Annotations[seatsKey] != "" && !j.Spec.Template.gated()
}

func (j *job) needsSeats() bool { return j.awaitsResume() || j.Spec.Template.gated() }

// bypassesGate reports whether the Job asks for seats, but runs pods that the gate knows nothing about.
func (j *job) bypassesGate() bool {
	return j.Metadata.Annotations[seatsKey] != "" && !j.Spec.Suspend && !j.stopped() && !j.Spec.Template.needsSeats()
}

// The stopped method reports whether the Job wants no more pods to start.
func (j *job) stopped() bool {
	return j.Spec.Suspend && !j.awaitsResume() || !j.Metadata.DeletionTimestamp.IsZero() ||
		slices.ContainsFunc(j.Status.Conditions, func(c jobCondition) bool {
			return c.Status == "True" && slices.Contains([]string{"Complete", "Failed", "SuccessCriteriaMet", "FailureTarget"}, c.Type)
		})
}

// The size method returns how many pods the Job wants to run at the same time from now on.
func (j *job) size() int {
	if j.Spec.Completions == nil { // a work queue does not replace the pods that have succeeded
		return max(0, j.Spec.Parallelism-j.Status.Succeeded)
	}
	return max(0, min(j.Spec.Parallelism, *j.Spec.Completions-j.Status.Succeeded-countIndexes(j.Status.FailedIndexes)))
}

// countIndexes returns how many indexes a list such as "1,3-5" has.
func countIndexes(list string) (count int) {
	for interval := range strings.SplitSeq(list, ",") {
		var first, last int
		switch fields, _ := fmt.Sscanf(interval, "%d-%d", &first, &last); fields {
		case 1:
			count++
		case 2:
			count += last - first + 1
		}
	}
	return count
}

// The template method returns the Job's pod template, completed with the namespace and annotations of the Job.
func (j *job) template() *pod {
	p := j.Spec.Template
	p.Metadata.Namespace, p.Metadata.Annotations = j.Metadata.Namespace, map[string]string{}
	maps.Copy(p.Metadata.Annotations, j.Spec.Template.Metadata.Annotations)
	for _, key := range []string{seatsKey, userKey, projectKey} {
		if value := j.Metadata.Annotations[key]; value != "" && j.awaitsResume() {
			p.Metadata.Annotations[key] = value
		}
	}
	return &p
}

func (j *job) admission() string {
	if mode := cmp.Or(j.Metadata.Annotations[admitKey], j.Spec.Template.Metadata.Annotations[admitKey]); mode != "" || !j.awaitsResume() {
		return mode
	}
	return admitJob
}

// resumeSpec returns the patch of the spec that resumes the Job. From then on, its pods are created with a scheduling
// gate, so that none of them can start if the Job has lost its booking.
func (j *job) resumeSpec() fields {
	p := j.template()
	p.Metadata.Annotations[admitKey] = j.admission()
	return fields{"suspend": false, "template": fields{"metadata": fields{"annotations": p.Metadata.Annotations},
		"spec": fields{"schedulingGates": append(p.otherGates(), schedulingGate{seatsKey})}}}
}
