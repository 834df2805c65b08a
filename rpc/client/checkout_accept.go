package client

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Accept limits an Item to the licenses of some vendors, to bound licenses or to one variant. The SDK fills in Keys and
// Bound from Config.VendorKeys and Config.RequireBound, so most programs set only Variant.
type Accept = lease.Accept

// accept returns what the client's verifier accepts. With more keys than a request can list, the cluster chooses the pool
// without them.
func (c Config) accept() Accept {
	var ids []string
	for _, key := range c.VendorKeys {
		if id, err := license.KeyID(key); err == nil && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 || len(ids) > lease.MaxAcceptedKeys {
		return Accept{}
	}
	return Accept{Keys: strings.Join(ids, " "), Bound: c.RequireBound}
}

func (c *Client) wireAccept(a Accept) *pb.Accept {
	a.Keys = cmp.Or(a.Keys, c.accept.Keys)
	a.Bound = a.Bound || c.accept.Bound
	if a == (Accept{}) {
		return nil
	}
	return &pb.Accept{Vendors: strings.Fields(a.Keys), Bound: a.Bound, Variant: a.Variant}
}

func (c *Client) wireItems(items []Item) []*pb.Item {
	wire := make([]*pb.Item, len(items))
	for i, it := range items {
		// Clamp the count, so that a value outside the int32 range cannot wrap around to a valid one.
		count := int32(min(max(it.Count, -1), math.MaxInt32))
		wire[i] = &pb.Item{Feature: it.Feature, Version: it.Version, Count: count, Accept: c.wireAccept(it.Accept)}
	}
	return wire
}

// withVariant gives the session's variant to the items that name none.
func (s *Session) withVariant(items []Item) []Item {
	if s.cfg.Variant == "" {
		return items
	}
	items = slices.Clone(items)
	for i := range items {
		items[i].Accept.Variant = cmp.Or(items[i].Accept.Variant, s.cfg.Variant)
	}
	return items
}

// acceptedBy reports whether the license has a vendor and a variant that an item accepts.
func (l License) acceptedBy(it Item) bool {
	return it.Accept.Matches(l.Vendor, l.Variant)
}

// hasAcceptedLicense reports whether the seat's proof has a license with an accepted key and binding. It verifies nothing,
// because it only selects a seat for a program that may verify the proof itself.
func (s *BorrowedSeat) hasAcceptedLicense(a Accept) bool {
	if a.Allows(s.claims().Vendor, lease.Provenance{}) {
		return true
	}
	_, p := s.Proof()
	return slices.ContainsFunc(p.Licences, func(file string) bool {
		l, _, err := license.Inspect([]byte(file))
		return err == nil && a.Allows(l.Vendor, l.Provenance())
	})
}
