package rpc

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func holdMesh(job, more string) string {
	return fmt.Sprintf(`{"id":%q,"items":[{"feature":"mesh"}],"for_ms":"3600000"%s}`, job, more)
}

func TestABookingWaitsForTheSeatsOfAKilledJob(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.post(t, "/v1/bookings/hold", holdMesh("killed", ""))
	if got := a.post(t, "/v1/checkout", `{"feature":"mesh","booking":"killed"}`); got.status != 200 {
		t.Fatal(got.text)
	}
	wantRefusal(t, a.post(t, "/v1/bookings/hold", holdMesh("hasty", `,"wait_ms":1`)), http.StatusConflict, lease.NoSeats)
	wantRefusal(t, a.post(t, "/v1/bookings/hold", holdMesh("next", `,"queue_ms":60000`)), http.StatusAccepted, lease.InQueue)
	if queue := a.get(t, "/v1/queue"); queue.str(t, "places", 0, "books") != "next" {
		t.Error(queue.text)
	}
	for _, c := range []struct {
		waits, cancel string
		want          int
	}{{"cancelled", "cancelled", http.StatusNotFound}, {"next", "killed?take_back=true", http.StatusOK}} {
		answered := make(chan int)
		go func() { answered <- a.post(t, "/v1/bookings/hold", holdMesh(c.waits, `,"wait_ms":60000`)).status }()
		eventually(t, "it waits without a ticket", func() bool { return waiting(a) && a.admission.InFlight() == 0 })
		a.call(t, http.MethodDelete, "/v1/bookings/"+c.cancel, "")
		if got := <-answered; got != c.want {
			t.Errorf("%s: status %d, want %d", c.waits, got, c.want)
		}
	}
}
