package reports

import (
	"context"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Usage lists the records of leases that have ended.
func (s *Service) Usage(ctx context.Context, req *pb.UsageRequest) (*pb.UsageResponse, error) {
	p, err := newPage[*pb.UsageRecord](req)
	if err != nil {
		return nil, err
	}
	p.Keep = auth.CallerOf(ctx).OnlyOwn(p.User)
	p.Version = req.GetVersion()
	answer := &pb.UsageResponse{OldestFirst: p.OldestFirst}
	return answer, s.read(ctx, &s.pageSlots, req.GetTenant(), func(r reader) error {
		if err := r.Checkouts(p.Listing, func(l *hv1.Lease) bool { return p.add(history.LeaseKey(l), usagePB(l)) }); err != nil {
			return err
		}
		c, err := r.RecordCoverage(&p.Filter, p.From, p.To, history.Usage)
		answer.Coverage, answer.Truncated = r.coverage(c, p.To)
		answer.Records = p.oldestFirst()
		answer.NextPageToken = p.next
		answer.Truncated = answer.Truncated || p.next != ""
		return err
	})
}

func formatDate(millis int64) string { return encode.Date(lease.Date(millis)) }

// sessionText returns "" for a record from a debug log, which has no session.
func sessionText(session []byte) string {
	if id := history.SessionOf(session); !id.IsZero() {
		return id.String()
	}
	return ""
}

func usagePB(l *hv1.Lease) *pb.UsageRecord {
	p, h := l.Pool, l.Holder
	id := l.Id
	if l.Index < 0 { // a checkout from a debug log was never a lease
		id = 0
	}
	return &pb.UsageRecord{
		LeaseId: id, Tenant: p.Tenant, Vendor: p.Vendor, Feature: p.Feature, Version: p.Version, License: p.License, Count: l.Count,
		User: h.User, Host: h.Host, Project: h.Project, Display: h.Display, Groups: h.Groups, HostGroups: h.HostGroups,
		SessionId: sessionText(l.Session), InstanceId: l.InstanceId, WaitMs: uint64(l.Wait),
		Start: formatDate(l.Start), End: formatDate(l.Date), DurationMs: uint64(l.Duration), Reason: lease.Release(l.Reason).String(),
		SharedSeat: l.SharedSeat, PaidBy: p.PaidBy, Drawn: l.Drawn, Overdraft: l.Overdraft,
	}
}
