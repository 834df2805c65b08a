package transport

import (
	"context"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// Only a leader can change an address in Raft's configuration, and there is none when most nodes have
// moved. So each node dials the others where gossip says they are. Gossip stays a hint: it counts
// only if the server answers by its id there, and no longer at the configured address.

// move is a server that answers at another address than the configured one.
type move struct {
	from, to raft.ServerAddress
	vacated  bool // it does not answer at from
}

// moves are the confirmed ones, by server id.
type moves struct {
	mu   sync.Mutex
	byID map[raft.ServerID]move
}

// of returns the move that the configuration has not caught up with, or the zero move.
func (m *moves) of(s raft.Server) move {
	m.mu.Lock()
	defer m.mu.Unlock()
	if known := m.byID[s.ID]; known.from == s.Address {
		return known
	}
	return move{}
}

// FollowMoves checks the servers of which gossip has another address, until ctx ends.
func (r *Raft) FollowMoves(ctx context.Context, servers []raft.Server, members []Member) {
	found := make([]move, len(servers))
	var wg sync.WaitGroup
	for i, s := range servers {
		found[i] = r.moves.of(s) // stays while gossip has lost the server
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

// Locate returns the server with the address at which it is dialled.
func (r *Raft) Locate(s raft.Server) raft.Server {
	if m := r.moves.of(s); m.vacated {
		s.Address = m.to
	}
	return s
}

// Ask is Dialer.Ask for a server that may have moved.
func (r *Raft) Ask(ctx context.Context, to raft.Server, q Question) (Answer, error) {
	return r.Dialer.Ask(ctx, r.Locate(to), q)
}
