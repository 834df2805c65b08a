package cli

import (
	"context"
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestPageIteratorStopsWhenPagesRunOutARequestFailsOrTheLoopBreaks(t *testing.T) {
	next := map[string]string{"": "b", "b": "c", "c": ""}
	for _, c := range []struct {
		name            string
		failAt, breakAt int // the page at which the request fails or the loop breaks; 0 means never
		wantTokens      string
	}{
		{name: "last page", wantTokens: ",b,c"},
		{name: "error", failAt: 2, wantTokens: ",b"},
		{name: "break", breakAt: 2, wantTokens: ",b"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var tokens []string
			list := func(_ context.Context, req *pb.LeasesRequest, _ ...grpc.CallOption) (*pb.LeasesResponse, error) {
				tokens = append(tokens, req.PageToken)
				page := &pb.LeasesResponse{NextPageToken: next[req.PageToken]}
				if len(tokens) == c.failAt {
					return page, errors.New("no leader")
				}
				return page, nil
			}
			req := &pb.LeasesRequest{}
			pages := 0
			for _, err := range Pages(t.Context(), list, req, &req.PageToken) {
				pages++
				if (err != nil) != (pages == c.failAt) {
					t.Errorf("page %d has the error %v", pages, err)
				}
				if pages == c.breakAt {
					break
				}
			}
			if got := strings.Join(tokens, ","); got != c.wantTokens || pages != len(tokens) {
				t.Errorf("got %d pages for the tokens %q, want the tokens %q", pages, got, c.wantTokens)
			}
		})
	}
}
