package admission

import (
	"cmp"
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Defaults of Limits.
const (
	// DefaultInFlight requests a tenant may have in flight: so many are served, whoever else is there.
	DefaultInFlight = 60
	// DefaultInFlightShared of them are worked on at once while another tenant is active too; the
	// others wait for their turn. One that fills all its places keeps everybody's batches long and
	// the processors busy; with fewer it still fills them, and another's request waits a third as
	// long.
	DefaultInFlightShared = 16
	// DefaultInFlightBesideQuiet is the same for checkouts and reads while one of the active
	// tenants asks for little (8 at once at most): that one is served as if it were nearly alone,
	// and these places stay empty for a while between requests where processors are busy (see
	// rest). A client that asks for more beside one of its own tenant that does not has no more
	// either. Where nodes are far apart there are more; see usualEntry.
	DefaultInFlightBesideQuiet = 4
	// DefaultClientInFlight requests one client (session, principal or address) may have in flight
	// when its tenant has all it may: half of that, so that others are left something.
	DefaultClientInFlight = 30
	// DefaultConnInFlight requests that ask or read are in flight on one connection, those
	// that wait for seats too. The rest of its streams stays free for renewals.
	DefaultConnInFlight = 1024
	// DefaultMaxInFlight bounds all tenants together, so that many invented tenant
	// names do not get round the limit per tenant.
	DefaultMaxInFlight = 4096
	// DefaultWait is how long a request stands in the line before it is refused: long enough for
	// all that a tenant may have in flight, and shorter than the two seconds for which the SDK waits
	// for an answer, so that nobody takes the node for dead.
	DefaultWait = 1500 * time.Millisecond
	// DefaultInFlightStrangers requests of all tenants that nobody has licensed are worked on
	// at once. They can only be refused; a few places answer them as fast as anybody can read,
	// and half of what one of two active tenants has cannot slow that one down.
	DefaultInFlightStrangers = 8
)

// Limits are how many requests are in flight at once. Gate.SetLimits changes them.
type Limits struct {
	InFlight   int            // of a tenant: worked on, or waiting for their turn while others are there
	InFlightOf map[string]int // the same of the tenants that have a number of their own
	// InFlightShared of them are worked on while another tenant is active, InFlightBesideQuiet
	// checkouts and reads while one of these asks for little.
	InFlightShared, InFlightBesideQuiet int
	// InFlightStrangers are those of all tenants together that nobody has licensed.
	InFlightStrangers int
	ClientInFlight    int // of one client, once its tenant has all it may
	ConnInFlight      int // of one connection
	MaxInFlight       int // of all tenants
}

// of is how many a tenant may have.
func (l *Limits) of(tenant string) int {
	if n, own := l.InFlightOf[tenant]; own {
		return n
	}
	return l.InFlight
}

// Validate fills in the defaults and returns an error that names the wrong field.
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

// FillDefault gives a limit that was left out its default, and refuses a negative one.
func FillDefault[T int | time.Duration](name string, limit *T, fallback T) error {
	if *limit < 0 {
		return fmt.Errorf("rpc: %s is %v, want more than 0", name, *limit)
	}
	*limit = cmp.Or(*limit, fallback)
	return nil
}

// LimitsOf is what a tenant may have; "": one without a number of its own.
func (a *Gate) LimitsOf(tenant string) *pb.TenantLimits {
	l := a.limits.Load()
	most := l.of(tenant)
	shared := min(most, l.InFlightShared)
	return &pb.TenantLimits{
		InFlight: uint32(most), InFlightShared: uint32(shared), InFlightBesideQuiet: uint32(min(shared, l.InFlightBesideQuiet)),
		InFlightStrangers: uint32(l.InFlightStrangers), InFlightClient: uint32(l.ClientInFlight), SessionsUnleased: lease.MaxUnleased,
	}
}
