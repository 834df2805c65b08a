package cli

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/internal/porttest"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestAProxyWithoutGRPCIsNotMistakenForAnOldNode(t *testing.T) {
	err := status.Error(codes.Unimplemented, "unexpected HTTP status code received from server: 404 (Not Found)")
	if got := StatusOf(err); got.Reason != "" || !got.Failure.NotGRPC {
		t.Errorf("got %+v", got)
	}
}

// leaderlessNode knows no leader, and says so in words that no release uses.
type leaderlessNode struct{ pb.UnimplementedClusterServer }

func (leaderlessNode) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	st, _ := status.New(codes.Unavailable, "an election is running").WithDetails(&pb.NotLeader{})
	return nil, st.Err()
}

func TestAdviceForAnUnreachableClusterDependsOnTheCause(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterClusterServer(server, leaderlessNode{})
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()

	for address, want := range map[string]string{
		listener.Addr().String(): "to see which nodes are down",
		porttest.Unused(t):       "no cluster is configured",
	} {
		c, err := DialCluster(config.Client{Addr: address}, 2*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.Cluster.Status(t.Context(), &pb.StatusRequest{})
		c.Close()
		err = APIError(err)
		unconfigured := &App{Cfg: &config.Loaded{}, LookupEnv: func(string) (string, bool) { return "", false }}
		unconfigured.nameSettings(err)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestErrorSuggestsTheWaitFlagOnlyIfWaitingCanHelp(t *testing.T) {
	for _, c := range []struct {
		reason              lease.Reason
		final, waited, want bool
	}{
		{reason: lease.NoSeats, want: true},
		{reason: lease.MaxReached, want: true},
		{reason: lease.ReservedForOthers, want: true},
		{reason: lease.NoSeats, waited: true},
		{reason: lease.MaxReached, waited: true},
		{reason: lease.MaxReached, final: true},
		{reason: lease.Overloaded},
	} {
		cmd := &cobra.Command{}
		cmd.Flags().Duration("wait", 0, "")
		cmd.Flags().Lookup("wait").Changed = c.waited
		err := Refusal(c.reason, "denied", c.final)
		if OfferWait(cmd, err); strings.Contains(err.Error(), "wait") != c.want {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
