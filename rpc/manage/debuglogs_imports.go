package manage

import (
	"context"
	"fmt"
	"slices"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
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

func (h *debugLogsService) DebugLogRemove(ctx context.Context, r *pb.DebugLogRemoveRequest) (*pb.DebugLogRemoveResponse, error) {
	tenant, err := decode.Tenant(r)
	if err != nil {
		return nil, err
	}
	if n := len(r.GetIds()); n == 0 || n > lease.MaxLogImportChanges {
		return nil, apierror.Invalid(fmt.Sprintf("the request names %d imports; remove 1 to %d at once", n, lease.MaxLogImportChanges))
	}
	store, _, err := h.store(ctx, func(*lease.Ledger) {})
	if err != nil {
		return nil, err
	}
	logs, err := store.Logs(ctx, tenant)
	if err != nil {
		return nil, importError(err)
	}
	response := &pb.DebugLogRemoveResponse{}
	cmd := lease.RecordLogImports{By: auth.CallerOf(ctx).Name}
	for _, id := range slices.Compact(slices.Sorted(slices.Values(r.GetIds()))) {
		i := slices.IndexFunc(logs, func(l history.ListedLog) bool { return l.ID == id })
		if i < 0 {
			return nil, apierror.Invalid(fmt.Sprintf("nothing was removed, because the tenant %s has no import %d; list the imports to see their IDs", tenant, id))
		}
		l := logs[i]
		l.Removed = true
		cmd.Imports = append(cmd.Imports, l.LedgerEntry())
		response.Removed = append(response.Removed, importMessage(l))
		response.SummariesKeptUntilMs = max(response.SummariesKeptUntilMs, int64(l.DeletedUntil))
	}
	if _, err := h.s.cfg.Replicate(ctx, cmd); err != nil {
		return nil, err
	}
	return response, nil
}
