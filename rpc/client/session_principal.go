package client

import (
	"cmp"
	"context"
	"os"
	"sync"

	"github.com/seatkeeper/seatkeeper/internal/account"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// A program that sets no user sends its login name, and marks it as a default. The cluster replaces that name if the
// credentials are scoped to a user.

// fillPrincipal sets an empty User or Host in p to that of this process.
func fillPrincipal(p lease.Principal) lease.Principal {
	here := whoAmI()
	p.User = cmp.Or(p.User, here.User)
	p.Host = cmp.Or(p.Host, here.Host)
	return p
}

var whoAmI = sync.OnceValue(func() lease.Principal {
	host, err := os.Hostname()
	if err != nil {
		host = ""
	}
	return lease.Principal{User: shortName(account.Current().Name), Host: shortName(host)}
})

// shortName truncates a name to the maximum length that the cluster accepts.
func shortName(s string) string { return s[:min(len(s), lease.MaxNameLen)] }

// noteOwnUser handles a seat that was borrowed under another name than the login name. If that name is the user of the
// client's credentials, noteOwnUser records this in the seat's file, so that programs can use the seat offline.
func (c *Client) noteOwnUser(ctx context.Context, seat *BorrowedSeat) {
	login := whoAmI().User
	owner := seat.claims().User
	if owner == "" || owner == seat.userFor(login) {
		return
	}
	ctx, cancel := briefly(ctx)
	defer cancel()
	if me, err := c.Access().WhoAmI(ctx, &pb.WhoAmIRequest{}); err == nil && me.GetUser() == owner {
		_ = seat.amend(func(f *savedSeat) { f.Asked.Holder.User = login }) // if this fails, the next checkout asks again
	}
}
