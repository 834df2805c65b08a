package transport

import (
	"context"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// Only a leader can change an address in the Raft configuration, but no leader can be elected if most nodes have
// changed their addresses. Each node therefore dials the others at the addresses that they publish through gossip.
// Gossip can be wrong, so a new address is verified first. The server must respond with its ID at the new address, and
// must no longer respond at the old one.

// move records that a server responds at an address other than its configured one.
type move struct {
	from, to raft.ServerAddress
	vacated  bool // the server no longer responds at from
}

// moves holds the confirmed address changes by server ID.
type moves struct {
	mu   sync.Mutex
	byID map[raft.ServerID]move
}

// The method named of returns a server's new address if the Raft configuration still has the old one. If there is no
// pending change, the result is the zero value.
func (m *moves) of(s raft.Server) move {
	m.mu.Lock()
	defer m.mu.Unlock()
	if known := m.byID[s.ID]; known.from == s.Address {
		return known
	}
	return move{}
}

// FollowMoves looks for servers that advertise a different address in gossip than they have in the Raft configuration.
// It verifies each new address and records the confirmed changes. The deadline of ctx limits how long the verification
// takes.
func (r *Raft) FollowMoves(ctx context.Context, servers []raft.Server, members []Member) {
	found := make([]move, len(servers))
	var wg sync.WaitGroup
	for i, s := range servers {
		found[i] = r.moves.of(s) // keep a known move while gossip cannot see the server
		switch at := slices.IndexFunc(members, func(m Member) bool { return m.ID == string(s.ID) }); {
		case string(s.ID) == r.stream.id:
			found[i] = move{from: s.Address, to: r.LocalAddr(), vacated: true}
		case at < 0:
		case members[at].RaftAddress == string(s.Address):
			found[i] = move{}
		default:
			wg.Go(func() {
				if to := raft.ServerAddress(members[at].RaftAddress); r.answers(ctx, s.ID, to) {
					found[i] = move{from: s.Address, to: to, vacated: !r.answers(ctx, s.ID, s.Address)}
				}
			})
		}
	}
	wg.Wait()
	byID := map[raft.ServerID]move{}
	for i, m := range found {
		if m.to != m.from {
			byID[servers[i].ID] = m
		}
	}
	r.moves.mu.Lock()
	defer r.moves.mu.Unlock()
	r.moves.byID = byID
}

func (r *Raft) answers(ctx context.Context, id raft.ServerID, at raft.ServerAddress) bool {
	a, err := r.Dialer.Ask(ctx, raft.Server{ID: id, Address: at}, Question{From: r.stream.id})
	return err == nil && a.ID == string(id)
}

// MovedTo returns the confirmed new address of a server, or "".
func (r *Raft) MovedTo(s raft.Server) raft.ServerAddress { return r.moves.of(s).to }

// Locate returns s with the address that this node should dial.
func (r *Raft) Locate(s raft.Server) raft.Server {
	if m := r.moves.of(s); m.vacated {
		s.Address = m.to
	}
	return s
}
