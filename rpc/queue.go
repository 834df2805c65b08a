package rpc

import (
	"context"
	"fmt"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// queueService implements the Queue service, which covers the wait queue and bookings.
type queueService struct {
	pb.UnimplementedQueueServer
	s *Server
}

// pageSizeOf returns the page size for a requested limit. A limit that is 0 or too large selects the maximum page size.
func pageSizeOf(limit uint32) int {
	if limit == 0 || limit > decode.MaxPage {
		return decode.MaxPage
	}
	return int(limit)
}

// queuePageToken is the format of a page token for the wait queue. The token holds the priority and the sequence number
// of the last queue entry on the page.
const queuePageToken = "%d.%d"

func (h *queueService) QueueList(ctx context.Context, r *pb.QueueListRequest) (*pb.QueueListResponse, error) {
	if err := decode.CheckNames("feature", r.GetFeature(), "vendor", r.GetVendor(), "user", r.GetUser()); err != nil {
		return nil, err
	}
	var after lease.Turn
	if t := r.GetPageToken(); t != "" {
		if n, _ := fmt.Sscanf(t, queuePageToken, &after.Priority, &after.Ticket); n != 2 {
			return nil, decode.ErrPageToken
		}
	}
	filter := lease.Filter{Tenant: r.GetTenant(), Vendor: r.GetVendor(), Feature: r.GetFeature(), IncludeDrawn: r.GetIncludeDrawn(),
		User: r.GetUser(), Keep: auth.CallerOf(ctx).OnlyOwn(r.GetUser())}
	var places []lease.QueueEntry
	var external []lease.ExternalPoolRecord
	var more bool
	st, err := h.s.read(ctx, r.GetStale(), func(ld *lease.Ledger) {
		places, more = ld.QueueMatching(filter, after, pageSizeOf(r.GetLimit()))
		if r.GetPageToken() == "" && r.GetUser() == "" {
			external = ld.ExternalQueues(filter, pageSizeOf(r.GetLimit()))
		}
	})
	if err != nil {
		return nil, err
	}
	answer := &pb.QueueListResponse{External: encode.ExternalQueues(external), RaftIndex: st.AppliedIndex, Term: st.AppliedTerm}
	if more {
		last := places[len(places)-1]
		answer.NextPageToken = fmt.Sprintf(queuePageToken, last.Priority, last.Ticket)
	}
	for _, p := range places {
		answer.Places = append(answer.Places, encode.QueueEntry(p))
	}
	return answer, nil
}

func (h *queueService) QueueCancel(ctx context.Context, r *pb.QueueCancelRequest) (*pb.QueueCancelResponse, error) {
	tenant, err := decode.Tenant(r)
	if err != nil {
		return nil, err
	}
	if r.GetHandle() == 0 {
		return nil, apierror.Invalid("handle is missing: `seatkeeper queue` lists the handles of waiting requests")
	}
	applied, err := h.s.replicate(ctx, lease.CancelWaiter{Tenant: tenant, Handle: lease.Handle(r.GetHandle()), By: auth.CallerOf(ctx).Name})
	if err != nil {
		return nil, err
	}
	return &pb.QueueCancelResponse{Place: encode.QueueEntry(*applied.Reply.Place), RaftIndex: applied.Index, Term: applied.Term}, nil
}

func (h *queueService) QueueLeave(ctx context.Context, r *pb.QueueLeaveRequest) (*pb.QueueLeaveResponse, error) {
	session, err := decode.SessionRef(r.GetSessionId(), r.GetSessionSecret(), r.GetIncarnation(), 0)
	if err != nil {
		return nil, err
	}
	applied, err := h.s.replicate(ctx, lease.Leave{Session: session, Ticket: r.GetTicket()})
	if err != nil {
		return nil, err
	}
	return &pb.QueueLeaveResponse{Released: encode.Released(nil, applied.Reply.Released), RaftIndex: applied.Index, Term: applied.Term}, nil
}
