package clienttest

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/base64"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	clusterID = "clienttest"
	borrowKid = "clienttest"
	// dueAtOnce is how many expired leases the mock node fetches at a time.
	dueAtOnce = 256
)

// node is a mock server that handles the SDK's requests with the real lease state machine. The mock supports neither
// streams nor long polling, so the SDK falls back to unary calls and repeated requests.
type node struct {
	pb.UnimplementedSeatsServer
	pb.UnimplementedQueueServer
	pb.UnimplementedBorrowingServer
	started   time.Time
	key       string
	signer    *proof.Signer
	borrowKey ed25519.PrivateKey

	mu               sync.Mutex
	ledger           *lease.Ledger
	index            uint64
	refusal          lease.Reason
	longestHeartbeat time.Duration
}

func newNode() *node {
	var seed [32]byte
	_, _ = rand.Read(seed[:]) // crypto/rand does not fail
	n := &node{started: time.Now(), signer: proof.NewSigner(), ledger: lease.NewLedger(), borrowKey: ed25519.NewKeyFromSeed(seed[:])}
	defer n.lock()()
	// These commands cannot fail, because the state is still empty.
	_, _ = n.apply(lease.SetClusterKey{Seed: seed})
	_, _ = n.apply(lease.RotateBorrowKey{Kid: borrowKid, Seed: seed, Public: n.publicBorrowKey()})
	n.key = proof.KeyOf(n.ledger)
	return n
}

func (n *node) publicBorrowKey() [32]byte { return [32]byte(n.borrowKey.Public().(ed25519.PublicKey)) }

// lock locks the node, advances its state to the simulated time and expires the leases that are due.
func (n *node) lock() (unlock func()) {
	n.mu.Lock()
	n.ledger.Advance(lease.Time(time.Since(n.started)), lease.DateOf(time.Now()))
	_, _ = n.apply(lease.Tick{})
	for due := n.ledger.Due(dueAtOnce); len(due) > 0; due = n.ledger.Due(dueAtOnce) {
		for _, cmd := range due {
			_, _ = n.apply(cmd)
		}
	}
	return n.mu.Unlock
}

// apply runs a command on the state machine. If the command is denied, apply returns the gRPC error that a real node
// would send. The caller must hold mu.
func (n *node) apply(cmd lease.Command) (lease.Reply, error) {
	n.index++
	reply := n.ledger.Apply(n.index, cmd)
	n.ledger.TakeEvents()
	n.longestHeartbeat = max(n.longestHeartbeat, reply.Session.Heartbeat)
	if reply.Refusal == nil {
		return reply, nil
	}
	p := &pb.Problem{Reason: string(reply.Refusal.Reason), Message: reply.Refusal.Message, Final: reply.Refusal.Final}
	if reply.Place != nil {
		p.Position = uint32(reply.Place.Position)
		p.Ticket = reply.Place.Ticket
	}
	return reply, refusal(p)
}

func (n *node) prove(r proof.Request, leases []lease.Lease) *pb.Proof {
	if r.Nonce == "" {
		return nil
	}
	p := n.signer.Sign(r, proof.Gather(n.ledger, leases), clusterID, proof.Position{Epoch: 1, Index: n.index})
	return &pb.Proof{Statement: p.Statement, Licenses: p.Licences}
}

func (n *node) Checkout(_ context.Context, r *pb.CheckoutRequest) (*pb.CheckoutResponse, error) {
	defer n.lock()()
	if n.refusal != "" {
		return nil, refusal(&pb.Problem{Reason: string(n.refusal), Message: "the checkout was denied by clienttest.Cluster.Refuse"})
	}
	cmd := lease.Checkout{Tenant: lease.DefaultTenant, Session: sessionOf(r, r.Seq), Principal: principalOf(r), InstanceID: r.InstanceId,
		Wait: time.Duration(r.QueueMs) * time.Millisecond, Booking: r.Booking, Partial: r.Partial}
	for _, it := range r.Items {
		cmd.Items = append(cmd.Items, itemOf(it))
	}
	for _, crashed := range r.Replaces {
		cmd.Replaces = append(cmd.Replaces, sessionOf(crashed, 0))
	}
	reply, err := n.apply(cmd)
	if err != nil {
		return nil, err
	}
	answer := &pb.CheckoutResponse{Session: sessionPB(reply.Session), Leases: leasesPB(reply.Leases), Replaced: &reply.Replaced,
		Proof: n.prove(proof.Request{Nonce: r.Nonce, Known: r.KnownLicenses}, reply.Leases)}
	for _, x := range reply.Refused {
		answer.Refused = append(answer.Refused, &pb.RefusedItem{Feature: x.Item.Feature, Version: x.Item.Version, Count: int32(x.Item.Count),
			Reason: string(x.Refusal.Reason), Message: x.Refusal.Message, Final: x.Refusal.Final})
	}
	return answer, nil
}

