package gate

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// startWith runs a gate controller with the given settings, and returns a function that stops the controller.
func (w *world) startWith(s settings) (stop func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	w.settings = s
	w.run(ctx, w.HTTP.Transport, w.Cluster.Client())
	return func() {
		cancel()
		synctest.Wait()
	}
}

func (w *world) licenseTenant(tenant, feature string, count int) {
	w.Apply(lease.InstallLicense{License: lease.License{ID: tenant + feature, Vendor: "acme", Tenant: tenant,
		Entitlements: []lease.Entitlement{{Feature: feature, Version: "1.0", Count: count, Serial: tenant + feature, Profile: lease.DefaultProfile}}}})
}

func TestPodsKeepTheirSeatsWhenTheKubernetesControllerIsRenamed(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.License("mesh", 6)
		w.Apply(lease.MakeBooking{ID: "k8s:old:default:of-another-cluster", Items: []lease.Item{{Feature: "mesh", Count: 1}}, For: time.Hour})
		w.Create("a", "cad=2")
		w.Create("b", "cad=2")
		w.CreateJob("job", 2, "mesh")
		w.CreatePodsOf("job", "0", "1")
		stop := w.startWith(settings{name: "first"})
		w.want("a job-0 job-1", 3, 1)
		stop()
		w.startWith(settings{name: "second"})
		w.want("a job-0 job-1", 3, 1)
		time.Sleep(2 * extendInterval)
		w.Finish("job-0", "Failed")
		w.CreatePodsOf("job", "2")
		w.want("a job-1 job-2", 3, 1)
		w.Finish("a", "Succeeded")
		w.want("b job-1 job-2", 3, 0)
		w.DeleteJob("job")
		for _, name := range []string{"b", "job-1", "job-2"} {
			w.Delete(name)
		}
		w.want("", 1, 0)
	})
}

func TestFinishedPodReleasesItsSeatsAfterTheControllerSwitchesTenants(t *testing.T) {
	for _, name := range []string{"prod", "renamed"} {
		withWorld(t, func(t *testing.T, w *world) {
			w.licenseTenant("lab", "cad", 4)
			w.Create("a", "cad=2")
			w.Create("b", "cad=2")
			stop := w.startWith(settings{})
			w.want("a", 1, 1)
			stop()
			w.startWith(settings{name: name, tenant: "lab"})
			w.ungated()
			w.want("a b", 2, 0)
			time.Sleep(2 * extendInterval)
			w.want("a b", 2, 0)
			w.Finish("a", "Succeeded")
			w.want("b", 1, 0)
			if got := w.bookings()[0].Tenant; got != "lab" {
				t.Errorf("the waiting pod was booked in the tenant %s", got)
			}
		})
	}
}

func TestSeatsOfFinishedPodsAreReleasedInANamespaceThatIsNoLongerWatched(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.License("mesh", 2)
		w.Create("a", "cad")
		w.Create("b", "cad")
		w.CreateJob("job", 2, "mesh")
		w.CreatePodsOf("job", "0", "1")
		stop := w.startWith(settings{})
		w.want("a b job-0 job-1", 3, 0)
		stop()
		w.Finish("a", "Succeeded")
		w.rejects("GET .*/default/", http.StatusForbidden)
		w.startWith(settings{namespaces: []string{"other"}})
		w.want("b job-0 job-1", 3, 0)
		w.reject.Store(nil)
		w.DeleteJob("job")
		w.Delete("job-0")
		time.Sleep(time.Minute)
		w.want("b job-1", 2, 0)
		w.Delete("job-1")
		time.Sleep(time.Minute)
		w.want("b", 1, 0)
	})
}
