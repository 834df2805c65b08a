package client

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// transferLimit is the longest time that a backup transfer may take. The limit allows for half a gigabyte over a
	// slow link.
	transferLimit = time.Hour
	// uploadPiece is the size of one message of an upload.
	uploadPiece = 64 << 10
)

// SaveSnapshot writes a backup of the cluster to w. If SaveSnapshot fails, discard the data that was written. An
// incomplete backup lacks the final checksum and cannot be restored.
func (c *Client) SaveSnapshot(ctx context.Context, w io.Writer) error {
	written := false
	return c.transfer(ctx, func(ctx context.Context, cc grpc.ClientConnInterface, opts ...grpc.CallOption) error {
		stream, err := pb.NewOperatorClient(cc).SnapshotSave(ctx, &pb.SnapshotSaveRequest{}, opts...)
		for err == nil {
			var m *pb.SnapshotSaveResponse
			if m, err = stream.Recv(); err == nil {
				written = true
				if _, err := w.Write(m.GetData()); err != nil {
					return &localError{err}
				}
			}
		}
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case written:
			return &localError{&Error{Reason: Unreachable, Message: "the backup transfer was interrupted", Cause: err}}
		}
		return err
	})
}

// RestoreSnapshot replaces the state of the cluster with a backup. If forceClusterID is true, the backup may come from
// a different cluster, and this cluster takes over the backup's cluster ID.
//
// The error's reason is lease.Invalid if the backup cannot be restored to this cluster, and lease.Overloaded
// if another restore is in progress. If the reason is UnknownOutcome, the restore may have taken effect.
// After any other error, the cluster is unchanged.
func (c *Client) RestoreSnapshot(ctx context.Context, backup io.ReadSeeker, forceClusterID bool) (r *pb.SnapshotRestoreResponse, err error) {
	err = c.transfer(ctx, func(ctx context.Context, cc grpc.ClientConnInterface, opts ...grpc.CallOption) error {
		if _, err := backup.Seek(0, io.SeekStart); err != nil {
			return &localError{err}
		}
		stream, err := pb.NewOperatorClient(cc).SnapshotRestore(ctx, opts...)
		if err != nil {
			return err
		}
		buf := make([]byte, uploadPiece)
		for first := true; ; first = false {
			n, err := io.ReadFull(backup, buf)
			if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
				return &localError{err}
			}
			if n == 0 && !first {
				break
			}
			if stream.Send(&pb.SnapshotRestoreRequest{Data: buf[:n], ForceClusterId: first && forceClusterID}) != nil {
				break // CloseAndRecv returns the cause
			}
		}
		r, err = stream.CloseAndRecv()
		return err
	})
	return r, err
}

// localError wraps an error that retrying on another node cannot fix, such as a failed write to a local file.
type localError struct{ error }

func (e *localError) Unwrap() error { return e.error }

// transfer runs a streaming request on the leader. transfer first finds the leader with a status request, because a
// stream to an unreachable node would take a long time to fail.
func (c *Client) transfer(ctx context.Context, send try) error {
	if _, err := c.Cluster().Status(ctx, &pb.StatusRequest{}); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, transferLimit)
	defer cancel()
	var local *localError
	_, err := c.do(ctx, plan{once: true, attempt: transferLimit, laps: c.cfg.RetryCount, returnBusy: true},
		func(ctx context.Context, cc grpc.ClientConnInterface, opts ...grpc.CallOption) error {
			err := send(ctx, cc, opts...)
			if errors.As(err, &local) {
				return nil // stop retrying; the error is returned below
			}
			return err
		})
	if local != nil {
		return local.error
	}
	return err
}
