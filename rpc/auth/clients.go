package auth

import (
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/lease/names"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// This file decides what callers with the role client may read.

// ClientSettings says what a site allows its clients.
type ClientSettings struct {
	Networks Networks
	// Proxies may report a client's address with X-Forwarded-For or the PROXY protocol.
	Proxies listener.Proxies
	// ShowHolders lets clients list the leases and queue entries of other users.
	ShowHolders bool
	// TokensPerTenant is the number of access tokens up to which managers can create them for one tenant. 0 means
	// DefaultTokensPerTenant.
	TokensPerTenant int
	// HideNodeAlarms hides the alarms about nodes from callers that are scoped to a tenant.
	HideNodeAlarms bool
	// PublicAddresses replace the members' addresses in connection strings. Each has the form host:port. With SystemCA,
	// the strings have no fingerprints.
	PublicAddresses []string
	SystemCA        bool
	// LoginDomains are the domains of the site's own logins.
	LoginDomains []string
}

// DefaultTokensPerTenant keeps a few tenants from using up the cluster's access tokens.
const DefaultTokensPerTenant = 1000

// SetClientSettings replaces the settings for future calls.
func (a *Authenticator) SetClientSettings(s ClientSettings) { a.clients.Store(&s) }

// ClientSettings returns the current settings.
func (a *Authenticator) ClientSettings() ClientSettings {
	if s := a.clients.Load(); s != nil {
		return *s
	}
	return ClientSettings{}
}

// ClientScope says which records of a listing a client may read. The request of such a listing has a user field.
type ClientScope uint8

const (
	// OwnRecords marks a listing that a client may read for the user that its access token is scoped to.
	OwnRecords ClientScope = iota + 1
	// Holders is like OwnRecords, but ShowHolders opens the listing to all clients, for all users.
	Holders
)

// clientReads reports whether a token with the role client may read a listing, and whether only for its own user.
func (r Rule) clientReads(t *access.Token, showHolders bool) (allowed, onlyOwn bool) {
	switch {
	case t == nil || t.Role != access.Client || r.Clients == 0:
		return false, false
	case r.Clients == Holders && showHolders:
		return true, false
	}
	return t.User != "", true
}

// MayCall reports whether the caller that a WhoAmI response describes may call a method.
func MayCall(me *pb.WhoAmIResponse, method string) bool {
	return !me.GetEnforced() || Rules[method].Authorize(tokenOf(me), me.GetShowHolders()) == nil
}

// SeesHolders reports whether the caller that a WhoAmI response describes may list the leases of other users.
func SeesHolders(me *pb.WhoAmIResponse) bool {
	const method = pb.Cluster_Leases_FullMethodName
	_, onlyOwn := Rules[method].clientReads(tokenOf(me), me.GetShowHolders())
	return MayCall(me, method) && !onlyOwn
}

// IsClient reports whether the caller that a WhoAmI response describes has the role client.
func IsClient(me *pb.WhoAmIResponse) bool { return tokenOf(me).Role == access.Client }

func tokenOf(me *pb.WhoAmIResponse) *access.Token {
	role, _ := access.ParseRole(me.GetRole()) // an unknown role may call nothing
	return &access.Token{Role: role, Tenant: me.GetTenant(), User: me.GetUser(), Vendor: me.GetVendor()}
}

// IsClient reports whether the caller has the role client.
func (c Caller) IsClient() bool { return c.Token != nil && c.Token.Role == access.Client }

// Reader returns the client's own identity, which decides whose records it may read.
func (c Caller) Reader() names.Reader {
	return names.Reader{User: c.Token.User, LoginDomains: c.loginDomains}
}

// OnlyOwn returns the restriction of a listing for a user, or nil. A client that asks for its own name gets no namesake's records.
func (c Caller) OnlyOwn(user string) func(lease.Principal) bool {
	if !c.IsClient() || !c.Reader().Owns(user) {
		return nil
	}
	return func(who lease.Principal) bool { return c.Reader().Owns(who.User) }
}

// redactForClient removes what a client may not know about other users. Even if it may see who holds seats, it does not
// get the values with which it could pose as the holder.
func (c Caller) redactForClient(response any) {
	switch r := response.(type) {
	case *pb.LeasesResponse:
		for _, l := range r.Leases {
			if !c.Reader().Owns(l.User) {
				l.SessionId = ""
				l.FencingToken = 0
			}
		}
	case *pb.QueueListResponse:
		for _, p := range r.Places {
			if !c.Reader().Owns(p.User) {
				p.SessionId = ""
				p.Booking = ""
				p.Books = ""
			}
		}
	case *pb.StatusResponse:
		for _, a := range r.ActiveAlarms {
			a.Advice = "" // it is for administrators
			a.Steps = nil
			a.Page = ""
		}
	}
}

// Alarms returns the alarms as the caller may read them. A client or a vendor gets no alarms that can name other users or
// their jobs, and no advice about commands, because that advice is for administrators.
func (c Caller) Alarms(all []lease.Alarm) (shown []lease.Alarm) {
	if !c.IsClient() && !c.isVendor() {
		return all
	}
	for _, a := range all {
		if a.Kind == lease.AlarmBookingUnused || a.Kind == lease.AlarmMirror || a.Kind == lease.AlarmFenceLifted && c.isVendor() {
			continue
		}
		clauses := strings.Split(a.Text, "; ")
		advice := slices.DeleteFunc(clauses[1:], func(clause string) bool { return strings.Contains(clause, "seatkeeper ") })
		a.Text = strings.Join(clauses[:1+len(advice)], "; ")
		shown = append(shown, a)
	}
	return shown
}
