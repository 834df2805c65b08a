package cli

import (
	"bytes"
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// This file adapts a command to the role and scope of its caller. Only the cluster knows them, so most commands ask only
// after they have been refused. A command that succeeds with the built-in defaults then makes no further request.

// WhoAmI returns the caller's role and scope, or nil if the cluster does not report them soon.
func (c *Conn) WhoAmI(ctx context.Context) *pb.WhoAmIResponse {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	me, err := c.Client.Access().WhoAmI(ctx, &pb.WhoAmIRequest{})
	if err != nil {
		return nil
	}
	return me
}

func (a *App) whoAmI(ctx context.Context) *pb.WhoAmIResponse {
	c, err := DialCluster(a.Cfg.Client, lookupTimeout)
	if err != nil {
		return nil
	}
	defer c.Close()
	return c.WhoAmI(ctx)
}

// TenantIsDefault reports whether no setting has selected a tenant.
func (a *App) TenantIsDefault() bool {
	tenant := a.Cfg.Client.Tenant
	return tenant == "" || tenant == lease.DefaultTenant && a.Cfg.Origin["client.tenant"] == ""
}

// AdoptTenant selects the caller's own tenant, unless a setting has selected one. It reports whether the tenant changed.
// Only commands that do not return a refusal as their error need to call it.
func (a *App) AdoptTenant(ctx context.Context) bool {
	if !a.TenantIsDefault() {
		return false
	}
	tenant := a.whoAmI(ctx).GetTenant()
	if tenant == "" || tenant == a.Cfg.Client.Tenant {
		return false
	}
	a.Cfg.Client.Tenant = tenant
	return true
}

// IsOutOfScope reports whether a request was refused because it named another tenant, user or vendor than the caller's own.
func IsOutOfScope(err error) bool {
	r, ok := errors.AsType[*Refused](APIError(err))
	return ok && (r.Detail == wire.DetailOtherTenant || r.Detail == wire.DetailOtherUser || r.Detail == wire.DetailOtherVendor)
}

// retryInScope runs a command again with the caller's own tenant, if it was refused for the default tenant.
// The first run had no effect, because the cluster refused every request for that tenant.
func (a *App) retryInScope(ctx context.Context, cmd *cobra.Command, err error) error {
	stdinLost := a.stdinUsed && a.stdinData == nil
	if a.Cfg == nil || stdinLost || !IsOutOfScope(err) || !a.AdoptTenant(ctx) {
		return err
	}
	if a.stdinUsed {
		a.Stdin = bytes.NewReader(a.stdinData)
		a.stdinUsed = false
	}
	return cmd.RunE(cmd, cmd.Flags().Args())
}

// offerDetails adds the command that shows why no seat is free to the error, if the caller's role allows that.
func (a *App) offerDetails(ctx context.Context, err error) {
	r, ok := errors.AsType[*Refused](err)
	if !ok || r.Reason != string(lease.NoSeats) || a.Cfg == nil {
		return
	}
	switch me := a.whoAmI(ctx); {
	case me == nil:
	case r.Detail == lease.DetailStaleMirror:
		if !auth.IsClient(me) { // clients do not see the alarms of mirrors
			r.Message += "; run `seatkeeper status` to see the mirror's alarm"
		}
	case auth.SeesHolders(me):
		r.Message += "; run `seatkeeper leases` to see who holds the seats"
	}
}

// NoteOwnRecords tells a user whose access token may list only its own records that the listing omits other users.
func (a *App) NoteOwnRecords(ctx context.Context, c *Conn, what string) {
	if a.Cfg.Client.Token == "" || !a.Tabular() {
		return
	}
	if me := c.WhoAmI(ctx); auth.IsClient(me) && !auth.SeesHolders(me) {
		a.Warnf("your access token can list only the %s of user %s", what, Printable(me.User))
	}
}
