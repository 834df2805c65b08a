package rpc

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/admission"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
	"github.com/seatkeeper/seatkeeper/rpc/manage"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// BorrowRenewAfter sets when a client should renew a borrowed seat. The value 2 means after half of the borrow period.
// Renewing halfway through leaves the client the second half of the period to get back online.
const BorrowRenewAfter = 2

// jwksMaxAge is the Cache-Control value of the JWK set. After a key rotation, a cache may serve the old key set for at
// most this long.
const jwksMaxAge = "max-age=300"

// borrowingService implements the Borrowing service, which lends seats for offline use.
type borrowingService struct {
	pb.UnimplementedBorrowingServer
	s *Server
}

func (h *borrowingService) Borrow(ctx context.Context, r *pb.BorrowRequest) (*pb.BorrowResponse, error) {
	cmd, err := borrowOf(ctx, r)
	if err != nil {
		return nil, err
	}
	if err := h.ensureKey(ctx); err != nil {
		return nil, err
	}
	applied, err := h.s.replicate(ctx, cmd)
	if err != nil {
		return nil, h.mentionOwnSeat(ctx, r, cmd, err)
	}
	t, err := h.token(applied, r.GetProve())
	if err != nil {
		return nil, err
	}
	return &pb.BorrowResponse{Lease: t.lease, Token: t.text, Until: t.until, RenewAfterMs: t.renewAfter, Jwks: t.jwks, Proof: t.proof,
		RaftIndex: applied.Index, Term: applied.Term, Replayed: applied.Reply.Replayed}, nil
}

// mentionOwnSeat adds advice to the denial of a borrow request if a program of the same user and host holds a seat of
// the feature. That lease cannot be converted, because the request lacks the secret of its session.
func (h *borrowingService) mentionOwnSeat(ctx context.Context, req *pb.BorrowRequest, cmd lease.Borrow, err error) error {
	r, refused := errors.AsType[*lease.Refusal](err)
	p := cmd.Principal
	if !refused || r.Final || !slices.Contains(lacksFreeSeat, r.Reason) || p.User == "" || p.Host == "" {
		return err
	}
	// The search costs as much as a listing, so it is skipped if a listing would have to wait.
	pass := h.s.admission.NewPass(h.s.bucketFor(cmd.Tenant, auth.CallerOf(ctx)), wire.Reading, admission.ClientOf(req, p.IP))
	if !pass.TryEnter() {
		return err
	}
	defer pass.Leave()
	var own []lease.Lease
	h.s.cfg.Node.ReadStale(func(ld *lease.Ledger) {
		own, _ = ld.Leases(lease.Filter{Tenant: cmd.Tenant, Feature: cmd.Item.Feature, User: p.User, Host: p.Host, State: lease.Active}, 0, lease.MaxLeasesPerSession)
	})
	accept := cmd.Item.Accept
	inTheWay := func(l lease.Lease) bool {
		return l.Session != cmd.Session.ID && accept.Matches(l.Vendor, accept.Variant)
	}
	if !slices.ContainsFunc(own, inTheWay) {
		return err
	}
	advised := *r
	advised.Message = strings.TrimSuffix(r.Message, "; try again later") + "; your own program on this machine holds a seat: close it, borrow the seat, and then start the program again"
	return &advised
}

// lacksFreeSeat lists the denials that a check-in can resolve.
var lacksFreeSeat = []lease.Reason{lease.NoSeats, lease.MaxReached, lease.ReservedForOthers}

