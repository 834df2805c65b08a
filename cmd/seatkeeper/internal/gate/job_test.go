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

func TestAJobGetsAllOfItsSeatsOrNone(t *testing.T) {
	for calls, killed := 1, true; killed && !t.Failed(); calls++ {
		withWorld(t, func(t *testing.T, w *world) {
			w.License("mesh", 3)
			life, left := w.start(calls)
			w.CreateJob("a", 2, "mesh")
			w.CreateJob("b", 2, "mesh")
			w.CreatePodsOf("a", "0")
			w.CreatePodsOf("b", "0", "1")
			w.CreatePodsOf("a", "1")
			w.ungated()
			killed = life.Err() != nil
			left.Store(neverKilled)
			w.start(neverKilled)
			w.want("a-0 a-1", 1, 1)
			w.wantText(w.Events("b")+w.bookings()[0].Job.Label, "WaitingForSeats: waiting for mesh for each of 2 pods", "job default/a")
			w.wantText(w.Events("b-1"), "WaitingForSeats")
			w.Finish("a-0", "Failed")
			w.CreatePodsOf("a", "2") // pod 2 replaces a failed pod of Job a, and does not wait in the queue behind Job b
			w.want("a-1 a-2", 1, 1)
			w.DeleteJob("a")
			w.Finish("a-1", "Failed")
			w.want("a-2", 1, 1)
			w.Finish("a-2", "Failed")
			w.want("b-0 b-1", 1, 0)
			w.Finish("b-0", "Succeeded")
			w.Finish("b-1", "Succeeded")
			w.PatchJob("b", `{"status": {"succeeded": 2}}`)
			if w.want("", 0, 0); t.Failed() {
				t.Logf("after call %d", calls)
			}
		})
	}
}

func TestKubernetesJobGetsAndReleasesSeatsOfTheRequestedLicenseVariants(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		editions := lease.License{ID: "editions", Vendor: "acme", Tenant: lease.DefaultTenant}
		for _, name := range []string{"basic", "pro", "team"} {
			e := lease.Entitlement{Feature: "cam", Version: "1.0", Count: 4, Serial: name, Profile: lease.DefaultProfile}
			e.Variant = name
			editions.Entitlements = append(editions.Entitlements, e)
		}
		w.Apply(lease.InstallLicense{License: editions})
		wantBooked := func(want string) {
			t.Helper()
			var got []string
			for _, l := range w.bookings()[0].Lines {
				got = append(got, fmt.Sprint(l.Accept.Variant, "=", l.Count))
			}
			if strings.Join(got, " ") != want {
				t.Errorf("booked %v, want %s", got, want)
			}
		}
		w.CreateJob("a", 2, "cam:VARIANT=team, cam:1.0:VENDOR=acme:VARIANT=pro = 2")
		w.CreatePodsOf("a", "0", "1")
		w.start(neverKilled)
		w.want("a-0 a-1", 1, 0)
		wantBooked("team=2 pro=4")
		w.Finish("a-0", "Succeeded")
		w.PatchJob("a", `{"status": {"succeeded": 1}}`)
		w.want("a-1", 1, 0)
		wantBooked("team=1 pro=2")
	})
}

func TestIndexedKubernetesJobReleasesTheSeatsOfFailedIndexes(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.License("mesh", 6)
		w.CreateJob("a", 6, "mesh", `{"spec": {"backoffLimitPerIndex": 0}}`)
		w.CreatePodsOf("a", "0", "1", "2", "3", "4", "5")
		w.start(neverKilled)
		w.want("a-0 a-1 a-2 a-3 a-4 a-5", 1, 0)
		for _, name := range []string{"a-1", "a-3", "a-4", "a-5"} {
			w.Finish(name, "Failed")
		}
		w.Finish("a-2", "Succeeded")
		w.PatchJob("a", `{"status": {"succeeded": 1, "failedIndexes": "1,3-5"}}`)
		w.want("a-0", 1, 0)
		if got := w.bookings()[0].Lines[0].Count; got != 1 {
			t.Errorf("%d seats are booked for one pod", got)
		}
	})
}

