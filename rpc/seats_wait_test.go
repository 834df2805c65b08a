package rpc

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/admission"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// waitRetryInterval is how long a waiting request sleeps if nothing wakes it. It equals the session's heartbeat interval.
var waitRetryInterval = lease.DefaultProfile.Lifespan / lease.HeartbeatFraction

func hasWaiters(a *api) bool { return a.waiters.count()+a.queuePolls.count() > 0 }

func TestWaitingCheckoutGetsASeatWhenOneIsReleased(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	id, secret, _ := a.checkout(t, "mesh", "ann")
	client := pb.NewSeatsClient(a.dial(t))
	type result struct {
		got *pb.CheckoutResponse
		err error
	}
	done := make(chan result, 1)
	go func() {
		got, err := client.Checkout(context.Background(), &pb.CheckoutRequest{Feature: "mesh", User: "bob", WaitMs: 60_000})
		done <- result{got, err}
	}()
	eventually(t, "bob waits", func() bool { return hasWaiters(a) })
	eventually(t, "the waiting request holds no concurrency slot", func() bool { return a.admission.InFlight() == 0 })

	// Releasing a seat of another feature does not wake bob's request.
	before := a.node.commands()
	id2, secret2, _ := a.checkout(t, "cad", "eve")
	a.post(t, "/v1/checkin", fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, id2, secret2))
	a.post(t, "/v1/checkin", fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, id, secret))
	freed := time.Now()
	r := <-done
	if took := time.Since(freed); took >= waitRetryInterval {
		t.Errorf("bob's request was not woken, and retried on its own after %s", took)
	}
	if r.err != nil || len(r.got.GetLeases()) != 1 || r.got.GetSession().GetSecret() == "" {
		t.Fatal(r.got, r.err)
	}
	if n := a.node.commands() - before; n != 4 {
		t.Errorf("%d log entries, want two for eve, one for ann and one for bob", n)
	}
	if n := a.waiters.count(); n != 0 {
		t.Errorf("%d waiters left", n)
	}
}

func TestWaitingCheckoutDoesNotMissASeatFreedRightAfterItWasRefused(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	id, secret, _ := a.checkout(t, "mesh", "ann")
	node.set(func() {
		node.afterRefusal = func() { // runs once, after the checkout is refused and before it starts to wait for a seat
			a.post(t, "/v1/checkin", fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, id, secret))
		}
	})
	start := time.Now()
	got := a.post(t, "/v1/checkout", `{"feature":"mesh","user":"bob","wait_ms":60000}`)
	if got.status != 200 || time.Since(start) >= waitRetryInterval {
		t.Errorf("%d after %s: %s", got.status, time.Since(start), got.text)
	}
}

func TestWaitingCheckoutIsRefusedWithNoSeatsWhenItTimesOut(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.checkout(t, "mesh", "ann")
	start := time.Now()
	got := a.post(t, "/v1/checkout", `{"feature":"mesh","user":"bob","wait_ms":60}`)
	wantRefusal(t, got, http.StatusConflict, lease.NoSeats)
	if took := time.Since(start); took < 60*time.Millisecond {
		t.Errorf("gave up after %s", took)
	}
	if got.body["final"] != false {
		t.Error("no_seats is final")
	}
}

