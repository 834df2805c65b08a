package rpc

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/backupfile"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/gateway"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// SnapshotRestore implements pb.OperatorServer.
func (o *operatorService) SnapshotRestore(stream grpc.ClientStreamingServer[pb.SnapshotRestoreRequest, pb.SnapshotRestoreResponse]) error {
	in := &receiver{o: o, stream: stream}
	return o.answer(stream.Context(), pb.Operator_SnapshotRestore_FullMethodName, func(ctx context.Context) error {
		if !o.s.cfg.Node.Leading() {
			return &cluster.NotLeaderError{} // refuse before the client uploads the backup
		}
		first, err := in.next()
		if err != nil && !errors.Is(err, io.EOF) { // Restore rejects an empty upload
			return err
		}
		in.left = first.GetData()
		restored, err := o.restore(ctx, in, first)
		if err != nil {
			return err
		}
		return stream.SendAndClose(restored)
	}, func(ctx context.Context, leader *grpc.ClientConn) error {
		if in.began {
			return errLeaderUnreachable // this node lost its leadership and has consumed part of the upload
		}
		return forwardRestore(ctx, leader, in)
	})
}

// restore restores the state of an uploaded file, and then its usage history.
func (o *operatorService) restore(ctx context.Context, upload io.Reader, options *pb.SnapshotRestoreRequest) (*pb.SnapshotRestoreResponse, error) {
	file, err := backupfile.Open(upload)
	switch {
	case err != nil:
		return nil, badIfDamaged(err)
	case options.GetHistoryOnly():
		if err := o.importHistory(ctx, file); err != nil {
			return nil, badIfDamaged(err)
		}
		if file.History == nil {
			return nil, fmt.Errorf("%w: it has no usage history", cluster.ErrBadBackup)
		}
		return &pb.SnapshotRestoreResponse{Sha256: hex.EncodeToString(file.Sum[:]), ClusterId: file.Header.ClusterID}, nil
	case !file.HasState:
		return nil, fmt.Errorf("%w: it has only usage history", cluster.ErrBadBackup)
	}
	var trusted []string
	o.s.cfg.Node.ReadStale(func(b *lease.Ledger) { trusted = b.TrustedKeys() })
	how := cluster.RestoreOptions{TakeClusterID: options.GetForceClusterId(), Rehearsal: options.GetRehearsal(), By: auth.CallerOf(ctx).Name}
	r, err := o.s.cfg.Node.Restore(ctx, file.State(), how)
	if err != nil {
		return nil, badIfDamaged(err)
	}
	response := &pb.SnapshotRestoreResponse{RaftIndex: r.Index, BackupRaftIndex: r.Backup.Index, ClusterId: r.Backup.ClusterID,
		Sessions: uint32(r.Backup.Sessions), Leases: uint32(r.Backup.Leases), CheckoutsWaitMs: apierror.MillisUp(r.Fence),
		TrustedKeysAdded: o.s.keysTrustedSince(trusted), CaDiffers: r.CADiffers}
	if err := o.importHistory(ctx, file); err != nil {
		response.HistoryError = strings.ToValidUTF8(strings.TrimPrefix(err.Error(), cluster.ErrNotApplied.Error()+": "), "?")
	} else {
		response.Sha256 = hex.EncodeToString(file.Sum[:])
	}
	return response, nil
}

// importHistory adds the history of a file to this node's. The other nodes fetch it from there.
func (o *operatorService) importHistory(ctx context.Context, file *backupfile.Reader) error {
	var in *history.Import
	err := file.Finish(func(c *history.Chunk) error {
		if in == nil {
			store := o.s.cfg.Node.History()
			if store == nil {
				return history.ErrUnavailable
			}
			in = store.NewImport()
		}
		return in.Add(ctx, c)
	})
	if in != nil {
		o.s.cfg.Node.History().Persist() // Raft cannot replay these records after a crash
	}
	return err
}

func badIfDamaged(err error) error {
	if errors.Is(err, fsm.ErrDamaged) && !errors.Is(err, cluster.ErrBadBackup) {
		return fmt.Errorf("%w: %w", cluster.ErrBadBackup, err)
	}
	return err
}

// receiver is an io.Reader over the chunks of an uploaded backup.
type receiver struct {
	o      *operatorService
	stream grpc.ClientStreamingServer[pb.SnapshotRestoreRequest, pb.SnapshotRestoreResponse]
	left   []byte
	began  bool
}

func (r *receiver) next() (m *pb.SnapshotRestoreRequest, err error) {
	r.began = true
	got := make(chan *pb.SnapshotRestoreRequest, 1)
	err = r.o.within(gateway.BodyTimeout, func() error {
		m, err := r.stream.Recv()
		got <- m
		return err
	})
	if err != nil {
		if errors.Is(err, io.EOF) {
			return nil, io.EOF
		}
		return nil, fmt.Errorf("%w: the upload was interrupted (%w)", cluster.ErrNotApplied, err)
	}
	return <-got, nil
}

func (r *receiver) Read(p []byte) (int, error) {
	for len(r.left) == 0 {
		m, err := r.next()
		if err != nil {
			return 0, err
		}
		r.left = m.GetData()
	}
	n := copy(p, r.left)
	r.left = r.left[n:]
	return n, nil
}

// keysTrustedSince returns the IDs of the stored keys that are not in an earlier list.
func (s *Server) keysTrustedSince(earlier []string) (ids []string) {
	var stored []string
	s.cfg.Node.ReadStale(func(b *lease.Ledger) { stored = b.TrustedKeys() })
	for _, key := range stored {
		if id, err := license.KeyID(key); err == nil && !slices.Contains(earlier, key) {
			ids = append(ids, id)
		}
	}
	return ids
}
