package seats

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// unresponsiveNode receives a checkout and sends no response. It calls received, which makes the caller give up.
type unresponsiveNode struct {
	pb.UnimplementedSeatsServer
	received func()
}

func (n unresponsiveNode) Checkout(ctx context.Context, _ *pb.CheckoutRequest) (*pb.CheckoutResponse, error) {
	n.received()
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestRunSaysThatItsCommandDidNotStartIfACheckoutGetsNoResponse(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	server := grpc.NewServer()
	pb.RegisterSeatsServer(server, unresponsiveNode{received: giveUp})
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()
	spec := &runSpec{Client: config.Client{Addr: listener.Addr().String()}, CallTimeout: time.Minute, Items: []client.Item{{Feature: "cad", Count: 1}}}
	seats := newHeldSeats(&cli.App{Stderr: io.Discard, Cfg: &config.Loaded{}}, spec)
	defer seats.release()

	err = seats.checkOut(ctx)

	if cli.ReasonOf(err) != string(client.UnknownOutcome) || !strings.HasSuffix(err.Error(), "the command did not start, so you can try again") {
		t.Errorf("got %v", err)
	}
}
