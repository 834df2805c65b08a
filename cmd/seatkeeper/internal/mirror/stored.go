package mirror

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// storedPools is the active process's copy of what the cluster has stored for the mirror.
type storedPools map[lease.ExternalKey]*storedPool

type storedPool struct {
	facts *pb.ExternalFacts
	// missingSince is zero while the pool is listed.
	missingSince time.Time
	checkouts    map[uint64]bool
}

func keyOf(k *pb.ExternalKey) lease.ExternalKey {
	return lease.ExternalKey{Server: k.GetServer(), Vendor: k.GetVendor(), Feature: k.GetFeature(), Version: k.GetVersion()}
}

func keyPB(k lease.ExternalKey) *pb.ExternalKey {
	return &pb.ExternalKey{Server: k.Server, Vendor: k.Vendor, Feature: k.Feature, Version: k.Version}
}

func loadPools(ctx context.Context, api pb.MirrorsClient, tenant, name string) (storedPools, error) {
	stored := storedPools{}
	request := &pb.MirrorPoolsRequest{Tenant: tenant, Name: name}
	for page, err := range cli.Pages(ctx, api.MirrorPools, request, &request.PageToken) {
		if err != nil {
			return nil, err
		}
		for _, x := range page.Pools {
			pool := &storedPool{facts: x.Facts, checkouts: map[uint64]bool{}}
			if !x.Listed {
				pool.missingSince = time.Now().Add(-time.Duration(x.MissingMs) * time.Millisecond)
			}
			for _, id := range x.Checkouts {
				pool.checkouts[id] = true
			}
			stored[keyOf(x.Key)] = pool
		}
	}
	return stored, nil
}

// apply records changes that the cluster has accepted.
func (s storedPools) apply(changes []*pb.ExternalChange) {
	for _, c := range changes {
		key := keyOf(c.Key)
		if c.Was != nil {
			s[key] = s[keyOf(c.Was)]
			delete(s, keyOf(c.Was))
		}
		if s[key] == nil {
			s[key] = &storedPool{checkouts: map[uint64]bool{}}
		}
		pool := s[key]
		switch c.State {
		case wire.PoolRemoved:
			delete(s, key)
		case wire.PoolMissing:
			pool.missingSince = time.Now()
		case wire.PoolLoading:
			pool.facts, pool.missingSince = c.Facts, time.Now()
		default:
			pool.facts, pool.missingSince = c.Facts, time.Time{}
		}
		for _, id := range c.Ended {
			delete(pool.checkouts, id)
		}
		for _, h := range c.Begun {
			pool.checkouts[h.Id] = true
		}
	}
}

// cost is what a change counts toward the limits of one update.
type cost struct{ changes, seats, bytes int }

// framing is more than the bytes that a message's tag and length take.
const framing = 16

func (c cost) plus(o cost) cost {
	return cost{c.changes + o.changes, c.seats + o.seats, c.bytes + o.bytes}
}

func (c cost) fits() bool {
	const reserved = 16 << 10 // for the problems and the other fields of the request
	return c.changes <= lease.MaxMirrorChanges && c.seats <= lease.MaxCount && c.bytes <= wire.MaxMirrorUpdate-reserved
}

// batchesOf divides changes into at least one update. A pool with too many changes for one update is divided too, and
// grants no seats until its last part has arrived.
func batchesOf(changes []*pb.ExternalChange) [][]*pb.ExternalChange {
	batches, total := [][]*pb.ExternalChange{nil}, cost{}
	for _, whole := range changes {
		part := &pb.ExternalChange{Key: whole.Key, Was: whole.Was, Facts: whole.Facts}
		empty := cost{changes: 1, bytes: proto.Size(part) + 2*framing}
		size := empty
		finish := func(state string) {
			total = total.plus(size)
			if !total.fits() {
				batches, total = append(batches, nil), size
			}
			part.State, batches[len(batches)-1] = state, append(batches[len(batches)-1], part)
		}
		grow := func(by cost) {
			if !size.plus(by).fits() {
				finish(wire.PoolLoading)
				batches, total = append(batches, nil), cost{}
				part, size = &pb.ExternalChange{Key: whole.Key, Facts: whole.Facts}, empty
			}
			size = size.plus(by)
		}
		for _, id := range whole.Ended {
			grow(cost{changes: 1, bytes: 8})
			part.Ended = append(part.Ended, id)
		}
		for _, h := range whole.Begun {
			grow(cost{1, int(h.Count), proto.Size(h) + framing})
			part.Begun = append(part.Begun, h)
		}
		finish(whole.State)
	}
	return batches
}
