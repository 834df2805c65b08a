package invariants

import (
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/lease"
)

// A client is a simulated license client with one session.
type client struct {
	number int
	tenant string
	who    lease.Principal
}

// session returns a session reference for a request without a sequence number.
func (c client) session() lease.SessionRef { return generator.Session(c.number) }

func (c client) checkout(items ...lease.Item) lease.Checkout {
	return lease.Checkout{Tenant: c.tenant, Session: c.session(), Principal: c.who, Items: items}
}

func (c client) borrow(item lease.Item, term time.Duration) lease.Borrow {
	return lease.Borrow{Tenant: c.tenant, Session: c.session(), Principal: c.who, Item: item, For: term}
}

func (c client) checkIn() lease.CheckIn { return lease.CheckIn{Session: c.session()} }

func (c client) renew() lease.Renew { return lease.Renew{Session: c.session()} }

// job returns the ID under which the client books seats for its job.
func (c client) job() string { return fmt.Sprint("job-", c.number) }

func (c client) book(items ...lease.Item) lease.MakeBooking {
	return lease.MakeBooking{Tenant: c.tenant, ID: c.job(), Items: items, For: 48 * time.Hour, Only: c.who}
}

func (c client) cancel() lease.CancelBooking {
	return lease.CancelBooking{Tenant: c.tenant, ID: c.job()}
}
