package rpc

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// proofRequestOf validates a request for a license proof. It returns nil if no proof is requested.
func proofRequestOf(nonce string, known []string) (*proof.Request, error) {
	switch {
	case nonce == "" && len(known) == 0:
		return nil, nil
	case len(nonce) < proof.MinNonce || len(nonce) > proof.MaxNonce:
		return nil, apierror.Invalid(fmt.Sprintf("nonce has %d bytes: send %d to %d random characters", len(nonce), proof.MinNonce, proof.MaxNonce))
	case len(known) > proof.MaxKnown:
		return nil, apierror.Invalid(fmt.Sprintf("known_licenses has %d hashes: send at most %d", len(known), proof.MaxKnown))
	case slices.ContainsFunc(known, func(hash string) bool { return len(hash) != proof.HashLen }):
		return nil, apierror.Invalid("known_licenses contains an invalid hash; copy the hashes from the statement of an earlier proof")
	}
	return &proof.Request{Nonce: nonce, Known: slices.Clone(known)}, decode.CheckName("nonce", nonce)
}

// prove signs a license proof for the leases in a response, if the client asked for one. The proof is built from local
// state, because this node has already applied the log entry that granted or renewed the leases.
func (s *Server) prove(r *proof.Request, a cluster.Applied) *pb.Proof {
	if r == nil {
		return nil
	}
	var evidence proof.Evidence
	var generation uint64
	leases := a.Reply.Leases
	st := s.cfg.Node.ReadStale(func(ld *lease.Ledger) {
		evidence = proof.Gather(ld, leases)
		generation = ld.Generation()
	})
	var at proof.Position
	if st.Epoch.Index <= a.Index { // otherwise leadership has changed since the command was applied
		at = proof.Position{History: strconv.FormatUint(generation, 10) + "-" + st.Lineage, Epoch: st.Epoch.Index, Index: a.Index}
	}
	p := s.signer.Sign(*r, evidence, st.ClusterID, at)
	return &pb.Proof{Statement: p.Statement, Licenses: p.Licences}
}

// proofWeight converts the size of a proof to an equivalent number of leases, at 100 bytes per lease. The result counts
// toward the size limit of a response message.
func proofWeight(p *pb.Proof) int {
	size := len(p.GetStatement())
	for _, file := range p.GetLicenses() {
		size += len(file)
	}
	return size / 100
}
