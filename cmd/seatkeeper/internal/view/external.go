package view

import (
	"cmp"
	"strings"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// This file formats pools and leases that may belong to a third-party license server.

// Unknown is shown for a value that the report of a third-party server does not give.
const Unknown = "unknown"

// ServerName returns the name of a third-party server as one word. If the report does not name the server, the name of
// its mirror is used.
func ServerName(mirror, server string) string {
	if server == "" && mirror != "" {
		return "mirror:" + mirror
	}
	return server
}

// PoolServer returns the third-party server of a pool, or "" if the pool is not mirrored.
func PoolServer(p *pb.PoolStatus) string {
	return ServerName(p.External.GetMirror(), p.External.GetServer())
}

// PoolVersion returns the highest version for which a pool grants seats, or "" if that is unknown.
func PoolVersion(p *pb.PoolStatus) string { return cmp.Or(p.Version, p.External.GetHighestVersion()) }

// PoolName names a pool in a sentence, as in "cad 8.0" or "cad 8.0 on 27000@lic1".
func PoolName(p *pb.PoolStatus) string {
	name := strings.TrimSpace(p.Feature + " " + PoolVersion(p))
	if p.External != nil {
		name += " on " + PoolServer(p)
	}
	return name
}

// LeaseServer returns the third-party server on which a lease was checked out, or "" if this cluster granted it.
func LeaseServer(l *pb.LeaseEntry) string {
	return ServerName(l.External.GetMirror(), l.External.GetServer())
}

// LeaseVersion returns the version of a lease's pool. For an external checkout, it prefers the requested version.
func LeaseVersion(l *pb.LeaseEntry) string {
	if l.External == nil {
		return l.Version
	}
	return cmp.Or(l.RequestedVersion, l.Version, Unknown)
}

// ReservedForUnknown counts the seats that a third-party server has reserved for owners that its report does not name.
func ReservedForUnknown(x *pb.ExternalPool) (seats int) {
	for _, r := range x.GetReservations() {
		if r.Who == "" {
			seats += int(r.Seats)
		}
	}
	return seats
}
