package admission

import (
	"cmp"
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Default values of Limits.
const (
	// DefaultInFlight is how many requests a tenant may have in flight. Requests within this limit are always served,
	// whatever other tenants do.
	DefaultInFlight = 60
	// DefaultInFlightShared is how many of a tenant's requests run at once while another tenant is active. The rest are
	// queued. A tenant that uses all its slots makes every log entry large and keeps the CPUs busy. With this limit a
	// busy tenant still fills its batches, but other tenants wait only a third as long.
	DefaultInFlightShared = 16
	// DefaultInFlightBesideQuiet is how many of a tenant's checkouts and reads run at once while another tenant is
	// quiet. A quiet tenant is one with at most 8 checkouts and reads in flight. The quiet tenant then gets almost the
	// latency of an idle node. The same limit applies to a busy client next to a quiet client of the same tenant. Freed
	// slots stay empty briefly when the CPUs are busy (see throttle). The limit grows when commits are slow (see
	// localCommitTime).
	DefaultInFlightBesideQuiet = 4
	// DefaultClientInFlight is how many requests one client may have in flight while its tenant is at its limit. It is
	// half of DefaultInFlight, which leaves the other half for the tenant's other clients.
	DefaultClientInFlight = 30
	// DefaultConnInFlight is how many checkouts and reads may be in flight on one connection, including those that wait
	// for seats. The connection's remaining streams stay free for renewals.
	DefaultConnInFlight = 1024
	// DefaultMaxInFlight limits the requests of all tenants together, so that using many tenant names cannot bypass the
	// per-tenant limit.
	DefaultMaxInFlight = 4096
	// DefaultWait is how long a request stays in the admission queue before it is refused. The wait is long enough to
	// serve everything that a tenant may have in flight. The wait is also shorter than the SDK's two-second timeout, so
	// that clients do not conclude that the node is down.
	DefaultWait = 1500 * time.Millisecond
	// DefaultInFlightStrangers is how many requests of all unknown tenants together run at once. These tenants have no
	// license, so their requests can only be refused, and a few slots are enough for that. The value is half of
	// DefaultInFlightShared, so that unknown tenants cannot slow down a real tenant.
	DefaultInFlightStrangers = 8
)

// Limits sets how many requests may be in flight at once. Gate.SetLimits changes them at run time.
type Limits struct {
	InFlight   int            // per tenant, including requests that are queued because of contention
	InFlightOf map[string]int // overrides InFlight for individual tenants
	// InFlightShared limits a tenant's running requests while another tenant is active. InFlightBesideQuiet limits its
	// running checkouts and reads while another tenant is quiet (sends few requests).
	InFlightShared, InFlightBesideQuiet int
	// InFlightStrangers is the shared limit of all tenants that have no license or access token.
	InFlightStrangers int
	ClientInFlight    int // per client, while its tenant is at its limit
	ConnInFlight      int // per connection
	MaxInFlight       int // for all tenants together
}

// of returns a tenant's in-flight limit.
func (l *Limits) of(tenant string) int {
	if n, own := l.InFlightOf[tenant]; own {
		return n
	}
	return l.InFlight
}

// Validate fills in the defaults. If a field is invalid, the error names it.
func (l *Limits) Validate() error {
	for tenant, n := range l.InFlightOf {
		if n < 1 {
			return fmt.Errorf("rpc: InFlightOf %s is %d, want 1 or more", tenant, n)
		}
	}
	return cmp.Or(
		FillDefault("InFlight", &l.InFlight, DefaultInFlight),
		FillDefault("InFlightShared", &l.InFlightShared, DefaultInFlightShared),
		FillDefault("InFlightBesideQuiet", &l.InFlightBesideQuiet, DefaultInFlightBesideQuiet),
		FillDefault("InFlightStrangers", &l.InFlightStrangers, DefaultInFlightStrangers),
		FillDefault("ClientInFlight", &l.ClientInFlight, DefaultClientInFlight),
		FillDefault("ConnInFlight", &l.ConnInFlight, DefaultConnInFlight),
		FillDefault("MaxInFlight", &l.MaxInFlight, DefaultMaxInFlight),
	)
}

// FillDefault sets a zero limit to the given default. It returns an error if the limit is negative.
func FillDefault[T int | time.Duration](name string, limit *T, fallback T) error {
	if *limit < 0 {
		return fmt.Errorf("rpc: %s is %v, want more than 0", name, *limit)
	}
	*limit = cmp.Or(*limit, fallback)
	return nil
}

// LimitsOf returns the limits that apply to a tenant. For "" it returns those of a tenant without an override.
func (a *Gate) LimitsOf(tenant string) *pb.TenantLimits {
	l := a.limits.Load()
	most := l.of(tenant)
	shared := min(most, l.InFlightShared)
	return &pb.TenantLimits{
		InFlight: uint32(most), InFlightShared: uint32(shared), InFlightBesideQuiet: uint32(min(shared, l.InFlightBesideQuiet)),
		InFlightStrangers: uint32(l.InFlightStrangers), InFlightClient: uint32(l.ClientInFlight), SessionsUnleased: lease.MaxUnleased,
	}
}