// The server retries a waiting checkout with the same sequence number, so a refused attempt must not prevent a later attempt
// from getting a seat. Only after the wait has timed out is every request with that sequence number refused.
func TestRefusalOfAWaitingCheckoutBecomesPermanentOnlyWhenItTimesOut(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	id, secret, _ := a.checkout(t, "mesh", "ann")
	const body = `{"feature":"mesh","user":"bob","session_id":"0123456789abcdef0123456789abcdef","session_secret":"s","seq":1,"wait_ms":%d}`
	granted := make(chan httpResponse, 1)
	go func() { granted <- a.post(t, "/v1/checkout", fmt.Sprintf(body, 60000)) }()
	eventually(t, "the request waits", func() bool { return hasWaiters(a) })
	a.post(t, "/v1/checkin", fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, id, secret))
	if got := <-granted; got.status != 200 {
		t.Fatalf("%d: %s", got.status, got.text)
	}
	const other = `{"feature":"mesh","user":"eve","session_id":"1123456789abcdef0123456789abcdef","session_secret":"s","seq":1,"wait_ms":%d}`
	wantRefusal(t, a.post(t, "/v1/checkout", fmt.Sprintf(other, 50)), http.StatusConflict, lease.NoSeats)
	a.post(t, "/v1/checkin", `{"session_id":"0123456789abcdef0123456789abcdef","session_secret":"s","close":true}`)
	// A seat is free now, but this checkout is a duplicate of one that has timed out, so it must be refused again.
	wantRefusal(t, a.post(t, "/v1/checkout", fmt.Sprintf(other, 0)), http.StatusConflict, lease.NoSeats)
}

func TestCheckoutDoesNotWaitForAnUnknownFeature(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	wantRefusal(t, a.post(t, "/v1/checkout", `{"feature":"nope","wait_ms":60000}`), 404, lease.NoFeature)
}

func TestNumberOfWaitingRequestsIsLimited(t *testing.T) {
	a := startAPI(t, newFakeNode(t), func(c *Config) { c.Waiters = 1 })
	a.checkout(t, "mesh", "ann")
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	client := pb.NewSeatsClient(a.dial(t))
	go func() { _, _ = client.Checkout(ctx, &pb.CheckoutRequest{Feature: "mesh", WaitMs: 60_000}) }()
	eventually(t, "one request waits", func() bool { return hasWaiters(a) })
	wantRefusal(t, a.post(t, "/v1/checkout", `{"feature":"mesh","wait_ms":60000}`), 429, lease.Overloaded)
	cancel()
	eventually(t, "the canceled request no longer counts as waiting", func() bool { return !hasWaiters(a) })
}

// A connection must keep room for its other requests, and the node must keep connections for other tenants.
func TestPollsOfQueueEntriesCountAsWaitingRequestsOnceTheirRoomIsUsedUp(t *testing.T) {
	for connections, c := range map[int]struct{ polls, others int }{18: {6, 1}, 100_000: {admission.DefaultConnInFlight, 0}} {
		a := startAPI(t, newFakeNode(t), func(c *Config) { c.Waiters, c.Connections = 1, connections })
		a.checkout(t, "mesh", "ann")
		client := pb.NewSeatsClient(a.dial(t))
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		poll := func() error {
			id := lease.SessionID{1}.String()
			_, err := client.Checkout(ctx, &pb.CheckoutRequest{Feature: "mesh", WaitMs: 60_000, SessionId: id, SessionSecret: id})
			return err
		}

		for range c.polls + c.others {
			go func() {
				for status.Code(poll()) == codes.ResourceExhausted { // admission control refuses some of a burst
					time.Sleep(time.Millisecond)
				}
			}()
		}
		eventually(t, "both limits are reached", func() bool { return a.queuePolls.count() == c.polls && a.waiters.count() == c.others })
		eventually(t, "no request is being served", func() bool { return a.admission.InFlight() == 0 })
		if err := poll(); err == nil || !strings.Contains(err.Error(), "already waiting") {
			t.Errorf("%d connections: a further poll got %v", connections, err)
		}
	}
}

// A follower forwards the requests of all its clients over one connection.
func TestWaitingRequestsLeaveTheirConnectionsLimitToOtherRequests(t *testing.T) {
	const limit = 4
	a := startAPI(t, newFakeNode(t), func(c *Config) { c.Limits.ConnInFlight = limit })
	a.checkout(t, "mesh", "ann")
	client := pb.NewSeatsClient(a.dial(t))
	for i := range limit {
		id := lease.SessionID{1, byte(i)}.String()
		go func() {
			_, _ = client.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "mesh", WaitMs: 60_000, SessionId: id, SessionSecret: id})
		}()
		eventually(t, "the request waits", func() bool { return a.queuePolls.count()+a.waiters.count() == i+1 })
	}

	if _, err := client.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", User: "bob"}); err != nil {
		t.Errorf("a checkout of a free seat failed: %v", err)
	}
}

