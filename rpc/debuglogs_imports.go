package rpc

import (
	"context"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func (h *debugLogsService) DebugLogList(ctx context.Context, r *pb.DebugLogListRequest) (*pb.DebugLogListResponse, error) {
	if _, err := decode.Tenant(r); err != nil {
		return nil, err
	}
	if _, err := h.s.cfg.Node.Read(ctx, func(*lease.Ledger) {}); err != nil { // only the leader has the newest imports
		return nil, err
	}
	store := h.s.cfg.Node.History()
	if store == nil {
		return nil, importError(history.ErrUnavailable)
	}
	logs, err := store.Logs(ctx, r.GetTenant())
	if err != nil {
		return nil, importError(err)
	}
	response := &pb.DebugLogListResponse{}
	for _, l := range logs {
		response.Imports = append(response.Imports, importMessage(l))
	}
	return response, nil
}

func importMessage(l history.ListedLog) *pb.DebugLogImport {
	return &pb.DebugLogImport{
		Id:         l.ID,
		Tenant:     l.Tenant,
		Source:     sourceMessage(l.Source),
		FromMs:     int64(l.From),
		ToMs:       int64(l.To),
		ImportedMs: int64(l.Imported),
		Missing:    l.Missing,
	}
}

func sourceMessage(s history.Source) *pb.DebugLogSource {
	return &pb.DebugLogSource{Vendor: s.Vendor, Mirror: s.Mirror, Server: s.Server, Host: s.Host}
}
