package rpc

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestUnknownFieldErrorListsTheValidFields(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	long := strings.Repeat("x", 2000)
	for _, c := range []struct{ method, path, body, want string }{
		{"GET", "/v1/status?limit=1", "", `unknown query parameter "limit"; the valid parameters are tenant, stale, brief`},
		{"GET", "/v1/status?" + long, "", `"; the valid parameters are tenant, stale, brief`},
		{"POST", "/v1/verify", `{"leaseId":"1","lease":"1"}`, `unknown field "lease"; the valid fields are lease_id, fencing_token, tenant`},
		{"POST", "/v1/verify", `{"` + long + `":1}`, `"; the valid fields are lease_id, fencing_token, tenant`},
		{"DELETE", "/v1/bookings/a", `{"tenant":"lab"}`, "takes its fields in the query string"},
		{"POST", "/v1/signout", `{"all":true}`, `unknown field "all"; this request has no fields`},
		{"POST", "/v1/checkout", `{"items":[{"feature":"cad"},{"user":"ann"}]}`, `unknown field "user" in items[1]; the valid fields are feature, version, count`},
		{"PUT", "/v1/policy", `{"policy":{"groups":[{"who":"ann"}]}}`, `unknown field "who" in policy.groups[0]; the valid fields are name, hosts, members, priority, vendor`},
	} {
		t.Run(fmt.Sprintf("%s %.30s", c.method, c.path), func(t *testing.T) {
			got := a.call(t, c.method, c.path, c.body)
			wantRefusal(t, got, http.StatusBadRequest, lease.Invalid, c.want)
			if len(got.text) > 500 {
				t.Errorf("the error repeats a name of any length: %s", got.text)
			}
		})
	}
}

func TestClientCanLeaveTheQueueWithTheTicketThatItsCheckoutReturned(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.checkout(t, "mesh", "ann") // takes the only seat of "mesh"
	queued := a.post(t, "/v1/checkout", `{"feature":"mesh","user":"bob","queue_ms":60000}`)
	wantRefusal(t, queued, http.StatusAccepted, lease.InQueue)
	ticket := queued.str(t, "ticket")
	if listed := a.get(t, "/v1/queue").str(t, "places", 0, "ticket"); ticket != listed {
		t.Errorf("the response has ticket %s, but the queue lists %s", ticket, listed)
	}
	left := a.post(t, "/v1/queue/leave", fmt.Sprintf(`{"session_id":%q,"session_secret":%q,"ticket":%q}`,
		queued.str(t, "session", "id"), queued.str(t, "session", "secret"), ticket))
	if queue := a.get(t, "/v1/queue"); left.status != http.StatusOK || dig(queue.body, "places", 0) != nil {
		t.Errorf("after %s the queue is %s", left.text, queue.text)
	}
}

// Clients of earlier releases may send query parameters to routes that take none, for example to bypass a cache.
func TestRoutesWithoutParametersIgnoreTheQueryString(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	if got := a.get(t, "/v1/status/leader?stale"); got.status != http.StatusOK {
		t.Error(got.text)
	}
}
