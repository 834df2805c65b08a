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
	// DefaultInFlightShared is how many of a tenant's requests run at once while another tenant is active. The tenant's
	// further requests wait in a queue. Without this limit, one busy tenant would make every Raft log entry large and
	// keep the CPUs busy. The limit still lets a busy tenant batch its requests efficiently, and cuts the wait of other
	// tenants to a third.
	DefaultInFlightShared = 16
	// DefaultInFlightBesideQuiet is how many checkouts and reads a busy tenant may run at once while a lightly loaded
	// ("quiet") tenant is active. A tenant is lightly loaded if it has at most 8 checkouts and reads in flight. With
	// this limit, a lightly loaded tenant gets almost the latency of an idle node. The same limit protects a lightly
	// loaded client from the busy clients of its tenant. When the CPUs are busy, the busy tenant must also pause
	// briefly between requests (see throttle). The limit grows when Raft commits are slow (see localCommitTime).
	DefaultInFlightBesideQuiet = 4
	// DefaultClientInFlight is how many requests one client may have in flight while its tenant is at its limit. The
	// value is half of DefaultInFlight, so that one client leaves half of the tenant's capacity to the other clients.
	DefaultClientInFlight = 30
	// DefaultConnInFlight is how many checkouts and reads may be in flight on one connection, including some of those that
	// wait for seats. The connection's remaining streams stay free for renewals.
	DefaultConnInFlight = 1024
	// DefaultMaxInFlight limits the requests of all tenants together. A caller therefore cannot bypass the per-tenant
	// limit by using many tenant names.
	DefaultMaxInFlight = 4096
	// DefaultWait is how long a request stays in the admission queue before it is refused. The wait is long enough for
	// the node to serve all requests that are within the tenant's limit. The wait is also shorter than the SDK's
	// two-second timeout, so that clients do not conclude that the node is down.
	DefaultWait = 1500 * time.Millisecond
	// DefaultInFlightStrangers is how many requests may run at once for all unknown tenants together. Unknown tenants
	// have no license, so their requests are always denied and need little capacity. The value is half of
	// DefaultInFlightShared, so that unknown tenants cannot slow down a real tenant.
	DefaultInFlightStrangers = 8
)

// Limits sets how many requests may be in flight at once. Gate.SetLimits changes them at run time.
type Limits struct {
	InFlight   int            // per tenant, including requests that are queued because of contention
	InFlightOf map[string]int // overrides InFlight for individual tenants
	// InFlightShared limits a tenant's running requests while another tenant is active. InFlightBesideQuiet limits a
	// tenant's running checkouts and reads while a lightly loaded tenant is active.
	InFlightShared, InFlightBesideQuiet int
	// InFlightStrangers is the shared limit of all tenants that have no license or access token.
	InFlightStrangers int
	ClientInFlight    int // per client, while its tenant is at its limit
	ConnInFlight      int // per connection
	MaxInFlight       int // for all tenants together
}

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

// FillDefault replaces a limit of 0 with the given default. It returns an error if the limit is negative.
func FillDefault[T int | time.Duration](name string, limit *T, fallback T) error {
	if *limit < 0 {
		return fmt.Errorf("rpc: %s is %v, want more than 0", name, *limit)
	}
	*limit = cmp.Or(*limit, fallback)
	return nil
}

// ConnInFlight returns the current value of Limits.ConnInFlight.
func (a *Gate) ConnInFlight() int { return a.limits.Load().ConnInFlight }

// LimitsOf returns the limits that apply to a tenant. If the tenant name is empty, LimitsOf returns the limits that
// apply to tenants by default.
func (a *Gate) LimitsOf(tenant string) *pb.TenantLimits {
	l := a.limits.Load()
	most := l.of(tenant)
	shared := min(most, l.InFlightShared)
	return &pb.TenantLimits{
		InFlight: uint32(most), InFlightShared: uint32(shared), InFlightBesideQuiet: uint32(min(shared, l.InFlightBesideQuiet)),
		InFlightStrangers: uint32(l.InFlightStrangers), InFlightClient: uint32(l.ClientInFlight), SessionsUnleased: lease.MaxUnleased,
	}
}
