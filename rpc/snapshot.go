package rpc

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/backupfile"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/changes"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	"github.com/seatkeeper/seatkeeper/rpc/gateway"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// maxSaves limits concurrent backup downloads. Each download keeps a point-in-time copy of the replicated state in
	// memory.
	maxSaves = 2
	// snapshotChunk is the size of one message. The size is large enough to keep a link busy, but small compared with a
	// connection's buffers.
	snapshotChunk = 64 << 10
	// backupIndexKey is the response header that carries the Raft index of a backup. A follower reads the header when
	// it forwards a download.
	backupIndexKey = "x-seatkeeper-backup-index"
)

// backups is the part of the node that creates and restores backups.
type backups interface {
	// Backup takes a point-in-time copy of the replicated state, which the caller can then write out. The backup
	// includes every write acknowledged before the call. On a follower, Backup returns *cluster.NotLeaderError.
	Backup(ctx context.Context) (*fsm.Backup, error)
	// Restore replaces the cluster's state with a backup. Restore can return the same errors as Propose, and also
	// cluster.ErrBadBackup and cluster.ErrRestoring. After any error except cluster.ErrUnknown, nothing has changed.
	Restore(ctx context.Context, backup io.Reader, o cluster.RestoreOptions) (cluster.Restored, error)
}

// operatorService implements the Operator service.
type operatorService struct {
	pb.UnimplementedOperatorServer
	s *Server
	// Copies of the history have their own limit, so that they cannot block a backup.
	saves, copies chan struct{}
}

func newOperatorService(s *Server) *operatorService {
	return &operatorService{s: s, saves: make(chan struct{}, maxSaves), copies: make(chan struct{}, maxSaves)}
}

// answer authenticates the caller, runs the operation, updates the metrics and converts any error to a gRPC status. If
// this node is not the leader and the caller asked for forwarding, the operation is forwarded to the leader instead.
func (o *operatorService) answer(ctx context.Context, method string, work func(ctx context.Context) error,
	forward func(context.Context, *grpc.ClientConn) error) error {
	start := time.Now()
	who, err := o.s.auth.Authenticate(ctx, method, nil)
	if err == nil {
		err = work(context.WithValue(ctx, auth.CallerKey{}, who))
	}
	if isNotLeader(err) && auth.AsksForward(ctx) && forward != nil {
		err = o.s.withLeader(ctx, handoverGrace, forward)
	}
	switch {
	case errors.Is(err, history.ErrUnavailable):
		err = apierror.Overloaded(history.ErrUnavailable.Error() + "; run seatkeeper doctor")
	case errors.Is(err, cluster.ErrBadBackup), errors.Is(err, history.ErrBadChunk):
		err = apierror.Invalid(err.Error())
	case errors.Is(err, cluster.ErrRestoring):
		err = apierror.Overloaded("not restored: " + err.Error())
	}
	if err == nil {
		o.s.metrics.Answered(method, nil, time.Since(start))
		return nil
	}
	st := o.s.errorStatus(err)
	o.s.metrics.Answered(method, st, time.Since(start))
	return st.Err()
}

// save writes a backup to w in chunks. Before the first chunk is written, the callback receives the backup's Raft
// index.
func (o *operatorService) save(ctx context.Context, r *pb.SnapshotSaveRequest, begin func(index string), w io.Writer) error {
	select {
	case o.saves <- struct{}{}:
		defer func() { <-o.saves }()
	default:
		return apierror.Overloaded(fmt.Sprintf("%d backups are already being downloaded; try again later", maxSaves))
	}
	b, err := o.s.cfg.Node.Backup(ctx)
	if err != nil {
		return err
	}
	who := auth.CallerOf(ctx)
	o.s.cfg.Logger.Info("sending a backup", "by", who.Name, "from", who.IP, "with_history", !r.GetWithoutHistory())
	o.s.changes.Note(ctx, changes.Of("backup", "downloaded", "", ""))
	begin(strconv.FormatUint(b.Header.Index, 10))
	var store *history.Store
	if !r.GetWithoutHistory() {
		store = o.s.cfg.Node.History()
	}
	return backupfile.New(ctx, b, store).Write(ctx, chunked{w})
}

// chunked is a writer that splits its input into writes of at most snapshotChunk bytes.
type chunked struct{ w io.Writer }

func (c chunked) Write(p []byte) (n int, err error) {
	for len(p) > 0 && err == nil {
		var k int
		k, err = c.w.Write(p[:min(len(p), snapshotChunk)])
		n += k
		p = p[k:]
	}
	return n, err
}

// SnapshotSave implements pb.OperatorServer.
func (o *operatorService) SnapshotSave(r *pb.SnapshotSaveRequest, stream grpc.ServerStreamingServer[pb.SnapshotSaveResponse]) error {
	begin := func(index string) { _ = stream.SetHeader(metadata.Pairs(backupIndexKey, index)) }
	return o.download(stream.Context(), r, begin, o.sender(func(data []byte) error { return stream.Send(&pb.SnapshotSaveResponse{Data: data}) }))
}

