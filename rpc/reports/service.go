package reports

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
	_ "time/tzdata"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/admission"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// maxAtOnce limits concurrent reports of each kind, to leave CPU time and memory for checkouts.
	maxAtOnce = 2
	// maxGaps limits the gaps that a response lists.
	maxGaps = 1000
)

var errBusy = apierror.Overloaded("this node is busy with other reports; try again, or use another node")

// Node is the part of a cluster node that reports use. rpc.Node documents its methods.
type Node interface {
	ID() string
	Peers() []cluster.Peer
	Leader() (fsm.Epoch, bool)
	ReadStale(fn func(*lease.Ledger)) fsm.Status
	History() *history.Store
}

// Service implements the History service, and the listings of the Cluster service that read many records.
type Service struct {
	pb.UnimplementedHistoryServer
	// AwaitPrices, if set, waits briefly until this node has the latest prices of a tenant.
	AwaitPrices func(ctx context.Context, tenant string)

	node Node
	// Pages of records and lease listings have their own slots, so that they do not wait behind long reports.
	historySlots, pageSlots, leaseSlots admission.Turns
	plans                               planner
	maxRows                             int           // of one response of UsageSums
	progressEvery                       time.Duration // how long a renewal report computes before it returns its progress
}

// New creates the report service for a node.
func New(node Node) *Service {
	return &Service{
		node:          node,
		maxRows:       maxSums,
		progressEvery: 5 * time.Second,
		historySlots:  admission.Turns{AtOnce: maxAtOnce},
		pageSlots:     admission.Turns{AtOnce: maxAtOnce},
		leaseSlots:    admission.Turns{AtOnce: maxAtOnce},
	}
}

// reader reads the history for one request.
type reader struct {
	*history.Reader
	// current is false if the cluster may have newer log entries than this node.
	current bool
}

// read runs a function on this node's history, once one of the given slots is free for the tenant.
func (s *Service) read(ctx context.Context, slots *admission.Turns, tenant string, fn func(reader) error) error {
	if !slices.ContainsFunc(s.node.Peers(), func(p cluster.Peer) bool { return p.ID == s.node.ID() }) {
		return &cluster.NotLeaderError{} // the history of a node that is not a member is meaningless
	}
	if !slots.Take(ctx, tenant) {
		return errBusy
	}
	defer slots.Release(tenant)
	err := history.ErrUnavailable
	if store := s.node.History(); store != nil {
		_, led := s.node.Leader()
		err = store.Read(ctx, func(r *history.Reader) error { return fn(reader{r, led && !r.Stale()}) })
	}
	switch {
	case errors.Is(err, history.ErrUnavailable):
		// This reason makes a client try another node.
		return &lease.Refusal{Reason: apierror.NotLeader, RetryAfter: time.Second,
			Message: history.ErrUnavailable.Error() + "; try again, use another node, or run seatkeeper doctor"}
	case errors.Is(err, history.ErrReadFailed):
		return apierror.Overloaded(err.Error() + "; check the node's disk, or use another node")
	case errors.Is(err, history.ErrTooManySteps):
		return apierror.Invalid("the report is too large; use longer steps, or specify a feature")
	case err != nil && ctx.Err() != nil:
		return apierror.Overloaded("the report did not finish in time; allow more time, or use a shorter time range")
	}
	return err
}

// coverage converts the coverage of a period that ends at the given date, and reports whether records are lacking.
func (r reader) coverage(c history.Coverage, to lease.Date) (out *pb.Coverage, truncated bool) {
	c.Gaps = c.AllGaps()
	if !r.current && (to == 0 || to > r.Now()) {
		c.Gaps = append(c.Gaps, history.Gap{From: r.Now(), To: to, Reason: history.Missing})
	}
	truncated = !c.Complete()
	if len(c.Gaps) > maxGaps {
		rest := history.Coverage{Gaps: c.Gaps[maxGaps-1:]}
		joined := history.Gap{From: rest.Gaps[0].From, To: c.Gaps[len(c.Gaps)-1].To, Reason: history.Missing}
		if rest.Complete() {
			joined.Reason = history.Outage
		}
		c.Gaps = append(c.Gaps[:maxGaps-1], joined)
	}
	out = &pb.Coverage{Rounded: c.Rounded, SampleUntil: encode.Date(c.SampleUntil)}
	if c.NamesMerged {
		out.NamesMerged = new(true)
	}
	if c.NamesFrom != 0 {
		out.NamesFrom = new(encode.Date(c.NamesFrom))
	}
	for _, g := range c.Gaps {
		out.Gaps = append(out.Gaps, &pb.HistoryGap{
			From:        encode.Date(g.From),
			To:          encode.Date(g.To),
			Reason:      string(g.Reason),
			DenialsOnly: g.DenialsOnly,
		})
	}
	for _, g := range c.External[:min(len(c.External), maxGaps)] {
		out.ExternalGaps = append(out.ExternalGaps, &pb.ExternalGap{From: encode.Date(g.From), To: encode.Date(g.To),
			Tenant: g.Tenant, Mirror: g.Mirror, Server: g.Server, Vendor: g.Vendor, Feature: g.Feature, Stale: g.Stale})
	}
	return out, truncated
}

// externalGapsOf returns the external gaps that concern a feature.
func (r reader) externalGapsOf(c history.Coverage, k featureKey) (gaps []history.ExternalGap, err error) {
	for _, g := range c.External {
		switch concerns, err := r.Concerns(&g, &history.Filter{Tenant: k.tenant, Vendor: k.vendor, Feature: k.feature}); {
		case err != nil:
			return nil, err
		case concerns:
			gaps = append(gaps, g)
		}
	}
	return gaps, nil
}

// staleTime returns the time in which the gaps leave the usage unknown.
func staleTime(gaps []history.ExternalGap) (stale history.Ranges) {
	for _, g := range gaps {
		if g.Stale {
			stale = stale.With(history.Dates(g.From, g.To))
		}
	}
	return stale
}

// historyRequest has the filter fields that the history requests share.
type historyRequest interface {
	GetTenant() string
	GetVendor() string
	GetFeature() string
	GetUser() string
	GetHost() string
	GetProject() string
	GetFrom() string
	GetTo() string
}

func historyQuery(r historyRequest) (q history.Query, err error) {
	q.Filter = history.Filter{Tenant: r.GetTenant(), Vendor: r.GetVendor(), Feature: r.GetFeature(), User: r.GetUser(), Host: r.GetHost(), Project: r.GetProject()}
	if q.From, err = decode.Date("from", r.GetFrom()); err != nil {
		return q, err
	}
	if q.To, err = decode.Date("to", r.GetTo()); err != nil {
		return q, err
	}
	if q.To != 0 && q.From > q.To {
		return q, apierror.Invalid("the time range is invalid: from is later than to")
	}
	if q.From < 0 || q.To < 0 { // before 1970
		q.From, q.To = max(q.From, min(-q.From, 1)), max(q.To, min(-q.To, 1))
	}
	return q, nil
}

func loadZone(name string) (*time.Location, error) {
	zone, err := time.LoadLocation(name)
	if err != nil || zone == time.Local {
		return nil, apierror.Invalid(fmt.Sprintf("unknown time zone %.40q; use a name such as Europe/Berlin or UTC", name))
	}
	return zone, nil
}

func seconds(millis int64) float64 { return float64(millis) / 1000 }

// at returns the value of a timeline's step. An empty list means that all values are 0.
func at(list []int64, step int) int64 {
	if step < len(list) {
		return list[step]
	}
	return 0
}