// borrowOf converts a request into a Borrow command.
func borrowOf(ctx context.Context, r *pb.BorrowRequest) (cmd lease.Borrow, err error) {
	if r.GetFeature() == "" {
		return cmd, apierror.Invalid("feature is missing")
	}
	count := r.GetCount()
	if count == 0 {
		count = 1 // proto3 cannot distinguish 0 from an unset field
	}
	if cmd.Item, err = decode.ItemOf(r.GetFeature(), r.GetVersion(), count, r.GetAccept()); err != nil {
		return cmd, err
	}
	if err = decode.CheckNames("user", r.GetUser(), "host", r.GetHost(), "display", r.GetDisplay(), "vendor_defined", r.GetVendorDefined(),
		"project", r.GetProject(), "instance_id", r.GetInstanceId()); err != nil {
		return cmd, err
	}
	cmd.Principal = lease.Principal{User: r.GetUser(), Host: r.GetHost(), IP: auth.CallerOf(ctx).IP, Display: r.GetDisplay(),
		VendorDefined: r.GetVendorDefined(), Project: r.GetProject()}
	cmd.UserVerified = auth.CallerOf(ctx).ProvesUser()
	cmd.InstanceID = r.GetInstanceId()
	if cmd.Tenant, err = decode.Tenant(r); err != nil {
		return cmd, err
	}
	if cmd.For, err = termOf(r.GetTermMs()); err != nil {
		return cmd, err
	}
	if r.GetSessionId() != "" {
		cmd.Session, err = decode.SessionRef(r.GetSessionId(), r.GetSessionSecret(), r.GetIncarnation(), r.GetSeq())
		return cmd, err
	}
	if r.GetSessionSecret() != "" || r.GetIncarnation() != 0 || r.GetSeq() != 0 {
		return cmd, apierror.Invalid("session_id is missing; it is required with session_secret, incarnation or seq")
	}
	id, secret := newSession() // the session is used only once, because later calls present the borrow token
	cmd.Session = lease.SessionRef{ID: id, Digest: decode.SecretDigest(secret)}
	cmd.Ephemeral = true
	return cmd, nil
}

// termOf converts the requested borrow period to a duration. Package lease enforces the limits on the borrow period.
func termOf(ms uint64) (time.Duration, error) {
	const most = 10 * 366 * 24 * time.Hour // longer than any license allows, and too short to overflow
	if ms == 0 {
		return 0, apierror.Invalid("term_ms is missing; set it to the borrow period in milliseconds")
	}
	return time.Duration(min(ms, uint64(most.Milliseconds()))) * time.Millisecond, nil
}

// issued holds a signed borrow token and the other fields of the borrow response.
type issued struct {
	lease      *pb.Lease
	text       string
	until      string
	renewAfter uint64
	jwks       string
	proof      *pb.Proof
}

// token signs a borrow token for the lease that was granted.
func (h *borrowingService) token(a cluster.Applied, prove bool) (issued, error) {
	if len(a.Reply.Leases) != 1 || a.Reply.Lent == nil {
		return issued{}, &lease.Refusal{
			Reason:  lease.Fenced,
			Message: "the lease that this request borrowed no longer exists; borrow again with a higher seq",
			Final:   true,
		}
	}
	l := a.Reply.Leases[0]
	lent := a.Reply.Lent
	var seed [32]byte
	var known bool
	st := h.s.cfg.Node.ReadStale(func(ld *lease.Ledger) { seed, known = ld.BorrowSeed(lent.Kid) })
	if !known { // the key was rotated after the command was applied
		return issued{}, &lease.Refusal{Reason: apierror.UnknownOutcome, Message: "the signing key was rotated during this request; retry with the same seq"}
	}
	c := offline.Claims{
		Issuer: offline.Issuer, Cluster: st.ClusterID, Tenant: l.Tenant, Vendor: lent.Vendor, Licence: lent.License,
		Feature: l.Feature, Version: l.Version, Count: l.Count, InstanceID: l.InstanceID,
		LeaseID: l.ID, FencingToken: l.Token,
		IssuedAt: lent.Issued.Time().Unix(), NotBefore: lent.Issued.Time().Unix(), Expires: l.Until.Time().Unix(),
	}
	if l.InstanceID == "" {
		c.User = l.ReportedUser()
		c.Host = l.Principal.Host
	}
	text, err := sign(&c, lent.Kid, seed)
	if err != nil {
		return issued{}, err
	}
	var asked *proof.Request
	if prove {
		asked = new(proof.ForToken(text))
	}
	set, err := json.Marshal(h.s.auth.BorrowKeys())
	return issued{lease: encode.Lease(l), text: text, until: encode.Date(l.Until), jwks: string(set), proof: h.s.prove(asked, a),
		renewAfter: uint64(max(0, l.Remaining/BorrowRenewAfter).Milliseconds())}, err
}

// sign returns the claims as a JWS in compact form.
func sign(c *offline.Claims, kid string, seed [32]byte) (string, error) {
	private := ed25519.NewKeyFromSeed(seed[:])
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: jose.JSONWebKey{Key: private, KeyID: kid}},
		(&jose.SignerOptions{}).WithType(offline.Type))
	if err != nil {
		return "", err
	}
	text, err := json.Marshal(c)
	if err != nil {
		return "", err
	}
	signed, err := signer.Sign(text)
	if err != nil {
		return "", err
	}
	return signed.CompactSerialize()
}