// download writes a backup, which it either creates on this node or fetches from the leader.
func (o *operatorService) download(ctx context.Context, r *pb.SnapshotSaveRequest, begin func(index string), w io.Writer) error {
	return o.answer(ctx, pb.Operator_SnapshotSave_FullMethodName,
		func(ctx context.Context) error { return o.save(ctx, r, begin, w) },
		func(ctx context.Context, leader *grpc.ClientConn) error { return forwardSave(ctx, leader, r, begin, w) })
}

// sender returns a writer that sends each write as one message. A write fails if the client stops reading.
func (o *operatorService) sender(send func(data []byte) error) io.Writer {
	return writerFunc(func(p []byte) (int, error) {
		data := bytes.Clone(p) // send may still use the data after a timeout
		if err := o.within(gateway.WriteTimeout, func() error { return send(data) }); err != nil {
			return 0, err
		}
		return len(p), nil
	})
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// errSlow means that the client stalled a transfer, so the operation was not applied.
var errSlow = fmt.Errorf("%w: the transfer stalled for too long", cluster.ErrNotApplied)

// within runs one send or receive on a stream with a timeout. After a timeout, the send or receive keeps running in the
// background until the handler returns and the stream closes.
func (o *operatorService) within(limit time.Duration, step func() error) error {
	done := make(chan error, 1)
	go func() { done <- step() }()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case err := <-done:
		return err
	case <-timer.C:
		return errSlow
	case <-o.s.stopping:
		return cluster.ErrStopped
	}
}

// HistorySave implements pb.OperatorServer.
func (o *operatorService) HistorySave(r *pb.HistorySaveRequest, stream grpc.ServerStreamingServer[pb.HistorySaveResponse]) error {
	return o.answer(stream.Context(), pb.Operator_HistorySave_FullMethodName, func(ctx context.Context) error {
		from, err := decode.Date("from", r.GetFrom())
		if err != nil {
			return err
		}
		select {
		case o.copies <- struct{}{}:
			defer func() { <-o.copies }()
		default:
			return apierror.Overloaded(fmt.Sprintf("%d copies of the usage history are already being downloaded; try again later", maxSaves))
		}
		store := o.s.cfg.Node.History()
		if store == nil {
			return history.ErrUnavailable
		}
		source, err := backupfile.OfHistory(ctx, store, max(from, 0))
		if err != nil {
			return err
		}
		who := auth.CallerOf(ctx)
		o.s.cfg.Logger.Info("sending the usage history", "by", who.Name, "from", who.IP)
		return source.Write(ctx, chunked{o.sender(func(data []byte) error { return stream.Send(&pb.HistorySaveResponse{Data: data}) })})
	}, nil)
}

// serveHTTP serves GET /v1/snapshot. A truncated download cannot be mistaken for a backup, because a backup ends with
// its checksum.
func (o *operatorService) serveHTTP(w http.ResponseWriter, r *http.Request) {
	began := false
	err := o.download(r.Context(), &pb.SnapshotSaveRequest{}, func(index string) {
		began = true
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Content-Disposition", fmt.Sprintf(`attachment; filename="seatkeeper-%s.backup"`, index))
		w.Header().Set("Cache-Control", "no-store")
	}, writerFunc(func(p []byte) (int, error) {
		n, err := w.Write(p)
		if err != nil {
			return n, fmt.Errorf("%w: %w", cluster.ErrNotApplied, err)
		}
		return n, nil
	}))
	switch {
	case err == nil:
	case began:
		panic(http.ErrAbortHandler) // the only way to signal a truncated response
	default:
		gateway.WriteError(w, r, err)
	}
}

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
		err := o.importHistory(ctx, file)
		if file.History != nil { // a file can fail after some of its records were imported
			o.s.changes.Note(ctx, changes.Of("backup", "history restored", "", file.Header.ClusterID))
		}
		if err != nil {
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
	before := o.s.cfg.Node.ReadStale(func(ld *lease.Ledger) { trusted = ld.TrustedKeys() })
	how := cluster.RestoreOptions{TakeClusterID: options.GetForceClusterId(), Rehearsal: options.GetRehearsal(), By: auth.CallerOf(ctx).Name}
	var uncount func()
	how.Change, uncount = o.s.changes.Encode(ctx, changes.Of("backup", "restored", "", file.Header.ClusterID,
		"made at "+file.Header.MadeAt.UTC().Format(time.RFC3339), "replaced the state of cluster "+before.ClusterID))
	r, err := o.s.cfg.Node.Restore(ctx, file.State(), how)
	if err != nil {
		uncount()
		return nil, badIfDamaged(err)
	}
	response := &pb.SnapshotRestoreResponse{RaftIndex: r.Index, BackupRaftIndex: r.Backup.Index, ClusterId: r.Backup.ClusterID,
		Sessions: uint32(r.Backup.Sessions), Leases: uint32(r.Backup.Leases), CheckoutsWaitMs: apierror.MillisUp(r.Fence),
		TrustedKeysAdded: o.s.keysTrustedSince(trusted), CaDiffers: r.CADiffers, MissingSettings: r.MissingSettings}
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
	s.cfg.Node.ReadStale(func(ld *lease.Ledger) { stored = ld.TrustedKeys() })
	for _, key := range stored {
		if id, err := license.KeyID(key); err == nil && !slices.Contains(earlier, key) {
			ids = append(ids, id)
		}
	}
	return ids
}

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
			begin(strings.Join(header.Get(backupIndexKey), ""))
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
