//go:build linux

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// busyEditions is the feature cad during an upgrade. All seats of its two editions are in use or booked:
//
//	basic  3 seats: bob, the booking "plain" and the booking "both"; fay waits
//	pro    4 seats: cy, two of the booking "job" and the booking "both"; dan waits, and then the booking "late"
type busyEditions struct {
	s           *testCluster
	held        map[string]*client.Lease
	waiters     map[string]chan *client.Lease
	lateBooking *process
	before      string
}

func seatOfEdition(name string) client.Item {
	return client.Item{Feature: "cad", Count: 1, Accept: client.Accept{Variant: name}}
}

func (s *testCluster) occupyEditions(t *testing.T) *busyEditions {
	const entry = "feature: cad\nversion: 1\nvariant: %s\nserial: %[1]s\ncount: %d\nshare: none\nprofile: %s\nexpiry: never\n\n"
	s.applyLicense(t, "editions", fmt.Sprintf(entry, "basic", 3, formatProfile(workloadProfile))+fmt.Sprintf(entry, "pro", 4, formatProfile(workloadProfile)))
	s.mustSucceed(t, "booking", "create", "plain", "cad", "--variant", "basic", "--for", "1h", "--user", "ida")
	s.mustSucceed(t, "booking", "create", "job", "cad=2", "--variant", "pro", "--for", "1h", "--job-user", "ann", "--job-project", "wing")
	_, err := s.conn.Client.Queue().BookingCreate(t.Context(), &pb.BookingCreateRequest{Id: "both", ForMs: uint64(time.Hour.Milliseconds()), Items: []*pb.Item{
		{Feature: "cad", Count: 1, Accept: &pb.Accept{Variant: "basic"}},
		{Feature: "cad", Count: 1, Accept: &pb.Accept{Variant: "pro"}},
	}})
	if err != nil {
		t.Fatal(err)
	}

	e := &busyEditions{s: s, held: map[string]*client.Lease{}, waiters: map[string]chan *client.Lease{}}
	e.take(t, "bob", "basic", "")
	e.take(t, "cy", "pro", "")
	e.take(t, "app", "pro", "job")
	e.wait(t, "dan", "pro")
	e.awaitQueue(t, 1)
	e.lateBooking = s.startCommand(t, "booking", "create", "late", "cad", "--variant", "pro", "--for", "1h", "--wait", "1h", "--job-user", "eve")
	e.awaitQueue(t, 2)
	e.wait(t, "fay", "basic")
	e.awaitQueue(t, 3)
	e.before = e.state(t)
	return e
}

func (e *busyEditions) take(t *testing.T, user, edition, booking string) {
	t.Helper()
	_, session := e.s.newSDKSession(t, user, nil, client.SessionConfig{Booking: booking})
	leases, err := session.Checkout(t.Context(), seatOfEdition(edition))
	if err != nil {
		t.Fatalf("checkout of %s: %v", user, err)
	}
	e.held[user] = leases[0]
}

// wait starts a checkout that queues for a seat. If the checkout fails, the user's channel in e.waiters is closed without a
// lease.
func (e *busyEditions) wait(t *testing.T, user, edition string) {
	_, session := e.s.newSDKSession(t, user, nil, client.SessionConfig{})
	granted := make(chan *client.Lease, 1)
	e.waiters[user] = granted
	go func() {
		defer close(granted)
		if leases, err := session.CheckoutWait(t.Context(), time.Hour, seatOfEdition(edition)); err == nil {
			granted <- leases[0]
		}
	}()
}

func (e *busyEditions) awaitQueue(t *testing.T, length int) {
	t.Helper()
	eventually(t, fmt.Sprint(length, " waiters"), func() error {
		queue, err := e.s.conn.Client.Queue().QueueList(t.Context(), &pb.QueueListRequest{})
		if err == nil && len(queue.Places) != length {
			err = fmt.Errorf("the queue has %v", queue.Places)
		}
		return err
	})
}

// state describes the leases, bookings and queue entries, without the times that they have left.
func (e *busyEditions) state(t *testing.T) string {
	t.Helper()
	queue, err := e.s.conn.Client.Queue().QueueList(t.Context(), &pb.QueueListRequest{})
	if err != nil {
		t.Fatal(err)
	}
	bookings, err := e.s.conn.Client.Queue().BookingList(t.Context(), &pb.BookingListRequest{})
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for _, l := range e.s.leases(t, "cad") {
		lines = append(lines, fmt.Sprintln("lease", l.Id, l.FencingToken, l.Variant, l.User, l.Project))
	}
	for _, b := range bookings.Bookings {
		for _, it := range b.Items {
			lines = append(lines, fmt.Sprintln("booking", b.Id, b.Since, b.User, b.Job.GetUser(), b.Job.GetProject(), it.Count, it.Used))
		}
	}
	for _, p := range queue.Places {
		lines = append(lines, fmt.Sprintln("waiter", p.Ticket, p.User, p.Books, p.Items[0].Accept.GetVariant()))
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

func (e *busyEditions) checkNothingWasLost(t *testing.T) {
	if after := e.state(t); after != e.before {
		t.Fatalf("before the upgrade:\n%safter it:\n%s", e.before, after)
	}
	for user, l := range e.held {
		if err := l.Session().Renew(t.Context()); err != nil || !l.Valid() {
			t.Errorf("%s lost the seat: %v, %s", user, err, l.Reason())
		}
	}
}

// checkJobs checks out the seats that were set aside for jobs before the upgrade.
func (e *busyEditions) checkJobs(t *testing.T) {
	e.s.mustSucceed(t, "booking", "extend", "both", "--for", "2h")
	// A job's program checks in. Its seat must stay set aside for that job instead of going to a waiting user.
	e.checkIn(t, "app")
	e.take(t, "step1", "pro", "job")
	e.take(t, "step2", "pro", "job")
	e.take(t, "ida", "basic", "plain")
	e.take(t, "joe", "basic", "both")
	e.take(t, "kim", "pro", "both")
	var holders []string
	for _, l := range e.s.leases(t, "cad") {
		holders = append(holders, l.Variant+":"+l.User+"/"+l.Project)
	}
	slices.Sort(holders)
	const want = "basic:bob/ basic:ida/ basic:joe/ pro:ann/wing pro:ann/wing pro:cy/ pro:kim/"
	if got := strings.Join(holders, " "); got != want {
		t.Errorf("the holders are %s, want %s", got, want)
	}
}

// checkWaitersAreServed frees one seat at a time. Each seat must go to the first client that waits for that variant of the
// feature.
func (e *busyEditions) checkWaitersAreServed(t *testing.T) {
	e.checkIn(t, "bob")
	e.collect(t, "fay", "basic")
	e.checkIn(t, "cy")
	e.collect(t, "dan", "pro")
	e.awaitQueue(t, 1)
	e.checkIn(t, "dan")
	if code := e.lateBooking.exitCode(); code != cli.ExitOK {
		t.Fatalf("the waiting booking exits with %d", code)
	}
	e.take(t, "pod", "pro", "late")
}

func (e *busyEditions) checkIn(t *testing.T, user string) {
	t.Helper()
	if err := e.held[user].CheckIn(t.Context()); err != nil {
		t.Fatalf("check-in of %s: %v", user, err)
	}
}

func (e *busyEditions) collect(t *testing.T, user, edition string) {
	t.Helper()
	select {
	case l := <-e.waiters[user]:
		if l == nil || l.License().Variant != edition {
			t.Fatalf("%s has not got a seat of %s", user, edition)
		}
		e.held[user] = l
	case <-time.After(waitTimeout):
		t.Fatalf("%s is still waiting", user)
	}
}
