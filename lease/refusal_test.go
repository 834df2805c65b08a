package lease_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestARefusalExplainsSeatsHeldForEarlierRequests(t *testing.T) {
	w := newWorld(t, feature("cad", 3))
	w.must(checkout(1, "cad", 1))
	large := checkout(2, "cad", 3)
	large.Wait = time.Minute
	w.refused(lease.InQueue, large)
	w.equal("refusal", w.do(checkout(3, "cad", 1)).Refusal.Message,
		"feature cad: no free seat (1 of 3 in use, 2 held for earlier requests, 1 request in the queue); try again later, or wait in the queue")
}

func TestARefusalDistinguishesSuitesFromPackages(t *testing.T) {
	for kind, suite := range map[string]bool{"package": false, "suite": true} {
		office := feature("office", 2)
		office.Package = lease.Package{Suite: suite, Components: []lease.Component{{Feature: "cad", Count: 1}, {Feature: "mesh", Count: 1}}}
		w := newWorld(t, office)
		w.equal("refusal", w.do(checkout(1, "office", 1)).Refusal.Message,
			"office is a "+kind+" and cannot be checked out directly; check out its components: cad, mesh")
	}
}

func TestTheAlarmForALiftedFenceNamesFeaturesAndAdministrators(t *testing.T) {
	w := newWorld(t, feature("cad", 1), feature("mesh", 1))
	w.must(lease.Fence{})
	w.must(lease.LiftFence{Feature: "mesh", By: "bob"})
	w.must(lease.LiftFence{Feature: "cad", By: "ann"})
	alarms := w.Alarms("default")
	w.equal("alarm", alarms[len(alarms)-1],
		"ann, bob lifted the fence for cad, mesh of tenant default after a restore or recovery, so seats may be in use twice for another 4m0s")
}
