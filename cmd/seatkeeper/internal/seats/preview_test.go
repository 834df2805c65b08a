package seats_test

import (
	"context"
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// previewServer lists two features, and one more for each vendor that a request accepts.
type previewServer struct {
	pb.UnimplementedSeatsServer
}

func (s previewServer) Preview(_ context.Context, r *pb.PreviewRequest) (*pb.PreviewResponse, error) {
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
	address := previewServer{}.serve(t)
	for _, c := range []struct {
		args []string
		code int
		says string
	}{
		{nil, 0, "no_seats"},
		{[]string{"--vendor", "acme"}, 0, "of-acme"},
		{[]string{"-n", "2"}, cli.ExitUsage, "only with a feature"},
		{[]string{""}, cli.ExitUsage, ""},
	} {
		code, out, stderr := clitest.Run(t, map[string]string{"SEATKEEPER_ADDR": address}, append([]string{"preview"}, c.args...)...)
		if code != c.code || !strings.Contains(out+stderr, c.says) {
			t.Errorf("%q: exit code %d, want %d and %q\n%s%s", c.args, code, c.code, c.says, out, stderr)
		}
	}
}
