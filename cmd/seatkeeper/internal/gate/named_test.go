package gate

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// licenseOneSeat installs or replaces the license of a feature.
func (w *world) licenseOneSeat(feature string, named bool) {
	e := lease.Entitlement{Feature: feature, Version: "1.0", Count: 1, Serial: feature, Profile: lease.DefaultProfile,
		Terms: lease.Terms{NamedUsers: named}, Share: lease.ShareRule{By: lease.MaskUser, MaxSessions: 2, Total: 2}}
	x := lease.License{ID: feature, Vendor: "acme", Tenant: lease.DefaultTenant, Entitlements: []lease.Entitlement{e}}
	if refusal := w.Apply(lease.InstallLicense{License: x, Replace: true}).Refusal; refusal != nil {
		w.t.Fatal(refusal)
	}
}

func TestFeatureWithOnlyNamedSeatsIsLeftOutOfTheBooking(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.licenseOneSeat("bim", true)
		w.start(neverKilled)
		w.Create("a", "bim,cad=2")
		w.want("a", 1, 0)
		w.Create("b", "bim,cad")
		w.want("a", 1, 1)
		w.Finish("a", "Succeeded")
		w.Finish("b", "Succeeded")
		w.CreateJob("c", 2, "bim,cad")
		w.CreatePodsOf("c", "0")
		w.want("c-0", 1, 0)
		w.CreatePodsOf("c", "1")
		w.want("c-0 c-1", 1, 0)
	})
}

func TestPodWithOnlyNamedSeatsRunsWithoutABookingUntilTheSeatsFloat(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.licenseOneSeat("bim", true)
		w.Create("a", "bim")
		w.Create("unlicensed", "bim,mesh")
		w.start(neverKilled)
		time.Sleep(time.Second)
		if pods := w.List(); !pods[0].MayRun() || pods[1].MayRun() {
			t.Fatalf("want only the first pod to run: %+v", pods)
		}
		w.licenseOneSeat("bim", false)
		time.Sleep(2 * requestInterval)
		w.Create("b", "bim")
		w.want("a", 1, 1)
	})
}
