package doctor_test

import (
	"fmt"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestDoctorListsOnlyTheFirstAlarmsOfOtherTenants(t *testing.T) {
	t.Parallel()
	_, r := newDoctorWorld(t).examine(func(w *doctorWorld) {
		for _, n := range w.nodes {
			for i := range 50 {
				n.raised = append(n.raised, lease.Alarm{Kind: lease.AlarmGrace, Subject: fmt.Sprintf("t%d/cad", i), Tenant: fmt.Sprint("t", i), Feature: "cad",
					Text: fmt.Sprint("grace period ", i)})
			}
		}
	})
	listed := 0
	for _, x := range r.Findings {
		if x.Alarm == lease.AlarmGrace {
			listed++
		}
	}
	if listed != 20 {
		t.Errorf("%d alarms are listed, want 20:\n%s", listed, r)
	}
}
