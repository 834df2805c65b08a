package transport

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
)

// Nodes ask each other about their build, clock and ledger on Raft's port, where TLS proves that both
// ends are nodes. Gossip would be only a hint, and the API would need a token. A question that names
// another server gets only this one's id and cluster. Older builds neither send nor read the last
// fields.
//
//	> seatkeeper-version 1 SERVER-ID CLUSTER-ID LOG-VERSION INDEX RECOVERIES ASKING-ID
//	< {"id":"…","cluster":"…","recoveries":1,"knows":true,"log_version":2,"build":"…","wall":…,"index":…,"hash":"…"}
const (
	questionGreeting = "seatkeeper-version 1 "
	// maxAnswer bounds the answer, which is one line.
	maxAnswer = 1 << 10
	// noCluster stands for the id of a cluster that has none yet.
	noCluster = "-"
	// Anybody is asked for when it does not matter which server is there.
	Anybody raft.ServerID = "-"
)

// Question is what the asking node wants to know, and what it says of itself.
type Question struct {
	ClusterID  string
	LogVersion uint32 // that the cluster is at
	UpTo       uint64 // asks for the digest of the ledger at this index; 0: for none
	Recoveries uint64
	From       string // its server id
}

// Answer is what a server says of itself.
type Answer struct {
	ID         string `json:"id"`
	ClusterID  string `json:"cluster,omitempty"`
	Recoveries uint64 `json:"recoveries,omitempty"`
	// KnowsAsker says that the asking node is among its members.
	KnowsAsker bool   `json:"knows,omitempty"`
	LogVersion uint32 `json:"log_version"`
	Build      string `json:"build"`
	// Wall is its wall clock in milliseconds; 0: an older build does not say.
	Wall int64 `json:"wall,omitempty"`
	// Index and Hash are its ledger's digest; see fsm.Digest. An older build sends none.
	Index uint64 `json:"index,omitempty"`
	Hash  []byte `json:"hash,omitempty"`
	// Faults are the kinds of its alarms about itself; KeysID is equal where trusted_keys are.
	Faults []string `json:"faults,omitempty"`
	KeysID string   `json:"keys,omitempty"`
}

// Digest returns the ledger's digest, if the answer has one.
func (s Answer) Digest() (d fsm.Digest, ok bool) {
	d.Index = s.Index
	return d, copy(d.Hash[:], s.Hash) == len(d.Hash)
}

// Ask puts a question to one server and waits for the answer until ctx ends.
func (d Dialer) Ask(ctx context.Context, to raft.Server, q Question) (Answer, error) {
	raw, err := d.connect(ctx, string(to.Address))
	if err != nil {
		return Answer{}, describeNetError(err)
	}
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	deadline, _ := ctx.Deadline()
	conn, err := d.sendGreeting(raw, fmt.Sprintf("%s%s %s %d %d %d %s\n", questionGreeting,
		to.ID, cmp.Or(q.ClusterID, noCluster), q.LogVersion, q.UpTo, q.Recoveries, q.From), deadline)
	if err != nil {
		return Answer{}, describeNetError(err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(deadline); err != nil {
		return Answer{}, err
	}
	line, err := bufio.NewReader(io.LimitReader(conn, maxAnswer)).ReadBytes('\n')
	if errors.Is(err, io.EOF) {
		return Answer{}, errors.New("another server or an older build is there")
	}
	if err != nil {
		return Answer{}, describeNetError(err)
	}
	var answer Answer
	if err := json.Unmarshal(line, &answer); err != nil {
		return Answer{}, errors.New("its answer cannot be read")
	}
	return answer, nil
}

// Identify finds out which server is at an address, and says nothing of the asking node but its id.
// The answer is empty if something accepts connections there and does not say what it is.
func (d Dialer) Identify(ctx context.Context, s raft.Server, from string) (a Answer, connects bool) {
	conn, err := d.connect(ctx, string(s.Address))
	if err != nil {
		return a, false
	}
	conn.Close()
	// The first release answers to its own id only, a node that is starting only to others.
	if a, err = d.Ask(ctx, s, Question{From: from}); err != nil {
		a, _ = d.Ask(ctx, raft.Server{ID: Anybody, Address: s.Address}, Question{From: from})
	}
	return a, true
}

// describeNetError shortens a network error to what an operator needs.
func describeNetError(err error) error {
	var op *net.OpError
	var timeout net.Error
	switch {
	case errors.As(err, &timeout) && timeout.Timeout():
		return errors.New("it does not answer")
	case errors.As(err, &op) && op.Op == "dial":
		return errors.New("it is not reachable")
	}
	return err
}

// Responder handles a question; byID reports whether it names this server. It calls reply at most
// once, and does so before it acts on the question, because that may end the process.
type Responder func(q Question, byID bool, reply func(Answer))

// SetResponder sets what answers questions from now on.
func (r *Raft) SetResponder(respond Responder) { r.stream.responder.Store(&respond) }

func (s *stream) serveQuestion(conn net.Conn, line string) {
	var id string
	var q Question
	fields, _ := fmt.Sscanf(line, "%s %s %d %d %d %s", &id, &q.ClusterID, &q.LogVersion, &q.UpTo, &q.Recoveries, &q.From)
	respond := s.responder.Load()
	if fields < 3 || respond == nil {
		return
	}
	if id != s.id && id != string(Anybody) {
		s.warnOfWrongID(id)
	}
	(*respond)(q, id == s.id, func(a Answer) { _ = json.NewEncoder(conn).Encode(a) })
}