func TestOneTenantCannotUseUpTheLimitOnWaitingCheckouts(t *testing.T) {
	w := newTenantLimit(8)
	for i := range 7 {
		if got := w.enter("greedy"); got != (i < 6) {
			t.Errorf("request %d of one tenant: admitted is %v", i+1, got)
		}
	}
	for i := range 3 {
		if got := w.enter("other"); got != (i < 2) {
			t.Errorf("a request of another tenant for one of the last slots: admitted is %v", got)
		}
	}
	w.leave("greedy")
	if !w.enter("third") || w.enter("greedy") {
		t.Error("a released slot is not available exactly once")
	}
}

// If an access token is revoked while its checkout waits for a seat, the checkout fails. A seat that was granted in the
// meantime is released.
func TestWaitingCheckoutFailsIfItsAccessTokenIsRevoked(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	admin, user := node.createToken(t, access.Token{Role: access.Admin}), node.createToken(t, access.Token{Role: access.Client})
	as := func(token, path, body string) httpResponse {
		return a.post(t, path, body, "Authorization", "Bearer "+token)
	}
	held := as(admin, "/v1/checkout", `{"feature":"mesh","user":"ann"}`)
	waited := make(chan httpResponse, 1)
	go func() { waited <- as(user, "/v1/checkout", `{"feature":"mesh","user":"bob","wait_ms":60000}`) }()
	eventually(t, "bob waits", func() bool { return hasWaiters(a) })
	id, _, _ := access.Parse(user)
	if got := as(admin, "/v1/tokens/revoke", fmt.Sprintf(`{"id":%q}`, id)); got.status != 200 {
		t.Fatal(got.text)
	}
	as(admin, "/v1/checkin", fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, held.str(t, "session", "id"), held.str(t, "session", "secret")))
	wantRefusal(t, <-waited, 401, apierror.Unauthenticated, "revoked")
	if got := as(admin, "/v1/checkout", `{"feature":"mesh","user":"ann"}`); got.status != 200 {
		t.Errorf("the seat went to a revoked token: %d %s", got.status, got.text)
	}
}

// If a node shuts down while a session waits for a seat, the session stays in the queue, and the error must tell the client so.
// Otherwise the client would abandon its queue entry, and the next free seat would be held for a client that never collects it.
func TestShutdownTellsWaitingClientsWhetherTheyAreStillQueued(t *testing.T) {
	for _, tt := range []struct {
		name    string
		session string
		places  int // the expected number of remaining queue entries
	}{
		{"without a session, the queue entry is removed", "", 0},
		{"with a session, the error names the queue entry", strings.Repeat("ab", 16), 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			a := startAPI(t, newFakeNode(t), nil)
			a.checkout(t, "mesh", "ann")
			client := pb.NewSeatsClient(a.dial(t))
			r := &pb.CheckoutRequest{Feature: "mesh", WaitMs: 60_000, SessionId: tt.session}
			if tt.session != "" {
				r.SessionSecret, r.Seq = "secret", 1
			}
			done := make(chan error, 1)
			go func() {
				_, err := client.Checkout(context.Background(), r)
				done <- err
			}()
			eventually(t, "one request waits", func() bool { return hasWaiters(a) })
			ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
			defer cancel()
			if err := a.Shutdown(ctx); err != nil {
				t.Error(err)
			}
			err := <-done
			if p, _ := apierror.Details(status.Convert(err)); p.GetReason() != string(apierror.NotLeader) || (p.GetTicket() != 0) != (tt.places != 0) {
				t.Errorf("%v, %v", err, p)
			}
			a.node.ReadStale(func(ld *lease.Ledger) {
				if got := len(ld.Queue("", "", math.MaxInt)); got != tt.places {
					t.Errorf("%d entries are left in the queue, want %d", got, tt.places)
				}
			})
		})
	}
}

