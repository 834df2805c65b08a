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
	// maxRecords limits how many records one report holds in memory. That many records take about 500 MB.
	maxRecords = 1_000_000
	// maxAtOnce limits concurrent reports, to leave CPU time and memory for checkouts.
	maxAtOnce = 2
)

var errTooManyRecords = apierror.Invalid(fmt.Sprintf("more than %d records match; use a shorter time range, or specify a feature", maxRecords))

// Node is the part of a cluster node that reports use. rpc.Node documents its methods.
type Node interface {
	ID() string
	Peers() []cluster.Peer
	Leader() (fsm.Epoch, bool)
	ReadStale(fn func(*lease.Book)) fsm.Status
	Usage(q records.Query) records.UsagePage
	Denials(q records.Query) records.DenialPage
}

// PolicyDecoder decodes the policy that a request contains.
type PolicyDecoder func(request interface{ GetTenant() string }, policy *pb.Policy) (lease.Policy, error)

// Service implements the History service, and the listings of the Cluster service that read many records.
type Service struct {
	pb.UnimplementedHistoryServer
	node         Node
	decodePolicy PolicyDecoder
	// Lease listings have a separate semaphore, so that they do not wait behind reports that read from disk.
	historySlots, leaseSlots semaphore
	plans                    planner
}

// New creates the report service for a node.
func New(node Node, decodePolicy PolicyDecoder) *Service {
	return &Service{node: node, decodePolicy: decodePolicy, historySlots: make(semaphore, maxAtOnce), leaseSlots: make(semaphore, maxAtOnce)}
}

// semaphore limits how many reports run at once.
type semaphore chan struct{}

var errBusy = apierror.Overloaded("this node is busy with other reports; try again, or use another node")

func (t semaphore) take(ctx context.Context) error {
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return errBusy
	}
}

func (t semaphore) release() { <-t }

// current reports whether this node's history is likely to be up to date. The history counts as up to date if the node
// knows a leader. If the node is not a cluster member, its history is meaningless, so current returns an error.
func (s *Service) current() (bool, error) {
	if !slices.ContainsFunc(s.node.Peers(), func(p cluster.Peer) bool { return p.ID == s.node.ID() }) {
		return false, &cluster.NotLeaderError{}
	}
	_, live := s.node.Leader()
	return live, nil
}

// historyRequest has the filter fields that all history requests share.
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
		return q, apierror.Invalid("the time range is invalid: from is later than to")
	}
	return q, nil
}

// pageToken encodes the position in the history at which a listing continues.
func pageToken(id usage.DenialID) string {
	if id == (usage.DenialID{}) {
		return ""
	}
	return strconv.FormatUint(id.Index, 36) + "." + strconv.FormatUint(uint64(id.Place), 36)
}

// denialID parses a token that pageToken produced.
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

// onePage restricts a query to the requested page.
func onePage(q records.Query, size uint32, token string) (_ records.Query, err error) {
	if q.Limit, err = decode.PageSize(size); err == nil {
		q.Before, err = denialID(token)
	}
	return q, err
}
