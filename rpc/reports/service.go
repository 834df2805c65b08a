package reports

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/records"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/usage"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// maxRecords bounds what one report holds in memory, some 500 MB.
	maxRecords = 1_000_000
	// maxAtOnce leaves processors and memory to checkouts, however many reports are asked for.
	maxAtOnce = 2
)

var errTooManyRecords = apierror.Invalid(fmt.Sprintf("more than %d records match: take a shorter span, or name a feature", maxRecords))

// Node is what reports need of a cluster node; see rpc.Node.
type Node interface {
	ID() string
	Peers() []cluster.Peer
	Leader() (fsm.Epoch, bool)
	ReadStale(fn func(*lease.Book)) fsm.Status
	Usage(q records.Query) records.UsagePage
	Denials(q records.Query) records.DenialPage
}

// PolicyDecoder reads the policy that comes with a request.
type PolicyDecoder func(request interface{ GetTenant() string }, policy *pb.Policy) (lease.Policy, error)

// Service serves History, and the lists of Cluster that read many records.
type Service struct {
	pb.UnimplementedHistoryServer
	node         Node
	decodePolicy PolicyDecoder
	// Lists of leases have turns of their own, so that they do not wait for the disk.
	historyTurns, leaseTurns turns
	plans                    planner
}

// New makes the reports of a node.
func New(node Node, decodePolicy PolicyDecoder) *Service {
	return &Service{node: node, decodePolicy: decodePolicy, historyTurns: make(turns, maxAtOnce), leaseTurns: make(turns, maxAtOnce)}
}

// turns is a semaphore.
type turns chan struct{}

var errBusy = apierror.Overloaded("this node is busy with other reports: try again, or ask another node")

func (t turns) take(ctx context.Context) error {
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return errBusy
	}
}

func (t turns) release() { <-t }

// current says whether this node's files can be expected to have all up to now: not while it knows no
// leader. Its error is for a node that is in no cluster (yet), whose files say nothing.
func (s *Service) current() (bool, error) {
	if !slices.ContainsFunc(s.node.Peers(), func(p cluster.Peer) bool { return p.ID == s.node.ID() }) {
		return false, &cluster.NotLeaderError{}
	}
	_, live := s.node.Leader()
	return live, nil
}

// historyRequest is what the requests have in common.
type historyRequest interface {
	GetTenant() string
	GetFeature() string
	GetUser() string
	GetHost() string
	GetProject() string
	GetFrom() string
	GetTo() string
}

func historyQuery(r historyRequest) (q records.Query, err error) {
	q = records.Query{Tenant: r.GetTenant(), Feature: r.GetFeature(), User: r.GetUser(), Host: r.GetHost(), Project: r.GetProject()}
	if q.From, err = decode.Date("from", r.GetFrom()); err != nil {
		return q, err
	}
	if q.To, err = decode.Date("to", r.GetTo()); err != nil {
		return q, err
	}
	if q.To != 0 && q.From > q.To {
		return q, apierror.Invalid("from is later than to")
	}
	return q, nil
}

// pageToken names the place in the history that a listing goes on from.
func pageToken(id usage.DenialID) string {
	if id == (usage.DenialID{}) {
		return ""
	}
	return strconv.FormatUint(id.Index, 36) + "." + strconv.FormatUint(uint64(id.Place), 36)
}

// denialID reads what pageToken writes.
func denialID(token string) (id usage.DenialID, err error) {
	if token == "" {
		return id, nil
	}
	index, place, _ := strings.Cut(token, ".")
	p, errPlace := strconv.ParseUint(place, 36, 32)
	if id.Index, err = strconv.ParseUint(index, 36, 64); err != nil || errPlace != nil {
		return id, decode.ErrPageToken
	}
	id.Place = uint32(p)
	return id, nil
}

// onePage narrows a query to the page that a request names.
func onePage(q records.Query, size uint32, token string) (_ records.Query, err error) {
	if q.Limit, err = decode.PageSize(size); err == nil {
		q.Before, err = denialID(token)
	}
	return q, err
}
