//go:build nextversion

package rpc

import (
	"context"
	"fmt"
	"net/http"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/rpc/gateway"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// handleNext adds POST /v1/note for upgrade tests. The endpoint writes a command to the Raft log that only builds with
// the nextversion tag can decode. The endpoint requires the same role as a leadership transfer.
func (s *Server) handleNext(mux *http.ServeMux) {
	mux.Handle("/v1/note", withMetadata(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		err := s.operator.answer(r.Context(), pb.Cluster_TransferLeadership_FullMethodName, func(ctx context.Context) error {
			applied, err := s.cfg.Node.Propose(ctx, fsm.Note{Text: r.URL.Query().Get("text")})
			if err == nil {
				fmt.Fprintf(w, "{\"raft_index\":\"%d\"}\n", applied.Index)
			}
			return err
		}, func(context.Context, *grpc.ClientConn) error { return &cluster.NotLeaderError{} })
		if err != nil {
			gateway.WriteError(w, r, err)
		}
	})))
}
