package flexnet

import (
	"cmp"
	"slices"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// This file converts mirrored pools into the data that lmstat prints. lmstat's format has no word for an unknown
// expiry, and exporters read any such word as "never", so an unknown expiry is left out.
//
//   - Pools with the same vendor, feature and version on several servers are shown as one. The expiry is left out if
//     theirs differ.
//   - A borrowed or lingering checkout ends in "(linger: 0 / 0)", because its times are not mirrored.
//   - If the report has no start time for a checkout, the line shows when the mirror first saw it.
//   - The handles of requests in the server's own queue can change from one run to the next.

// externalQueueHandles is the offset of the handles that lmstat shows for the queues of third-party servers. They are
// above the handles of leases, even with drawnHandles added.
const externalQueueHandles = 2 * drawnHandles

func lmPoolVersion(p *pb.PoolStatus) string {
	if p.External != nil && view.PoolVersion(p) == "" {
		return view.Unknown
	}
	return lmVersionOf(view.PoolVersion(p))
}

// lmPoolExpiry returns "" if the expiry is unknown.
func lmPoolExpiry(p *pb.PoolStatus) string {
	if p.External.GetExpiryUnknown() {
		return ""
	}
	return lmExpiry(p.Expiry, p.Tz)
}

// addServer updates a section's heading for a pool of another server that is shown in the same section.
func (q *lmPool) addServer(p *pb.PoolStatus) {
	if v := lmPoolVersion(p); v == view.Unknown || q.Version != view.Unknown && lease.CompareVersions(v, q.Version) > 0 {
		q.Version = v
	}
	if lmPoolExpiry(p) != q.Expiry {
		q.Expiry = ""
	}
}

// withheldByMirror names the reserved seats of a mirrored pool that have no owner, up to the given number.
func withheldByMirror(x *pb.ExternalPool, seats int) (list []lmReservation) {
	add := func(name string, n int) {
		n = min(n, seats)
		if n > 0 {
			list, seats = append(list, lmReservation{n, "GROUP", name}), seats-n
		}
	}
	if x.GetStale() {
		add("stale_report", seats)
	}
	add(view.Unknown, view.ReservedForUnknown(x))
	add("headroom", int(x.GetHeadroom()))
	return list
}

func externalWaiter(w *pb.ExternalWaiter, handle uint64) lmWaiting {
	return lmWaiting{User: lmUserName(w.User), Host: lmHost(cmp.Or(w.Host, view.Unknown)), Display: lmDisplay(""),
		Version: lmVersionOf(cmp.Or(w.Version, view.Unknown)), Handle: handle, Count: int(max(w.Count, 1))}
}

// licensesOfPools describes pools as licenses. It skips the pools that an installed license already describes.
func licensesOfPools(pools []*pb.PoolStatus, installed []lmLicense) (list []lmLicense) {
	for _, p := range pools {
		rest := lmLicense{lmFeatureName(p.Feature), lmPoolVersion(p), lmVendorName(p.Vendor), int(p.Total), lmPoolExpiry(p)}
		if slices.ContainsFunc(installed, func(l lmLicense) bool {
			return l.Feature == rest.Feature && l.Version == rest.Version && l.Vendor == rest.Vendor
		}) {
			continue
		}
		if p.Uncounted {
			rest.Count = 0
			list = append(list, rest)
			continue
		}
		for _, e := range p.Ends {
			list = append(list, lmLicense{rest.Feature, rest.Version, rest.Vendor, int(e.Seats), lmExpiry(e.At, e.Tz)})
			rest.Count -= int(e.Seats)
		}
		if rest.Count > 0 {
			list = append(list, rest)
		}
	}
	return list
}