func TestJobIsResumedWhenItGetsSeatsUnlessAUserSuspendedIt(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.Create("first", "cad")
		w.CreateJob("job", 2, "", kubetest.Suspended("cad"), annotated(userKey, "ann"))
		w.CreateJob("paused", 2, "cad", `{"spec": {"suspend": true}}`, annotated(seatsKey, "cad"))
		w.start(neverKilled)
		if w.want("first", 1, 1); !w.Job("job").Spec.Suspend {
			t.Fatal("the Job was resumed without seats")
		}
		w.Finish("first", "Succeeded")
		if w.want("", 1, 0); w.Job("job").Spec.Suspend || w.bookings()[0].Job.Identity.User != "ann" {
			t.Fatal("the Job was not resumed for ann: ", w.bookings())
		}
		w.CreatePodsOf("job", "0", "1")
		w.want("job-0 job-1", 1, 0)
		w.PatchJob("job", `{"spec": {"suspend": true}}`)
		w.want("job-0 job-1", 1, 0)
		w.Delete("job-0")
		w.Delete("job-1")
		if w.want("", 0, 0); !w.Job("job").Spec.Suspend || !w.Job("paused").Spec.Suspend {
			t.Error("the gate resumed a Job that a user had suspended")
		}
	})
}

func TestJobThatCannotStartReleasesItsSeats(t *testing.T) {
	for name, create := range map[string]func(*world){
		"the Job cannot be patched": func(w *world) {
			w.rejects("PATCH .*/jobs/", http.StatusForbidden)
			w.CreateJob("a", 2, "", kubetest.Suspended("cad"))
		},
		"its pods cannot be patched": func(w *world) {
			w.rejects("PATCH .*/a-", http.StatusForbidden)
			w.CreateJob("a", 2, "cad")
			w.CreatePodsOf("a", "0", "1")
		},
		"its pods are never created": func(w *world) { w.CreateJob("a", 2, "", kubetest.Suspended("cad")) },
	} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				create(w)
				w.Create("b", "cad")
				w.start(neverKilled)
				time.Sleep(idleLimit + 5*time.Second)
				if got := strings.Join(w.ungated(), " "); got != "b" || len(w.bookings()) != 1 {
					t.Errorf("admitted pods [%s], bookings %v", got, w.bookings())
				}
			})
		})
	}
}

func TestAnEvictedJobGoesToTheEndOfTheQueue(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.settings.startTimeout = 10 * time.Second
		w.CreateJob("a", 2, "cad")
		// Kubernetes immediately replaces an evicted pod. Pod "2" simulates that replacement.
		w.CreatePodsOf("a", "0", "1", "2")
		w.Create("b", "cad=2")
		w.start(neverKilled)
		w.want("a-0 a-1", 1, 1)
		time.Sleep(15 * time.Second)
		w.want("b", 1, 1)
	})
}

func TestJobGetsSeatsPodByPodIfAllOrNothingAdmissionIsUnavailable(t *testing.T) {
	const workQueue = `{"spec": {"completionMode": null, "completions": null}}`
	for name, prepare := range map[string]func(*world){
		"larger than the license": func(w *world) { w.CreateJob("a", 3, "cad", workQueue) },
		"opted out":               func(w *world) { w.CreateJob("a", 2, "cad", annotated(admitKey, "pods")) },
		"suspended and opted out": func(w *world) { w.CreateJob("a", 3, "", kubetest.Suspended("cad"), annotated(admitKey, "pods")) },
		"only permissions for pods": func(w *world) {
			w.rejects("jobs|events|eviction|priority", http.StatusForbidden)
			w.CreateJob("a", 2, "cad")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				prepare(w)
				w.Create("0", "cad")
				w.start(neverKilled)
				w.want("0", 1, 0)
				w.CreatePodsOf("a", "0", "1")
				w.ungated()
				w.want("0 a-0", 2, 1)
				w.Finish("a-0", "Succeeded")
				w.want("0 a-1", 2, 0)
			})
		})
	}
}

