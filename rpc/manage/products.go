package manage

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func (h *pricesService) ProductList(ctx context.Context, r *pb.ProductListRequest) (*pb.ProductListResponse, error) {
	if _, err := decode.Tenant(r); err != nil {
		return nil, err
	}
	if err := h.s.cfg.Node.CheckVersion("listing products", lease.ProductsVersion); err != nil {
		return nil, err
	}
	var products []lease.Product
	status, err := h.s.cfg.Node.Read(ctx, func(b *lease.Ledger) { products = b.Products(r.GetTenant()) })
	if err != nil {
		return nil, err
	}
	return productList(products, status.Calendar), nil
}

func productList(products []lease.Product, now lease.Date) *pb.ProductListResponse {
	response := &pb.ProductListResponse{}
	for _, p := range products {
		response.Products = append(response.Products, productMessage(&p, now))
	}
	return response
}

func productMessage(p *lease.Product, now lease.Date) *pb.Product {
	x := &pb.Product{Tenant: p.Tenant, Vendor: p.Vendor, Server: p.Server, Name: p.Name, Features: p.Features,
		SeatHistory: datedValues(p.Seats, now, 1), PriceHistory: datedValues(p.Price, now, 100)}
	if p.Renewal != 0 {
		x.Renewal = p.Renewal.Time().Format(time.DateOnly)
	}
	if seats, ok := p.SeatsBefore(now + 1); ok {
		x.Seats = new(int32(seats))
	}
	if cents, ok := p.PriceBefore(now + 1); ok {
		x.Price = new(float64(cents) / 100)
	}
	return x
}

func (h *pricesService) ProductSet(ctx context.Context, r *pb.ProductSetRequest) (*pb.ProductSetResponse, error) {
	cmd, err := decodeProducts(r)
	if err != nil {
		return nil, err
	}
	if err := h.s.cfg.Node.CheckVersion("storing products", lease.ProductsVersion); err != nil {
		return nil, err
	}
	cmd.By = auth.CallerOf(ctx).Name
	var before, after []lease.Product
	var refusal *lease.Refusal
	status, err := h.s.cfg.Node.Read(ctx, func(b *lease.Ledger) {
		before = b.Products(cmd.Tenant)
		after, refusal = b.TryProducts(cmd)
	})
	if err != nil {
		return nil, err
	}
	if refusal != nil {
		return nil, refusal
	}
	if !r.GetDryRun() {
		if _, err := h.s.cfg.Replicate(ctx, cmd); err != nil {
			return nil, err
		}
	}
	find := func(products []lease.Product, x lease.ProductChange) *pb.Product {
		key := &lease.Product{Tenant: cmd.Tenant, Vendor: x.Vendor, Server: x.Server, Name: x.Name}
		at, found := slices.BinarySearchFunc(products, key, func(p lease.Product, key *lease.Product) int { return p.Compare(key) })
		if !found {
			return nil
		}
		return productMessage(&products[at], status.Calendar)
	}
	response := &pb.ProductSetResponse{}
	for _, x := range cmd.Changes {
		response.Changes = append(response.Changes, &pb.ProductChange{Product: find(after, x), Previous: find(before, x)})
	}
	return response, nil
}

func decodeProducts(r *pb.ProductSetRequest) (cmd lease.SetProducts, err error) {
	if cmd.Tenant, err = decode.Tenant(r); err != nil {
		return cmd, err
	}
	if cmd.From, err = startDate(r.GetFrom()); err != nil {
		return cmd, err
	}
	for _, p := range r.GetProducts() {
		if p.GetTenant() != "" && p.GetTenant() != cmd.Tenant {
			return cmd, apierror.Invalid(fmt.Sprintf("the product %.80q names the tenant %.80q, but the request is for the tenant %s",
				p.GetName(), p.GetTenant(), cmd.Tenant))
		}
		x := lease.ProductChange{Vendor: p.GetVendor(), Server: p.GetServer(), Name: p.GetName(), Features: p.GetFeatures()}
		if p.Seats != nil {
			x.Seats = new(int64(p.GetSeats()))
		}
		if p.Price != nil {
			cents, err := centsOf(p.GetName(), p.GetPrice())
			if err != nil {
				return cmd, err
			}
			x.Cents = &cents
		}
		if p.GetRenewal() != "" {
			day, err := time.Parse(time.DateOnly, p.GetRenewal())
			if err != nil || day.Unix() <= 0 {
				return cmd, apierror.Invalid(fmt.Sprintf("the renewal of %.80q must be a date such as 2027-03-31", p.GetName()))
			}
			x.Renewal = lease.DateOf(day)
		}
		cmd.Changes = append(cmd.Changes, x)
	}
	if refusal := cmd.Check(); refusal != nil { // keeps oversized requests away from the state machine's lock
		return cmd, refusal
	}
	return cmd, nil
}

func (h *pricesService) ProductRemove(ctx context.Context, r *pb.ProductRemoveRequest) (*pb.ProductRemoveResponse, error) {
	tenant, err := decode.Tenant(r)
	if err != nil {
		return nil, err
	}
	change := lease.ProductChange{Vendor: r.GetVendor(), Server: r.GetServer(), Name: r.GetName(), Remove: true}
	cmd := lease.SetProducts{Tenant: tenant, Changes: []lease.ProductChange{change}, By: auth.CallerOf(ctx).Name}
	if refusal := cmd.Check(); refusal != nil {
		return nil, refusal
	}
	if _, err := h.s.cfg.Replicate(ctx, cmd); err != nil {
		return nil, err
	}
	return &pb.ProductRemoveResponse{}, nil
}