func TestResponseToAQueuedCheckoutHasItsQueuePositionAndSession(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	id, secret, _ := a.checkout(t, "mesh", "ann")
	first := a.post(t, "/v1/checkout", `{"feature":"mesh","user":"bob","queue_ms":60000}`)
	wantRefusal(t, first, http.StatusAccepted, lease.InQueue)
	second := a.post(t, "/v1/checkout", `{"feature":"mesh","user":"eve","queue_ms":60000,"wait_ms":20}`)
	wantRefusal(t, second, http.StatusAccepted, lease.InQueue)
	if first.body["position"] != 1.0 || second.body["position"] != 2.0 {
		t.Fatal(first.text, second.text)
	}
	list := a.get(t, "/v1/queue?feature=mesh")
	if list.str(t, "places", 0, "user") != "bob" || list.str(t, "places", 1, "user") != "eve" || list.str(t, "places", 0, "session_id") != first.str(t, "session", "id") {
		t.Fatal(list.text)
	}
	// Of the two waiting users, eve leaves the queue, and bob then gets the next free seat by reusing his session.
	if left := a.post(t, "/v1/queue/leave", fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, second.str(t, "session", "id"), second.str(t, "session", "secret"))); left.status != 200 {
		t.Fatal(left.text)
	}
	a.post(t, "/v1/checkin", fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, id, secret))
	got := a.post(t, "/v1/checkout", fmt.Sprintf(`{"feature":"mesh","user":"bob","queue_ms":60000,"session_id":%q,"session_secret":%q}`,
		first.str(t, "session", "id"), first.str(t, "session", "secret")))
	if got.status != 200 {
		t.Fatal(got.text)
	}
	if left := a.get(t, "/v1/queue"); left.text == "" || dig(left.body, "places", 0) != nil {
		t.Error(left.text)
	}
}

func TestDisconnectedCallerWithoutASessionLosesItsQueueEntry(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.checkout(t, "mesh", "ann")
	ctx, cancel := context.WithCancel(context.Background())
	client := pb.NewSeatsClient(a.dial(t))
	go func() { _, _ = client.Checkout(ctx, &pb.CheckoutRequest{Feature: "mesh", WaitMs: 60_000}) }()
	eventually(t, "one request waits", func() bool { return hasWaiters(a) })
	cancel()
	eventually(t, "the queue entry is removed", func() (free bool) {
		a.node.ReadStale(func(ld *lease.Ledger) { free = len(ld.Queue("", "", math.MaxInt)) == 0 })
		return free
	})
	eventually(t, "the queue watcher has stopped", func() bool {
		a.queueWatch.mu.Lock()
		defer a.queueWatch.mu.Unlock()
		return a.queueWatch.idle == nil && len(a.queueWatch.waiting) == 0
	})
}

func TestSeatBookingsForJobsCanBeCreatedUsedAndCanceledOverHTTP(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	const job = `{"id":"job-7","feature":"cad","count":9,"for_ms":"60000","user":"ann"}`
	made := a.post(t, "/v1/bookings", job)
	if made.status != 200 || made.str(t, "booking", "id") != "job-7" || made.str(t, "booking", "remaining_ms") != "60000" {
		t.Fatal(made.text)
	}
	if again := a.post(t, "/v1/bookings", job); again.status != 200 || again.body["replayed"] != true {
		t.Error(again.text)
	}
	wantRefusal(t, a.post(t, "/v1/checkout", `{"feature":"cad","count":2,"user":"bob"}`), http.StatusConflict, lease.NoSeats)
	wantRefusal(t, a.post(t, "/v1/checkout", `{"feature":"cad","user":"bob","booking":"job-7"}`), http.StatusForbidden, lease.Forbidden)
	if got := a.post(t, "/v1/checkout", `{"feature":"cad","count":2,"user":"ann","booking":"job-7"}`); got.status != 200 {
		t.Error(got.text)
	}
	if list := a.get(t, "/v1/bookings"); dig(list.body, "bookings", 0, "items", 0, "used") != 2.0 {
		t.Error(list.text)
	}
	if status := a.get(t, "/v1/status"); dig(status.body, "pools", 0, "reserved") != 7.0 {
		t.Error(status.text)
	}
	if gone := a.call(t, http.MethodDelete, "/v1/bookings/job-7", ""); gone.status != 200 {
		t.Error(gone.text)
	}
	wantRefusal(t, a.call(t, http.MethodDelete, "/v1/bookings/job-7", ""), http.StatusNotFound, lease.BookingUnknown)
	wantRefusal(t, a.post(t, "/v1/bookings", `{"feature":"cad","for_ms":"60000"}`), http.StatusBadRequest, lease.Invalid)
}