func (n *node) Renew(_ context.Context, r *pb.RenewRequest) (*pb.RenewResponse, error) {
	defer n.lock()()
	reply, err := n.apply(lease.Renew{Session: sessionOf(r, 0), Held: refsOf(r.Held)})
	if err != nil {
		return nil, err
	}
	answer := &pb.RenewResponse{Session: sessionPB(reply.Session), Leases: leasesPB(reply.Leases),
		Proof: n.prove(proof.Request{Nonce: r.Nonce, Known: r.KnownLicenses}, reply.Leases)}
	for _, l := range reply.Lost {
		answer.Lost = append(answer.Lost, &pb.LostLease{Id: uint64(l.ID), FencingToken: uint64(l.Token), Reason: l.Reason.String()})
	}
	return answer, nil
}

func (n *node) Checkin(_ context.Context, r *pb.CheckinRequest) (*pb.CheckinResponse, error) {
	defer n.lock()()
	_, err := n.apply(lease.CheckIn{Session: sessionOf(r, r.Seq), Refs: refsOf(r.Refs), Close: r.Close})
	return &pb.CheckinResponse{}, err
}

func (n *node) QueueLeave(_ context.Context, r *pb.QueueLeaveRequest) (*pb.QueueLeaveResponse, error) {
	defer n.lock()()
	_, err := n.apply(lease.Leave{Session: sessionOf(r, 0), Ticket: r.Ticket})
	return &pb.QueueLeaveResponse{}, err
}

func (n *node) Verify(_ context.Context, r *pb.VerifyRequest) (*pb.VerifyResponse, error) {
	defer n.lock()()
	_, valid := n.ledger.Verify(lease.Ref{ID: lease.ID(r.LeaseId), Token: lease.Token(r.FencingToken)})
	return &pb.VerifyResponse{Valid: valid}, nil
}

func (n *node) Borrow(_ context.Context, r *pb.BorrowRequest) (*pb.BorrowResponse, error) {
	return n.lend(lease.Borrow{Tenant: lease.DefaultTenant, Session: sessionOf(r, r.Seq), Principal: principalOf(r), InstanceID: r.InstanceId,
		Item: itemOf(r), For: time.Duration(r.TermMs) * time.Millisecond})
}

func (n *node) RenewBorrow(_ context.Context, r *pb.RenewBorrowRequest) (*pb.RenewBorrowResponse, error) {
	c, _ := offline.Peek(r.Token)
	a, err := n.lend(lease.RenewBorrow{Ref: c.Ref(), For: cmp.Or(time.Duration(r.TermMs)*time.Millisecond, c.Term())})
	return &pb.RenewBorrowResponse{Lease: a.GetLease(), Token: a.GetToken(), Jwks: a.GetJwks(), Proof: a.GetProof()}, err
}

func (n *node) ReturnBorrow(_ context.Context, r *pb.ReturnBorrowRequest) (*pb.ReturnBorrowResponse, error) {
	defer n.lock()()
	c, _ := offline.Peek(r.Token)
	_, err := n.apply(lease.ReturnEarly{Ref: c.Ref()})
	return &pb.ReturnBorrowResponse{}, err
}

// lend applies a borrow command or its renewal, and signs the borrow token.
func (n *node) lend(cmd lease.Command) (*pb.BorrowResponse, error) {
	defer n.lock()()
	reply, err := n.apply(cmd)
	if err != nil {
		return nil, err
	}
	if len(reply.Leases) != 1 || reply.Lent == nil {
		return nil, refusal(&pb.Problem{Reason: string(lease.Fenced), Message: "the borrowed seat has expired or was returned", Final: true})
	}
	l := reply.Leases[0]
	issued := reply.Lent.Issued.Time().Unix()
	encode := base64.RawURLEncoding.EncodeToString
	token := encode(jsonOf(map[string]string{"alg": offline.Algorithm, "typ": offline.Type, "kid": borrowKid})) + "." +
		encode(jsonOf(offline.Claims{Issuer: offline.Issuer, Cluster: clusterID, Tenant: l.Tenant, Vendor: l.Vendor, Licence: reply.Lent.License,
			Feature: l.Feature, Version: l.Version, Count: l.Count, InstanceID: l.InstanceID, User: l.ReportedUser(), Host: l.Principal.Host,
			LeaseID: l.ID, FencingToken: l.Token, IssuedAt: issued, NotBefore: issued, Expires: l.Until.Time().Unix()}))
	token += "." + encode(ed25519.Sign(n.borrowKey, []byte(token)))
	keys := offline.Keys{Keys: []offline.Key{offline.NewKey(borrowKid, n.publicBorrowKey())}}
	return &pb.BorrowResponse{Lease: leasesPB(reply.Leases)[0], Token: token, Jwks: string(jsonOf(keys)),
		Proof: n.prove(proof.ForToken(token), reply.Leases)}, nil
}
