package diagnosis

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/gateway"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// NodeKey is the metadata key that addresses a Diagnosis call to the member with the given server ID. A node that
// receives a call for another member relays it, so a client behind a load balancer can examine every node.
const NodeKey = "x-seatkeeper-node"

// relay holds the connection and metadata for passing a diagnostic call on to another member.
type relay struct {
	pb.DiagnosisClient
	from, to string
	// metadata carries the caller's access token, which the receiving member validates again.
	metadata metadata.MD
}

// relayFor returns the relay for a call that is addressed to another member, or nil if the call is for this node.
func (d *Service) relayFor(ctx context.Context) (*relay, error) {
	ids := metadata.ValueFromIncomingContext(ctx, NodeKey)
	switch {
	case len(ids) == 0:
		return nil, nil
	case len(ids) > 1:
		return nil, apierror.Invalid("the request has more than one " + NodeKey + " header")
	case d.node == nil:
		return nil, errNoNode
	case ids[0] == d.node.ID():
		return nil, nil
	case auth.Hopped(ctx):
		return nil, apierror.Invalid(fmt.Sprintf("a request for %.80q was relayed to %s; check api.advertise on both nodes", ids[0], d.node.ID()))
	}
	peers := d.node.Peers()
	i := slices.IndexFunc(peers, func(p cluster.Peer) bool { return p.ID == ids[0] && p.APIAddress != "" })
	if i < 0 {
		return nil, apierror.Invalid(fmt.Sprintf("%s knows no API address of a member %.80q; run seatkeeper members to list the members", d.node.ID(), ids[0]))
	}
	conn, err := d.api.Peer(peers[i].APIAddress)
	if err != nil {
		return nil, err
	}
	out := auth.HopMetadata(ctx)
	out.Set(NodeKey, ids[0])
	return &relay{DiagnosisClient: pb.NewDiagnosisClient(conn), from: d.node.ID(), to: ids[0], metadata: out}, nil
}

// explain adds the names of both nodes to a connection error. Errors that the other member returned are left unchanged.
func (r *relay) explain(err error) error {
	st := status.Convert(err)
	if err == nil || len(st.Details()) > 0 {
		return err
	}
	return status.Errorf(codes.Unavailable, "%s cannot relay the request to %s: %s", r.from, r.to, st.Message())
}

func relayCall[Req, Resp any](ctx context.Context, r *relay, req *Req, call func(context.Context, *Req, ...grpc.CallOption) (*Resp, error)) (*Resp, error) {
	resp, err := call(metadata.NewOutgoingContext(ctx, r.metadata), req)
	return resp, r.explain(err)
}

// relayStream relays a streaming call until it finishes, the caller disconnects or this node stops.
func relayStream[Req, Resp any](api API, r *relay, req *Req, out grpc.ServerStreamingServer[Resp],
	open func(context.Context, *Req, ...grpc.CallOption) (grpc.ServerStreamingClient[Resp], error)) error {
	ctx, cancel := context.WithCancel(metadata.NewOutgoingContext(out.Context(), r.metadata))
	defer cancel()
	go func() {
		select {
		case <-api.Stopping:
			cancel()
		case <-ctx.Done():
		}
	}()
	in, err := open(ctx, req)
	if err != nil {
		return r.explain(err)
	}
	for {
		m, err := in.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return r.explain(err)
		}
		if err := api.Within(gateway.WriteTimeout, func() error { return out.Send(m) }); err != nil {
			return err
		}
	}
}
