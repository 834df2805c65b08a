package root_test

import (
	"context"
	"math"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// listingCluster is a mock cluster with four leases. It records the requests for them.
type listingCluster struct {
	lendingCluster
	requests chan *pb.LeasesRequest
}

func startListingCluster(t *testing.T) (*listingCluster, map[string]string) {
	c := &listingCluster{requests: make(chan *pb.LeasesRequest, 100)}
	s := grpc.NewServer()
	pb.RegisterClusterServer(s, c)
	pb.RegisterQueueServer(s, c)
	return c, map[string]string{"SEATKEEPER_ADDR": serveOnLoopback(t, s)}
}

func (c *listingCluster) Leases(_ context.Context, r *pb.LeasesRequest) (*pb.LeasesResponse, error) {
	c.requests <- r
	return &pb.LeasesResponse{Leases: []*pb.LeaseEntry{
		{Id: 1, Handle: 4, User: "Émile", Host: "ws1", Count: 2, Version: "10", State: "borrowed", Since: "2020-01-02T00:00:00Z", RemainingMs: math.MaxUint32, Until: new("2020-06-01T00:00:00Z")},
		{Id: 2, Handle: 3, User: "Zoe", Host: "ws2", Count: 10, Version: "9", State: "borrowed", Since: "2020-01-02T00:00:00Z", RemainingMs: math.MaxUint32, Until: new("2020-05-01T00:00:00Z")},
		{Id: 3, Handle: 1, User: "ann", Host: "ws3", Count: 1, Version: "2", State: "active", Since: "2020-01-01T00:00:00Z", RemainingMs: 5, GraceMs: 10},
		{Id: 4, Handle: 2, User: "ann", Host: "ws4", Count: 1, Version: "2", State: "expiring", Since: "2020-01-03T00:00:00Z", GraceMs: 1000},
	}}, nil
}

// A node would scan all leases for each page of a sorted list.
func TestLeasesAreSortedByTheCommand(t *testing.T) {
	t.Parallel()
	c, env := startListingCluster(t)
	for order, want := range map[string]string{
		"user":      "ws3 ws4 ws1 ws2",
		"-user":     "ws2 ws1 ws4 ws3",
		"handle":    "ws3 ws4 ws2 ws1",
		"count":     "ws3 ws4 ws1 ws2",
		"version":   "ws3 ws4 ws2 ws1",
		"state":     "ws3 ws1 ws2 ws4",
		"since":     "ws3 ws2 ws1 ws4",
		"remaining": "ws4 ws3 ws2 ws1",
	} {
		_, stdout, stderr := clitest.Run(t, env, "leases", "-o", "json", "--sort="+order)
		if got := strings.Join(regexp.MustCompile(`ws\d`).FindAllString(stdout, -1), " "); got != want {
			t.Fatalf("%s: %s, want %s\n%s", order, got, want, stderr)
		}
		if r := <-c.requests; r.Sort != "" {
			t.Errorf("the node had to sort by %s", r.Sort)
		}
	}
	if code, _, stderr := clitest.Run(t, env, "leases", "--sort", "size"); code != 2 || !strings.Contains(stderr, "unknown sort order") {
		t.Errorf("exit code %d, %s", code, stderr)
	}
}

func TestLmstatFetchesOnlyTheLeasesOfItsFeature(t *testing.T) {
	t.Parallel()
	c, env := startListingCluster(t)
	clitest.Run(t, env, "lmutil", "lmstat", "-f", "unknown")
	if len(c.requests) > 0 {
		t.Errorf("for an unknown feature, lmstat requested {%v}", <-c.requests)
	}
	if code, stdout, stderr := clitest.Run(t, env, "lmutil", "lmstat", "-f", "cad"); code != 0 {
		t.Fatal(code, stdout, stderr)
	}
	if r := <-c.requests; r.Feature != "cad" || !r.IncludeDrawn {
		t.Errorf("lmstat requested {%v}", r)
	}
}