// Schedulers have thousands of jobs, and job IDs can contain any characters.
func TestBookingListAndQueueListArePaginated(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	for _, job := range []string{"a/b", "c d", "é"} {
		if got := a.post(t, "/v1/bookings", fmt.Sprintf(`{"id":%q,"feature":"cad","for_ms":"60000"}`, job)); got.status != 200 {
			t.Fatal(got.text)
		}
	}
	for _, user := range []string{"ann", "bob", "eve"} {
		a.post(t, "/v1/checkout", fmt.Sprintf(`{"feature":"cad","count":9,"user":%q,"queue_ms":60000}`, user))
	}
	pages := func(path, list string, name func(entry any) any) (found []any) {
		t.Helper()
		for token := ""; ; {
			got := a.get(t, path+"?limit=2&page_token="+token)
			if got.status != 200 {
				t.Fatal(got.text)
			}
			for _, x := range got.body[list].([]any) {
				found = append(found, name(x))
			}
			if token = got.body["next_page_token"].(string); token == "" {
				return found
			}
		}
	}
	if got := fmt.Sprint(pages("/v1/bookings", "bookings", func(x any) any { return dig(x, "id") })); got != "[a/b c d é]" {
		t.Error("jobs:", got)
	}
	if got := fmt.Sprint(pages("/v1/queue", "places", func(x any) any { return dig(x, "user") })); got != "[ann bob eve]" {
		t.Error("waiting users:", got)
	}
	wantRefusal(t, a.get(t, "/v1/queue?page_token=x"), 400, lease.Invalid, "page_token")
	for _, path := range []string{"a%2Fb", "a/b", "c%20d", "%C3%A9"} {
		// "a/b" gets 404, because the request for its escaped form "a%2Fb" has already canceled that job's booking.
		want := map[bool]int{true: 404, false: 200}[path == "a/b"]
		if got := a.call(t, http.MethodDelete, "/v1/bookings/"+path, ""); got.status != want {
			t.Errorf("%s: %s", path, got.text)
		}
	}
}

func TestPartialCheckoutGrantsAvailableFeaturesAndListsTheRefusedOnes(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	got := a.post(t, "/v1/checkout", `{"items":[{"feature":"cad"},{"feature":"old"},{"feature":"mesh","count":2}],"partial":true}`)
	if got.status != 200 || dig(got.body, "leases", 1) != nil || got.str(t, "refused", 0, "reason") != "license_expired" || got.str(t, "refused", 1, "reason") != "too_many_requested" {
		t.Error(got.text)
	}
	wantRefusal(t, a.post(t, "/v1/checkout", `{"feature":"cad","partial":true,"wait_ms":5}`), http.StatusBadRequest, lease.Invalid)
}

func (w *tenantLimit) count() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.all
}

