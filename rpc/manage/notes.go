package manage

import (
	"context"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// notesService implements the Notes service. The cluster's internal notes have no tenant. Callers cannot access them,
// because every API request is restricted to a tenant.
type notesService struct {
	pb.UnimplementedNotesServer
	s *Services
}

func (h *notesService) NoteList(ctx context.Context, r *pb.NoteListRequest) (*pb.NoteListResponse, error) {
	tenant, err := decode.Tenant(r)
	if err != nil {
		return nil, err
	}
	var notes []lease.NoteRecord
	var now lease.Time
	if _, err := h.s.cfg.Node.Read(ctx, func(ld *lease.Ledger) {
		notes = ld.Notes(tenant)
		now = ld.Now()
	}); err != nil {
		return nil, err
	}
	answer := &pb.NoteListResponse{}
	for _, n := range notes {
		answer.Notes = append(answer.Notes, &pb.Note{Key: n.Key, Text: n.Text, Author: n.Author, RemainingMs: uint64(n.Until.Sub(now).Milliseconds())})
	}
	return answer, nil
}

func (h *notesService) NoteSet(ctx context.Context, r *pb.NoteSetRequest) (*pb.NoteSetResponse, error) {
	tenant, err := decode.Tenant(r)
	if err != nil {
		return nil, err
	}
	tooLong := uint64(lease.MaxNoteTime.Milliseconds()) + 1
	cmd := lease.SetNote{
		Note: lease.Note{Tenant: tenant, Key: r.GetKey(), Text: r.GetText(), Author: auth.CallerOf(ctx).Name},
		Keep: time.Duration(min(r.GetKeepMs(), tooLong)) * time.Millisecond,
	}
	if refusal := cmd.Check(); refusal != nil { // keeps oversized notes out of the Raft log
		return nil, refusal
	}
	if _, err := h.s.cfg.Replicate(ctx, cmd); err != nil {
		return nil, err
	}
	return &pb.NoteSetResponse{}, nil
}