// verifyToken checks the signature of a borrow token and returns its claims. A valid signature authorizes the caller to
// renew or return the seat. Expiry is not checked here, because the replicated state decides whether the lease still
// exists.
func (h *borrowingService) verifyToken(ctx context.Context, token string) (c offline.Claims, err error) {
	if token == "" {
		return c, apierror.Invalid("token is missing")
	}
	c, err = offline.Read(token, h.s.auth.BorrowKeys())
	switch offline.CodeOf(err) {
	case "":
		if who := auth.CallerOf(ctx); who.Tenant() != "" && who.Tenant() != c.Tenant {
			return c, who.NotOwn("borrowed seat")
		}
		return c, err
	case offline.Malformed:
		return c, apierror.Invalid(err.Error())
	case offline.UnknownKey:
		if !h.s.cfg.Node.Leading() { // a follower may not have received the key yet
			_, err := h.s.cfg.Node.Read(ctx, func(*lease.Ledger) {})
			return c, err
		}
	}
	return c, &lease.Refusal{Reason: lease.Forbidden, Message: err.Error(), Final: true}
}

func (h *borrowingService) RenewBorrow(ctx context.Context, r *pb.RenewBorrowRequest) (*pb.RenewBorrowResponse, error) {
	c, err := h.verifyToken(ctx, r.GetToken())
	if err != nil {
		return nil, err
	}
	term := c.Term()
	if r.GetTermMs() != 0 {
		if term, err = termOf(r.GetTermMs()); err != nil {
			return nil, err
		}
	}
	applied, err := h.s.replicate(ctx, lease.RenewBorrow{Ref: c.Ref(), For: term})
	if err != nil {
		return nil, err
	}
	t, err := h.token(applied, r.GetProve())
	if err != nil {
		return nil, err
	}
	return &pb.RenewBorrowResponse{Lease: t.lease, Token: t.text, Until: t.until, RenewAfterMs: t.renewAfter, Jwks: t.jwks, Proof: t.proof,
		RaftIndex: applied.Index, Term: applied.Term}, nil
}

func (h *borrowingService) ReturnBorrow(ctx context.Context, r *pb.ReturnBorrowRequest) (*pb.ReturnBorrowResponse, error) {
	c, err := h.verifyToken(ctx, r.GetToken())
	if err != nil {
		return nil, err
	}
	if auth.CallerOf(ctx).Owner != "" { // a signature outlives its seat, and must not let a removed user fill the log
		var found []lease.Lease
		if _, err := h.s.cfg.Node.Read(ctx, func(ld *lease.Ledger) { found, _ = ld.Leases(lease.Filter{ID: c.LeaseID}, 0, 1) }); err != nil {
			return nil, err
		}
		if len(found) == 0 {
			return nil, &lease.Refusal{Reason: lease.Fenced, Message: "the seat is no longer borrowed; nothing was changed", Final: true}
		}
	}
	applied, err := h.s.replicate(ctx, lease.ReturnEarly{Ref: c.Ref()})
	if err != nil {
		return nil, err
	}
	return &pb.ReturnBorrowResponse{Released: encode.Released(nil, applied.Reply.Released)[0], RaftIndex: applied.Index, Term: applied.Term}, nil
}