// At most half of a queue may be filled by checkouts of users who have reached their seat limit in the policy. Any further such
// checkout gets no queue entry, but must still wait for a seat instead of being refused immediately.
func TestCheckoutOverAPerUserSeatLimitStillWaitsIfItCannotJoinTheQueue(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	propose := func(cmd lease.Command) {
		t.Helper()
		if applied, err := a.node.Propose(t.Context(), cmd); err != nil || applied.Reply.Refusal != nil && applied.Reply.Place == nil {
			t.Fatal(applied.Reply.Refusal, err)
		}
	}
	propose(lease.ApplyPolicy{Policy: lease.Policy{Tenant: lease.DefaultTenant, Rules: []lease.Rule{{Kind: lease.RuleMax, Feature: "cad", Per: lease.SubjectUser, Seats: 1}}}})
	a.checkout(t, "cad", "ann")
	id, secret, _ := a.checkout(t, "cad", "bob")
	for i := range lease.MaxQueue / 2 {
		propose(lease.Checkout{Session: lease.SessionRef{ID: lease.SessionID{1, byte(i), byte(i >> 8)}}, Principal: lease.Principal{User: "ann"},
			Items: []lease.Item{{Feature: "cad", Count: 1}}, Wait: time.Hour})
	}
	began := time.Now()
	wantRefusal(t, a.post(t, "/v1/checkout", `{"feature":"cad","user":"bob","wait_ms":300}`), http.StatusConflict, lease.MaxReached)
	if took := time.Since(began); took < 300*time.Millisecond {
		t.Fatalf("refused after %v, before the deadline", took)
	}

	done := make(chan error, 1)
	client := pb.NewSeatsClient(a.dial(t))
	go func() {
		_, err := client.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", User: "bob", WaitMs: 20_000})
		done <- err
	}()
	eventually(t, "bob waits", func() bool { return hasWaiters(a) })
	a.post(t, "/v1/checkin", fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, id, secret))
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestReloadChangesHowManyRequestsCanWaitOnAConnection(t *testing.T) {
	a := startAPI(t, newFakeNode(t), func(*Config) {})
	a.checkout(t, "mesh", "ann")
	client := pb.NewSeatsClient(a.dial(t))
	poll := func(ctx context.Context) error {
		id := lease.SessionID{1}.String()
		_, err := client.Checkout(ctx, &pb.CheckoutRequest{Feature: "mesh", WaitMs: 60_000, SessionId: id, SessionSecret: id})
		return err
	}
	go func() { _ = poll(t.Context()) }()
	eventually(t, "the request waits", func() bool { return a.queuePolls.count()+a.waiters.count() == 1 })

	if err := a.SetLimits(admission.Limits{ConnInFlight: 1}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := poll(ctx); err == nil || !strings.Contains(err.Error(), "in_flight_per_connection") {
		t.Errorf("a second poll got %v", err)
	}
}

func TestRaisedLimitsLetOneConnectionCarryMoreWaitingRequests(t *testing.T) {
	const polls = MaxStreams - 48
	a := startAPI(t, newFakeNode(t), func(c *Config) {
		c.Waiters = 2 * polls
		c.Limits = admission.Limits{ConnInFlight: polls}
	})
	a.checkout(t, "mesh", "ann")
	client := pb.NewSeatsClient(a.dial(t))
	id := lease.SessionID{1}.String()
	for i := range polls {
		go client.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "mesh", WaitMs: 60_000, SessionId: id, SessionSecret: id})
		if i%50 == 49 {
			eventually(t, "all requests wait", func() bool { return a.queuePolls.count()+a.waiters.count() == i+1 })
		}
	}

	if _, err := client.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "solver", User: "bob"}); err != nil {
		t.Errorf("a start on the same connection failed: %v", err)
	}
}

func TestWaitingRequestsOfAConnectionLeaveRoomForStartsAndHeartbeats(t *testing.T) {
	for _, streams := range []int{streamsPerConnection(1000), streamsPerConnection(4000)} {
		for _, limit := range []int{1, 256, admission.DefaultConnInFlight, MaxStreams, 2 * MaxStreams} {
			waits := waitsPerConnection(limit, streams)
			if counted := waits - uncountedWaits(streams); counted > limit*7/8 || waits > streams*3/4 {
				t.Errorf("with %d streams and a limit of %d requests in flight, %d requests can wait", streams, limit, waits)
			}
		}
	}
	if share := newTenantLimit(waitsPerConnection(admission.DefaultConnInFlight, MaxStreams)).share(); share != admission.DefaultConnInFlight {
		t.Errorf("one tenant can have %d waiting requests on a connection", share)
	}
}
