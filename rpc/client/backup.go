package client

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// transferLimit is the longest time that a backup transfer may take. The limit allows for half a gigabyte over a
	// slow link.
	transferLimit = time.Hour
	// uploadPiece is the size of one message of an upload.
	uploadPiece = 64 << 10
)

// SaveSnapshot writes a backup of the cluster to w, including its usage history. If SaveSnapshot fails, discard the data
// that was written. An incomplete backup lacks the final checksum and cannot be restored.
func (c *Client) SaveSnapshot(ctx context.Context, w io.Writer) error {
	return download(ctx, c, w, pb.Operator_SnapshotSave_FullMethodName, pb.OperatorClient.SnapshotSave, &pb.SnapshotSaveRequest{})
}

// SaveState is like SaveSnapshot, but leaves out the usage history.
func (c *Client) SaveState(ctx context.Context, w io.Writer) error {
	return download(ctx, c, w, pb.Operator_SnapshotSave_FullMethodName, pb.OperatorClient.SnapshotSave, &pb.SnapshotSaveRequest{WithoutHistory: true})
}

// SaveHistory is like SaveSnapshot, but writes only the usage history. Unless since is zero, the history begins with the
// UTC day of that time.
func (c *Client) SaveHistory(ctx context.Context, w io.Writer, since time.Time) error {
	r := &pb.HistorySaveRequest{}
	if !since.IsZero() {
		r.From = since.Format(time.RFC3339)
	}
	return download(ctx, c, w, pb.Operator_HistorySave_FullMethodName, pb.OperatorClient.HistorySave, r)
}

// download copies the data of a streaming call to w.
func download[Request, Response any, Piece interface {
	*Response
	GetData() []byte
}](ctx context.Context, c *Client, w io.Writer, method string,
	call func(pb.OperatorClient, context.Context, Request, ...grpc.CallOption) (grpc.ServerStreamingClient[Response], error), r Request) error {
	written := false
	return c.transfer(ctx, method, func(ctx context.Context, cc grpc.ClientConnInterface, opts ...grpc.CallOption) error {
		stream, err := call(pb.NewOperatorClient(cc), ctx, r, opts...)
		for err == nil {
			var m Piece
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
// After any other error, the cluster is unchanged. If the state was restored but its usage history was not, the
// response has a HistoryError.
func (c *Client) RestoreSnapshot(ctx context.Context, backup io.ReadSeeker, forceClusterID bool) (*pb.SnapshotRestoreResponse, error) {
	return c.upload(ctx, backup, &pb.SnapshotRestoreRequest{ForceClusterId: forceClusterID})
}

// RehearseRestore restores another cluster's backup into this test cluster, which gets an identity of its own. The errors
// are those of RestoreSnapshot.
func (c *Client) RehearseRestore(ctx context.Context, backup io.ReadSeeker) (*pb.SnapshotRestoreResponse, error) {
	return c.upload(ctx, backup, &pb.SnapshotRestoreRequest{Rehearsal: true})
}

// RestoreHistory adds the usage history of a backup to the cluster's, and leaves the state unchanged. The backup must be
// one of this cluster. It is safe to repeat the call after any error.
func (c *Client) RestoreHistory(ctx context.Context, backup io.ReadSeeker) error {
	_, err := c.upload(ctx, backup, &pb.SnapshotRestoreRequest{HistoryOnly: true})
	return err
}

func (c *Client) upload(ctx context.Context, backup io.ReadSeeker, options *pb.SnapshotRestoreRequest) (r *pb.SnapshotRestoreResponse, err error) {
	err = c.transfer(ctx, pb.Operator_SnapshotRestore_FullMethodName, func(ctx context.Context, cc grpc.ClientConnInterface, opts ...grpc.CallOption) error {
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
			piece := &pb.SnapshotRestoreRequest{}
			if first {
				piece = proto.CloneOf(options)
			}
			piece.Data = buf[:n]
			if stream.Send(piece) != nil {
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
func (c *Client) transfer(ctx context.Context, method string, send try) error {
	if _, err := c.Cluster().Status(ctx, &pb.StatusRequest{}); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, transferLimit)
	defer cancel()
	var local *localError
	_, err := c.do(ctx, transferPlan(method),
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
