package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/grpc/metadata"

	"github.com/seatkeeper/seatkeeper/rpc/diagnosis"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// This file handles members whose own addresses are unreachable from this host, as they are behind a load balancer
// or a forwarded port.

// errNoRelay means that a request for one node was answered by another.
var errNoRelay = errors.New("another node responded, because it runs a version that cannot relay the request")

// addressedTo returns a context whose Diagnosis calls are served by the node with the given ID, whichever node
// receives them. Older nodes ignore the address, so callers must check the ID in the response.
func addressedTo(ctx context.Context, id string) context.Context {
	if id == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, diagnosis.NodeKey, id)
}

// visitThroughOthers examines the members that have not been examined yet through a node that can reach them.
func (d *Doctor) visitThroughOthers(ctx context.Context) {
	var relayed []*Visit
	for _, entry := range d.nodes() {
		for _, p := range entry.Who.Probes {
			planned := slices.ContainsFunc(relayed, func(v *Visit) bool { return v.relayTo == p.Id })
			if answered(p) && !planned && d.node(p.Id) == nil && len(relayed) < maxVisits {
				relayed = append(relayed, &Visit{given: entry.given, address: entry.address, client: d.client, Apart: d.apart, relayTo: p.Id})
			}
		}
	}
	var wg sync.WaitGroup
	for _, v := range relayed {
		wg.Go(func() { v.examine(ctx) })
	}
	wg.Wait()
	d.visits = append(d.visits, relayed...)
}

// answered reports whether a probe reached the API of the member that it was meant for.
func answered(p *pb.PeerProbe) bool { return p.Port == "api" && p.Error == "" && p.AnsweredId == p.Id }

// unreachable reports whether this host could not open a connection to the address.
func (v *Visit) unreachable() bool { return v.lookupErr != nil || v.dialErr != nil }

// hidden reports whether v failed to reach a member's own address although the member is running. Clients can do
// without that address, unless the user listed it.
func (d *Doctor) hidden(v *Visit) bool {
	if v.member == "" || !v.unreachable() {
		return false
	}
	return d.node(v.member) != nil || slices.ContainsFunc(d.visits, func(o *Visit) bool { return o.relayTo == v.member })
}

// checkHidden reports a member that is reachable only through another address.
func (d *Doctor) checkHidden(v *Visit) {
	name := d.namesByID()[v.member]
	what := fmt.Sprintf("the address of %s, %s, is unreachable from this host", name, v.address)
	switch {
	case d.node(v.member) == nil:
		i := slices.IndexFunc(d.visits, func(o *Visit) bool { return o.relayTo == v.member })
		what = fmt.Sprintf("%s, and the node could not be examined through %s: %s", what, d.visits[i].address, plainError(d.visits[i].whoErr))
		if errors.Is(d.visits[i].whoErr, errNoRelay) {
			d.warn("version", name, what, "upgrade the nodes (see docs/upgrades.md), or run seatkeeper doctor on a node")
		} else {
			d.Fail("api", v.address, what, "run seatkeeper doctor --config FILE on that node")
		}
	case slices.ContainsFunc(d.visits, func(o *Visit) bool { return o.member != "" && o.Who != nil }):
		d.warn("api", v.address, what+", although the addresses of other nodes are reachable", "check the node's api.advertise, and that no firewall blocks that address")
	default:
		d.ok("api", name, "%s, which is normal behind a load balancer; the node was examined through another address", what)
	}
}