func TestJobIsRefusedIfItNeedsMoreSeatsAtOnceThanAreLicensed(t *testing.T) {
	for value, why := range map[string]string{"job": "too_many_requested", "all": "invalid value"} {
		withWorld(t, func(t *testing.T, w *world) {
			w.CreateJob("a", 3, "cad", annotated(admitKey, value))
			w.CreatePodsOf("a", "0", "1", "2")
			w.start(neverKilled)
			w.want("", 0, 0)
			w.wantText(w.List()[2].Metadata.Annotations[refusedKey], why)
			w.wantText(w.Events("a"), "SeatsRefused", why)
		})
	}
}

func TestPodsAddedToARunningJobGetTheirSeatsOneByOne(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.License("mesh", 3)
		w.CreateJob("a", 2, "mesh", `{"spec": {"completions": 9}}`)
		w.CreatePodsOf("a", "0", "1")
		w.start(neverKilled)
		w.want("a-0 a-1", 1, 0)
		w.PatchJob("a", `{"spec": {"parallelism": 4}}`)
		w.CreatePodsOf("a", "2", "3")
		w.want("a-0 a-1 a-2", 2, 1)
	})
}

func TestPodsKeepTheirSeatsWhileTheControllerIsForbiddenToReadJobs(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.License("mesh", 3)
		w.CreateJob("a", 2, "mesh")
		w.CreatePodsOf("a", "0", "1")
		w.start(neverKilled)
		w.want("a-0 a-1", 1, 0)
		w.rejects("jobs", http.StatusForbidden)
		time.Sleep(watchTime)
		w.CreateJob("b", 2, "mesh")
		w.CreatePodsOf("b", "0", "1")
		time.Sleep(permissionGrace / 2)
		// The gate controller has only just lost its permission to read Jobs, so it does not yet admit the pods of Job b one by
		// one.
		w.want("a-0 a-1", 1, 0)
		time.Sleep(permissionGrace)
		w.want("a-0 a-1 b-0", 2, 1)
		w.reject.Store(nil)
		time.Sleep(watchTime)
		w.want("a-0 a-1 b-0", 2, 1)
		w.Finish("a-0", "Succeeded")
		w.Finish("a-1", "Succeeded")
		w.PatchJob("a", `{"status": {"conditions": [{"type": "Complete", "status": "True"}]}}`)
		w.want("b-0 b-1", 2, 0)
	})
}

func TestUnknownFeatureDoesNotMakeAJobRequestSeatsPodByPod(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.CreateJob("a", 2, "mesh")
		w.CreatePodsOf("a", "0", "1")
		w.start(neverKilled)
		w.want("", 0, 0)
		w.wantText(w.Events("a"), "SeatsRefused", "no_feature")
		w.License("mesh", 2)
		time.Sleep(requestInterval)
		w.want("a-0 a-1", 1, 0)
	})
}

func TestJobReleasesSeatsThatItsRemainingPodsDoNotNeed(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.License("mesh", 3)
		w.CreateJob("a", 3, "mesh")
		w.CreatePodsOf("a", "0", "1", "2")
		w.start(neverKilled)
		w.want("a-0 a-1 a-2", 1, 0)
		w.Create("b", "mesh=2")
		w.Finish("a-0", "Succeeded")
		w.PatchJob("a", `{"status": {"succeeded": 1}}`)
		w.Finish("a-1", "Failed") // the Job keeps this pod's seat for the pod that will replace it
		w.want("a-2", 1, 1)
		w.CreatePodsOf("a", "3")
		w.want("a-2 a-3", 1, 1)
		w.Finish("a-2", "Succeeded")
		w.PatchJob("a", `{"status": {"succeeded": 2}}`)
		w.want("a-3 b", 2, 0)
	})
}
