package reports

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/changes"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Changes implements pb.HistoryServer.
func (s *Service) Changes(ctx context.Context, req *pb.ChangesRequest) (*pb.ChangesResponse, error) {
	p, err := newPage[*pb.RecordedChange](&pb.DenialsRequest{From: req.GetFrom(), To: req.GetTo(), // the two listings have the same pages
		PageSize: req.GetPageSize(), PageToken: req.GetPageToken(), OldestFirst: req.GetOldestFirst()})
	if err != nil {
		return nil, err
	}
	f, err := changeFilter(req, auth.CallerOf(ctx))
	if err != nil {
		return nil, err
	}

	answer := &pb.ChangesResponse{}
	return answer, s.read(ctx, &s.pageSlots, f.Tenant, func(r reader) error {
		if err := r.Changes(p.Listing, f, func(c *history.Change) bool { return p.add(history.ChangeKey(c), changePB(c)) }); err != nil {
			return err
		}
		c, err := r.ChangeCoverage(p.From, p.To)
		answer.Coverage, answer.Truncated = r.coverage(c, p.To)
		answer.Changes, answer.NextPageToken = p.oldestFirst(), p.next
		answer.Truncated = answer.Truncated || p.next != ""
		return err
	})
}

func changeFilter(req *pb.ChangesRequest, who auth.Caller) (history.ChangeFilter, error) {
	seesCluster := who.Token == nil || who.Token.Role == access.Admin && who.Tenant() == ""
	f := history.ChangeFilter{Tenant: req.GetTenant(), Kind: req.GetKind(), TokenID: req.GetTokenId(), Person: req.GetPerson(),
		Unscoped: seesCluster && (req.GetTenant() == "" || req.GetIncludeUnscoped())}
	switch {
	case f.Kind != "" && !slices.Contains(changes.Kinds, f.Kind):
		return f, apierror.Invalid(fmt.Sprintf("unknown kind %.40q; use one of %s", f.Kind, strings.Join(changes.Kinds, ", ")))
	case f.TokenID != "" && len(f.TokenID) != 2*access.IDBytes:
		return f, apierror.Invalid("the ID of an access token has 16 hexadecimal digits; a token has the form skt_ID_SECRET, so send only its middle part")
	}
	return f, decode.CheckNames("tenant", f.Tenant, "person", f.Person)
}

func changePB(c *history.Change) *pb.RecordedChange {
	x := &pb.RecordedChange{Time: formatDate(c.Date), Person: c.Person, TokenId: c.TokenId, Address: c.Address, Tenant: c.Tenant,
		Kind: c.Kind, Action: c.Action, Subject: c.Subject, Count: uint32(c.Count)}
	if c.Details != "" {
		x.Details = strings.Split(c.Details, "\n")
	}
	return x
}
