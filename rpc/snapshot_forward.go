package rpc

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strings"

	"google.golang.org/grpc"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// forwardSave copies a backup from the leader to w. Before the first chunk is written, the callback receives the
// backup's Raft index.
func forwardSave(ctx context.Context, leader *grpc.ClientConn, r *pb.SnapshotSaveRequest, begin func(index string), w io.Writer) error {
	from, err := pb.NewOperatorClient(leader).SnapshotSave(ctx, r)
	if err != nil {
		return err
	}
	for first := true; ; first = false {
		chunk, err := from.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if first {
			header, _ := from.Header()
			begin(cmp.Or(strings.Join(header.Get(backupIndexKey), ""), "latest")) // older leaders do not send the index
		}
		if _, err := w.Write(chunk.GetData()); err != nil {
			return err
		}
	}
}

// forwardRestore copies an uploaded backup to the leader, and sends the leader's response to the client. If the upload
// fails, the stream to the leader is canceled instead of closed, so the leader restores nothing.
func forwardRestore(ctx context.Context, leader *grpc.ClientConn, in *receiver) error {
	to, err := pb.NewOperatorClient(leader).SnapshotRestore(ctx)
	if err != nil {
		return errLeaderUnreachable
	}
	for {
		chunk, err := in.next()
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if err != nil || to.Send(chunk) != nil { // if Send fails, CloseAndRecv returns the cause
			break
		}
	}
	restored, err := to.CloseAndRecv()
	if err != nil {
		return err
	}
	return in.stream.SendAndClose(restored)
}
