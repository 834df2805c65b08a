package rpc

import (
	"context"
	"fmt"
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// pricesService implements the Prices service.
type pricesService struct {
	pb.UnimplementedPricesServer
	s *Server
}

func (h *pricesService) PriceList(ctx context.Context, r *pb.PriceListRequest) (*pb.PriceListResponse, error) {
	if _, err := decode.Tenant(r); err != nil {
		return nil, err
	}
	var prices []lease.Price
	if _, err := h.s.cfg.Node.Read(ctx, func(b *lease.Ledger) { prices = b.Prices(r.GetTenant()) }); err != nil {
		return nil, err
	}
	return priceList(prices), nil
}

// awaitPrices lets a follower catch up, so that a report that follows a price change uses the new price. It gives up
// soon, because reports must also work without a leader.
func (s *Server) awaitPrices(ctx context.Context, tenant string) {
	const patience, poll = time.Second, 20 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	latest, err := s.forwardOnce(ctx, pb.Prices_PriceList_FullMethodName, &pb.PriceListRequest{Tenant: tenant})
	for err == nil && ctx.Err() == nil {
		var prices []lease.Price
		s.cfg.Node.ReadStale(func(b *lease.Ledger) { prices = b.Prices(tenant) })
		if proto.Equal(priceList(prices), latest.(proto.Message)) {
			return
		}
		time.Sleep(poll)
	}
}

func priceList(prices []lease.Price) *pb.PriceListResponse {
	response := &pb.PriceListResponse{}
	for _, p := range prices {
		response.Prices = append(response.Prices, &pb.Price{
			Tenant:  p.Tenant,
			Vendor:  p.Vendor,
			Feature: p.Feature,
			Version: p.Version,
			Price:   new(float64(p.Cents) / 100),
		})
	}
	return response
}

func (h *pricesService) PriceSet(ctx context.Context, r *pb.PriceSetRequest) (*pb.PriceSetResponse, error) {
	tenant, err := decode.Tenant(r)
	if err != nil {
		return nil, err
	}
	cmd := lease.SetPrices{Tenant: tenant, By: callerOf(ctx).Name}
	for _, p := range r.GetPrices() {
		if p.GetTenant() != "" && p.GetTenant() != tenant {
			return nil, apierror.Invalid(fmt.Sprintf("the price of %.80q names the tenant %.80q, but the request is for the tenant %s",
				p.GetFeature(), p.GetTenant(), tenant))
		}
		cents, ok := centsOf(p.GetPrice())
		if !ok {
			return nil, apierror.Invalid(fmt.Sprintf("the price of %.80q must be between 0 and %d, with at most two decimal places",
				p.GetFeature(), int64(lease.MaxPrice)))
		}
		key := lease.PriceKey{Vendor: p.GetVendor(), Feature: p.GetFeature(), Version: p.GetVersion()}
		cmd.Changes = append(cmd.Changes, lease.PriceChange{PriceKey: key, Cents: cents, Remove: p.Price == nil})
	}
	if refusal := cmd.Check(); refusal != nil { // keeps oversized requests out of the Raft log
		return nil, refusal
	}
	if _, err := h.s.replicate(ctx, cmd); err != nil {
		return nil, err
	}
	return &pb.PriceSetResponse{}, nil
}

// centsOf converts a price to cents. The comparison is exact, because dividing whole cents by 100 gives the same
// floating-point number as parsing the price's decimal text.
func centsOf(price float64) (cents int64, ok bool) {
	rounded := math.Round(price * 100)
	if price >= 0 && price <= lease.MaxPrice && rounded/100 == price {
		return int64(rounded), true
	}
	return 0, false
}
