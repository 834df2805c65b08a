package seats_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// previewServer lists two features, and one more for each vendor that a request accepts.
type previewServer struct {
	pb.UnimplementedSeatsServer
	old bool
}

func (s previewServer) Preview(_ context.Context, r *pb.PreviewRequest) (*pb.PreviewResponse, error) {
	if s.old {
		return nil, clitest.ProblemError(codes.InvalidArgument, "invalid", "feature is missing")
	}
	items := []*pb.PreviewItem{{Feature: "cad", Granted: true}, {Feature: "mesh", Reason: "no_seats"}}
	for _, vendor := range r.GetAccept().GetVendors() {
		items = append(items, &pb.PreviewItem{Feature: "of-" + vendor})
	}
	return &pb.PreviewResponse{Items: items}, nil
}

func (s previewServer) serve(t *testing.T) (address string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterSeatsServer(server, s)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	return l.Addr().String()
}

func TestPreviewCommandWithoutAFeatureListsAllFeatures(t *testing.T) {
	current := previewServer{}.serve(t)
	old := previewServer{old: true}.serve(t)
	for _, c := range []struct {
		address string
		args    []string
		code    int
		says    string
	}{
		{current, nil, 0, "no_seats"},
		{current, []string{"--vendor", "acme"}, 0, "of-acme"},
		{current, []string{"-n", "2"}, cli.ExitUsage, "only with a feature"},
		{current, []string{""}, cli.ExitUsage, ""},
		{old, nil, cli.ExitError1, "too old"},
	} {
		code, out, stderr := clitest.Run(t, map[string]string{"SEATKEEPER_ADDR": c.address}, append([]string{"preview"}, c.args...)...)
		if code != c.code || !strings.Contains(out+stderr, c.says) {
			t.Errorf("%q: exit code %d, want %d and %q\n%s%s", c.args, code, c.code, c.says, out, stderr)
		}
	}
	sdk, err := client.New(client.Config{Addresses: []string{old}})
	if err != nil {
		t.Fatal(err)
	}
	defer sdk.Close(t.Context())
	if _, err := sdk.Features(t.Context(), lease.Principal{}); !errors.Is(err, client.ErrNotUpgraded) {
		t.Errorf("the SDK with an old server: %v", err)
	}
}
