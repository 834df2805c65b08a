package gate

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/kubetest"
	"github.com/seatkeeper/seatkeeper/lease"
)

var chartLease = metadata{Namespace: "licensing", Name: "gate"}

// secondCluster returns a world with the same Seatkeeper cluster and another Kubernetes API server.
func (w *world) secondCluster() *world {
	second := &world{Cluster: w.Cluster, t: w.t}
	second.startKubernetes()
	return second
}

// checkOut starts a program that holds one seat of a pod's booking.
func (w *world) checkOut(p kubetest.Pod, feature string) {
	w.t.Helper()
	if r := w.Apply(lease.Checkout{Session: lease.SessionRef{ID: lease.SessionID{1}}, Items: []lease.Item{{Feature: feature, Count: 1}},
		Booking: p.Metadata.Annotations[bookingKey]}); r.Refusal != nil {
		w.t.Fatal(r.Refusal)
	}
}

// bookUnmarked books seats under an ID without the mark of a Kubernetes cluster, and admits the given pods.
func (w *world) bookUnmarked(prefix, uid, feature string, pods ...string) {
	id := prefix + "prod:default:" + uid
	w.Apply(lease.MakeBooking{ID: id, Items: []lease.Item{{Feature: feature, Count: len(pods)}}, For: bookingDuration})
	for _, name := range pods {
		w.Patch(name, kubetest.Manifest(annotated(bookingKey, id), `{"spec": {"schedulingGates": null}}`))
	}
}

func TestGateLeavesTheBookingsOfAnotherKubernetesClusterAlone(t *testing.T) {
	for name, namespaces := range map[string][]string{"all namespaces": nil, "same namespace": {"default"}, "other namespace": {"other"}} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				w.License("mesh", 3)
				w.Create("a", "cad=2")
				w.Create("b", "cad=2")
				w.CreateJob("job", 2, "mesh")
				w.CreatePodsOf("job", "0", "1")
				w.Create("unmarked", "mesh")
				w.bookUnmarked(podPrefix, w.List()[4].Metadata.UID, "mesh", "unmarked")
				stop := w.startWith(settings{electionLease: chartLease})
				w.want("a job-0 job-1 unmarked", 3, 1)
				stop() // a running gate would hide the damage, because it books the seats again

				w.secondCluster().startWith(settings{electionLease: chartLease, namespaces: namespaces})
				time.Sleep(sweepInterval)
				w.want("a job-0 job-1 unmarked", 3, 1)
			})
		})
	}
}

func TestGateTakesOverUnmarkedBookingsOfItsOwnPodsAndJobs(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.License("mesh", 8)
		w.Create("a", "mesh")
		w.bookUnmarked(podPrefix, w.List()[0].Metadata.UID, "mesh", "a")
		for _, job := range []string{"deleted", "job"} {
			w.CreateJob(job, 2, "mesh")
			w.CreatePodsOf(job, "0")
			w.bookUnmarked(jobPrefix, w.Job(job).Metadata.UID, "mesh", job+"-0")
		}
		w.DeleteJob("deleted") // its pod has not stopped yet

		w.startWith(settings{electionLease: chartLease})
		time.Sleep(2 * extendInterval)
		w.want("a deleted-0 job-0", 3, 0)

		w.DeleteJob("job")
		for _, p := range w.List() {
			w.Delete(p.Metadata.Name)
		}
		w.want("", 0, 0)
	})
}

func TestRunningPodsKeepTheirBookingsWhenTheGateIsReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		next        settings
		deleteLease bool
	}{
		"restart":           {next: settings{electionLease: chartLease}},
		"new name":          {next: settings{name: "renamed", electionLease: chartLease}},
		"new release":       {next: settings{electionLease: metadata{Namespace: "licensing", Name: "other"}}},
		"deleted namespace": {next: settings{electionLease: chartLease}, deleteLease: true},
	} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				w.License("mesh", 4)
				w.Create("a", "cad=2")
				w.Create("b", "cad=2")
				w.CreateJob("job", 2, "mesh")
				w.CreatePodsOf("job", "0", "1")
				stop := w.startWith(settings{electionLease: chartLease})
				w.want("a job-0 job-1", 2, 1)
				before := w.bookings()
				stop()
				if c.deleteLease {
					w.Call(http.MethodDelete, object{leaseKind, &chartLease}.path(), "")
				}

				w.startWith(c.next)
				time.Sleep(2 * extendInterval)
				w.want("a job-0 job-1", 2, 1)
				for i, b := range w.bookings() {
					if b.ID != before[i].ID || b.Since != before[i].Since {
						t.Errorf("the booking %s was replaced by %s", before[i].ID, b.ID)
					}
				}

				w.DeleteJob("job")
				for _, name := range []string{"a", "job-0", "job-1"} {
					w.Delete(name)
				}
				w.want("b", 1, 0)
			})
		})
	}
}

func TestRestartedGateReleasesTheSeatsOfAPodThatWasDeletedMeanwhile(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.Create("a", "cad=2")
		w.Create("b", "cad=2")
		stop := w.startWith(settings{electionLease: chartLease})
		w.want("a", 1, 1)
		w.checkOut(w.List()[0], "cad")
		stop()
		w.Delete("a")
		w.startWith(settings{electionLease: chartLease})
		time.Sleep(2 * electionInterval)
		w.want("b", 1, 0)
	})
}

func TestBookingIDFitsWithTheLongestNames(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.Client = w.In(strings.Repeat("n", 63))
		w.CreateJob("job", 2, "cad")
		w.PatchJob("job", fmt.Sprintf(`{"metadata": {"uid": %q}}`, strings.Repeat("u", 36))) // as long as a real UID
		w.CreatePodsOf("job", "0", "1")
		w.startWith(settings{name: strings.Repeat("g", 20), electionLease: chartLease})
		w.want("job-0 job-1", 1, 0)
	})
}

func TestGatesOfOneNameShareADefaultLeaseOnlyIfTheyServeTheSamePods(t *testing.T) {
	both := defaultLease("prod", "lab", []string{"a", "b"}).Name
	if got := defaultLease("prod", "lab", []string{"b", "a"}).Name; got != both {
		t.Errorf("replicas use the Leases %s and %s", both, got)
	}
	for _, other := range []metadata{defaultLease("prod", "lab", []string{"a"}), defaultLease("prod", "other", []string{"a", "b"})} {
		if other.Name == both {
			t.Errorf("another gate also waits for the Lease %s", both)
		}
	}
}