func (h *borrowingService) RevokeBorrow(ctx context.Context, r *pb.RevokeBorrowRequest) (*pb.RevokeBorrowResponse, error) {
	tenant, err := decode.Tenant(r)
	if err != nil {
		return nil, err
	}
	if (r.GetLeaseId() == 0) == (r.GetHandle() == 0) {
		return nil, apierror.Invalid("set exactly one of lease_id and handle")
	}
	id := lease.ID(r.GetLeaseId())
	// Resolve the handle to a lease ID first. Lease IDs are never reused, but a handle could belong to another lease by
	// the time the command is applied.
	if id == 0 {
		var found []lease.Lease
		var waits error
		_, err := h.s.cfg.Node.Read(ctx, func(ld *lease.Ledger) {
			found, _ = ld.Leases(lease.Filter{Tenant: tenant, Handle: lease.Handle(r.GetHandle())}, 0, 1)
			waits = manage.RejectQueueHandles(ld, tenant, lease.Handle(r.GetHandle()))
		})
		if err = cmp.Or(err, waits); err != nil {
			return nil, err
		}
		if len(found) == 0 {
			return nil, apierror.Invalid("no lease has this handle")
		}
		id = found[0].ID
	}
	applied, err := h.s.replicate(ctx, lease.RevokeBorrow{Tenant: tenant, ID: id, AtOnce: r.GetNow(), By: auth.CallerOf(ctx).Name})
	if err != nil {
		return nil, err
	}
	answer := &pb.RevokeBorrowResponse{RaftIndex: applied.Index, Term: applied.Term}
	released := applied.Reply.Released
	for _, l := range applied.Reply.Leases {
		if l.State != lease.Lingering {
			answer.Quarantined = encode.LeaseEntry(l)
			continue
		}
		// The lease has ended, but its seats stay in use for the linger time, as they do after a check-in.
		released = []lease.Released{{Ref: l.Ref, Feature: l.Feature, Count: l.Count, Reason: lease.ReleasedByAdmin}}
		answer.Lingering = encode.StillInUse(l)
	}
	if len(released) > 0 {
		answer.Released = encode.Released(nil, released)[0]
	}
	return answer, nil
}

// BorrowKeys lists the public keys that verify borrow tokens. BorrowKeys reads from the leader, so it shows a key
// rotation immediately. The JWK set that a follower serves may be out of date.
func (h *borrowingService) BorrowKeys(ctx context.Context, _ *pb.BorrowKeysRequest) (*pb.BorrowKeysResponse, error) {
	var keys []lease.BorrowKey
	if _, err := h.s.cfg.Node.Read(ctx, func(ld *lease.Ledger) { keys = ld.BorrowKeys() }); err != nil {
		return nil, err
	}
	answer := &pb.BorrowKeysResponse{}
	for i, k := range keys {
		answer.Keys = append(answer.Keys, &pb.BorrowKey{Kid: k.Kid, X: offline.NewKey(k.Kid, k.Public).X, Signs: i == len(keys)-1,
			Created: encode.Date(k.Created), ValidUntil: encode.Date(k.Last)})
	}
	return answer, nil
}

func (h *borrowingService) RotateBorrowKey(ctx context.Context, _ *pb.RotateBorrowKeyRequest) (*pb.RotateBorrowKeyResponse, error) {
	cmd, err := newBorrowKey()
	if err != nil {
		return nil, err
	}
	cmd.By = auth.CallerOf(ctx).Name
	applied, err := h.s.replicate(ctx, cmd)
	if err != nil {
		return nil, err
	}
	return &pb.RotateBorrowKeyResponse{Kid: cmd.Kid, RaftIndex: applied.Index, Term: applied.Term}, nil
}

// ensureKey creates the first signing key when the first seat is borrowed.
func (h *borrowingService) ensureKey(ctx context.Context) error {
	var have bool
	h.s.cfg.Node.ReadStale(func(ld *lease.Ledger) { have = ld.CanSign() })
	if have {
		return nil
	}
	cmd, err := newBorrowKey()
	if err != nil {
		return err
	}
	cmd.IfNone = true
	cmd.By = auth.CallerOf(ctx).Name
	_, err = h.s.replicate(ctx, cmd)
	return err
}

// newBorrowKey generates a random signing key. The state machine cannot generate the key, because the state machine
// must be deterministic. The key is stored only in the Raft log and in snapshots.
func newBorrowKey() (lease.RotateBorrowKey, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return lease.RotateBorrowKey{}, err
	}
	sum := sha256.Sum256(public)
	cmd := lease.RotateBorrowKey{Kid: base64.RawURLEncoding.EncodeToString(sum[:9])}
	copy(cmd.Public[:], public)
	copy(cmd.Seed[:], private.Seed())
	return cmd, nil
}

// serveJWKS serves the public keys for borrow tokens from this node's local state.
func (s *Server) serveJWKS(w http.ResponseWriter, _ *http.Request) {
	text, err := json.Marshal(s.auth.BorrowKeys())
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError) // cannot happen: the keys consist of plain strings
		return
	}
	w.Header().Set("Content-Type", "application/jwk-set+json")
	w.Header().Set("Cache-Control", jwksMaxAge)
	_, _ = w.Write(append(text, '\n'))
}
