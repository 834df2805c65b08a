package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
)

// A recovery permanently shuts down the old cluster, so it is allowed only if the old cluster has lost its quorum. The
// recover command checks that the quorum is lost. The recovered node checks the quorum again at its first start,
// because the other nodes may have come back since the recovery.

// presence describes what was found at a server's Raft address.
type presence struct {
	transport.Answer // empty if there was no response
	connects         bool
}

// isOf reports whether the responder is the server with the given ID, or another server of the same
// cluster.
func (p presence) isOf(id, clusterID string) bool {
	return p.ID != "" && (p.ID == id || p.ClusterID == clusterID)
}

// identifyAll finds out which servers are at the given Raft addresses. The queries do not mention the recovery, because
// an old member exits when it learns of a recovery.
func identifyAll(servers []raft.Server, asking string, settings func() (dial, accept *tls.Config)) []presence {
	ctx, cancel := context.WithTimeout(context.Background(), searchTimeout)
	defer cancel()
	found := make([]presence, len(servers))
	var wg sync.WaitGroup
	for i, s := range servers {
		wg.Go(func() { found[i].Answer, found[i].connects = transport.Dialer{TLS: settings}.Identify(ctx, s, asking) })
	}
	wg.Wait()
	return found
}

// recoveredSince checks whether another node has already recovered the cluster. The before argument describes this node
// as it was before its recovery.
func recoveredSince(before Member, found []presence) string {
	var answers []transport.Answer
	for _, p := range found {
		answers = append(answers, p.Answer)
	}
	return outdated(before, answers...)
}

// checkFirstStart checks a recovered node that has never served. The check invalidates the data directory if the old
// cluster has regained its quorum, or if another node has also recovered the old cluster. Invalidating is safe because
// this node has not granted any seats. Keeping the data directory valid would be unsafe, because this node would take
// over the next time the other nodes are down.
func checkFirstStart(cfg Config, id string, found storage.Origin) error {
	voters, err := storage.LostVoters(cfg.DataDir)
	if err != nil || len(voters) == 0 {
		return err
	}
	before := Member{ID: id, ClusterID: found.ClusterID, Recoveries: found.Recoveries - 1}
	there := identifyAll(voters, id, cfg.RaftTLS)
	alive := 0
	for i, p := range there {
		if p.isOf(string(voters[i].ID), before.ClusterID) {
			alive++
		}
	}
	why := recoveredSince(before, there)
	if why == "" && alive >= majority(len(voters)) {
		why = fmt.Sprintf("the recovery was abandoned because the original cluster has a quorum again (%d of %d voters are reachable); this node has granted no seats since the recovery",
			alive, len(voters))
	}
	if why == "" {
		return nil
	}
	return errors.Join(&storage.SpentError{Dir: cfg.DataDir, Why: why}, storage.MarkSpent(cfg.DataDir, why))
}

// checkMajorityLost verifies that quorum is really lost and that no other node has already recovered the cluster.
func (r *Recovery) checkMajorityLost() error {
	lost, err := storage.LostVoters(r.opts.DataDir)
	if err != nil {
		return err
	}
	if len(lost) > 0 { // an earlier recovery was never started, so check the original members
		r.self.Recoveries--
		r.next.Former = lost
	}
	there := identifyAll(r.next.Former, r.self.ID, r.opts.RaftTLS)
	if why := recoveredSince(r.self, there); why != "" {
		return &storage.SpentError{Dir: r.opts.DataDir, Why: why}
	}
	voters, alive := 0, 0
	for i, p := range there {
		s := r.next.Former[i]
		m := RecoveredMember{ID: string(s.ID), Address: string(s.Address), Voter: s.Suffrage == raft.Voter, Answers: p.connects}
		r.Plan.Members = append(r.Plan.Members, m)
		if p.ID == r.Plan.OldID {
			return fmt.Errorf("cannot recover from a copy of a running node's data: %s is running at %s and would be shut down permanently; "+
				"if its cluster has lost quorum, stop that node and recover it there; to test a recovery on a copy, add --rehearsal", p.ID, m.Address)
		}
		if !m.Voter {
			continue
		}
		voters++
		// Count a server that accepts connections but does not respond as alive. The server may be hung, or may be
		// rejecting this node's certificate.
		silent := p.connects && p.ID == "" && m.ID != r.Plan.OldID
		if silent || p.isOf(m.ID, r.self.ClusterID) {
			alive++
		}
	}
	if alive >= majority(voters) {
		return fmt.Errorf("cannot recover: the cluster still has a quorum (%d of %d voters are reachable), and a recovery would shut it down permanently; no data is lost, so start this node normally; "+
			"if the voters cannot elect a leader, stop them before you recover; to test a recovery on a copy, add --rehearsal", alive, voters)
	}
	return nil
}
