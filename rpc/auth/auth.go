// Package auth authenticates callers by access token and client certificate, and authorizes their calls by role (RBAC).
// Every call passes through Authenticator.Authenticate first.
package auth

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/lease/names"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// Node is the part of a cluster node that authentication uses.
type Node interface {
	Access() (*access.Table, lease.Date)
	Leader() (fsm.Epoch, bool)
	Leading() bool
	ReadStale(fn func(*lease.Ledger)) fsm.Status
	Peers() []cluster.Peer
	ID() string
}

// Authenticator authenticates and authorizes the callers of one node. rpc.Config documents its settings.
type Authenticator struct {
	Node               Node
	TokensRequired     bool
	OnlyNodesBootstrap bool
	BindUser           bool
	PeerName           string

	clients atomic.Pointer[ClientSettings]
}

// Caller identifies the sender of a request.
type Caller struct {
	// Name identifies the caller in the audit log.
	Name string
	// IP is the client's address. IP is normally the remote address of the connection, but a trusted proxy or another
	// node can report a different address. IP is empty if a proxy or node relayed the call without a trustworthy client
	// address.
	IP string
	// relayed is true if the call came through a proxy or another node.
	relayed bool
	// Token is the caller's validated access token, or the stand-in for a caller that is admitted by its network. It is nil
	// while authentication is disabled, and for a caller that has only a secret.
	Token *access.Token
	// Owner is set if the caller was admitted by a session's secret or a borrow token. It is the tenant of those seats.
	Owner string
	// User is set if the caller's access token or certificate is restricted to one user. If User is empty, the caller
	// may act as any user.
	User string
	// boundByFollower is true if the node that forwarded the call has bound it to a user. Only that node saw the certificate.
	boundByFollower bool
	// ShowHolders is true if the caller is a client, and the site lets clients see who holds seats.
	ShowHolders bool
	// loginDomains are the domains in which a login is the same person as the client with the short name.
	loginDomains []string
}

// CallerKey is the context key of the Caller of an authenticated call.
type CallerKey struct{}

// CallerOf returns the caller that the context carries, or the zero Caller.
func CallerOf(ctx context.Context) Caller {
	c, _ := ctx.Value(CallerKey{}).(Caller)
	return c
}

// Person returns the best available name for whoever is behind the caller's credentials.
func (c Caller) Person() string {
	if c.Token == nil {
		return cmp.Or(c.User, c.Name)
	}
	return cmp.Or(c.User, c.Token.Description, c.Name)
}

// TokenID returns the ID of the caller's access token, or "".
func (c Caller) TokenID() string {
	if c.Token == nil {
		return ""
	}
	return c.Token.ID
}

// ProvesUser reports whether the caller's credentials prove the user for whom it acts.
func (c Caller) ProvesUser() bool { return c.User != "" || c.boundByFollower }

// Tenant returns the tenant that the caller is scoped to, or "" if the caller may act for any tenant.
func (c Caller) Tenant() string {
	if c.Token == nil {
		return ""
	}
	return c.Token.Tenant
}

// Authenticate identifies the caller and checks that it may call method. Every gRPC and JSON call passes through it
// first. If the caller is scoped to a tenant, vendor or user that the request does not name, Authenticate adds the name
// to the request. That name also replaces a user that the request marks as a default.
func (a *Authenticator) Authenticate(ctx context.Context, method string, req any) (Caller, error) {
	who := a.CallerAt(ctx)
	table, today := a.Node.Access()
	r, known := Rules[method]
	if dry, ok := req.(interface{ GetDryRun() bool }); ok && dry.GetDryRun() && r.DryRun != nil {
		r.Roles = r.DryRun
	}
	required := table.Enforced() || a.TokensRequired
	lacksToken := required && !hasAuthorization(ctx)
	var token *access.Token
	var tokenErr error
	if lacksToken && table.Enforced() {
		token = a.networkToken(who.IP, r, req)
		lacksToken = token == nil
	}
	if token == nil && table.Enforced() && !r.Open {
		if token, tokenErr = a.validateToken(ctx, table, today); token != nil {
			who.Name = "token:" + token.ID
		}
	}

	if lacksToken && r.Keeps || required && r.Releases && (token == nil || byNetwork(token)) {
		var err error
		if who.Owner, err = a.ownerBySecret(req, r.Keeps && table.Enforced()); err != nil {
			return who, err
		}
	}
	exempt := who.Owner != ""
	switch {
	case method == pb.Access_AclBootstrap_FullMethodName && !table.Enforced():
		return who, a.authorizeBootstrap(ctx, req)
	case r.Open:
		return who, nil
	case lacksToken && method == pb.Seats_Pipeline_FullMethodName && a.mayOpenPipeline(table.Enforced()):
		return who, nil
	case exempt:
	case !known:
		r = Rule{Wide: true} // only admins may call a method that has no rule
	case !table.Enforced() && a.TokensRequired:
		if _, live := a.Node.Leader(); !live {
			return who, &cluster.NotLeaderError{} // without a leader, this node cannot be sure that no token exists
		}
		const none = "this node requires an access token, but none has been created yet; create the first one with `seatkeeper acl bootstrap`"
		if text, err := bearer(ctx); err == nil {
			return who, a.unknownToken(text, badToken(wire.DetailNoTokensYet, none))
		}
		return who, badToken(wire.DetailNoTokensYet, none)
	}
	if table.Enforced() && !exempt {
		if tokenErr != nil {
			return who, tokenErr
		}
		who.Token = token
		who.loginDomains = a.ClientSettings().LoginDomains
		who.ShowHolders = who.IsClient() && a.ClientSettings().ShowHolders
		if err := r.Authorize(token, who.ShowHolders); err != nil {
			if byNetwork(token) {
				err = apierror.BadToken("without an access token, you can only use seats; this call needs an access token with " + r.needs())
			}
			return who, err
		}
		who.User = token.User
		if who.User != "" {
			who.Name += "(" + who.User + ")"
		}
	}
	if err := a.HoldToCertificate(ctx, &who); err != nil {
		return who, err
	}
	if conn := listener.PeerOf(ctx); conn != nil && !conn.Accepted.Load() && !(exempt && r.Releases) {
		conn.Token.Store(who.Token)
		conn.Accepted.Store(true)
	}
	if err := who.Bind(r, req); err != nil {
		return who, err
	}
	if r.Acts && who.IsClient() && strings.HasPrefix(projectOf(req), lease.MirrorProjectPrefix) {
		return who, apierror.Forbidden("projects that begin with " + lease.MirrorProjectPrefix + " are reserved for mirrors; use another project")
	}
	if r.Acts && who.relayed && who.IP == "" {
		return who, a.checkUnknownOrigin(req)
	}
	return who, nil
}

// authorizeBootstrap checks that the caller may create the first access token. The leader sees only a node's certificate on a
// forwarded call, so every node must check this before it forwards one. The handler of a reset checks the proof for that.
func (a *Authenticator) authorizeBootstrap(ctx context.Context, req any) error {
	r, _ := req.(*pb.AclBootstrapRequest)
	if conn := listener.PeerOf(ctx); !a.OnlyNodesBootstrap || r.GetResetAdmin() || conn != nil && a.IsMember(conn) {
		return nil
	}
	return apierror.Forbidden("the first access token needs a node's certificate; run `seatkeeper acl bootstrap` with --client-cert and --client-key, " +
		"or with --reset on the leader's host")
}

// Screen identifies a caller before its request is read, and returns an error if the caller may only make calls that are
// open to everyone. verified is false if the decision needs the leader or the request.
func (a *Authenticator) Screen(ctx context.Context) (who Caller, verified bool, err error) {
	who, err = a.Authenticate(ctx, pb.Access_WhoAmI_FullMethodName, nil)
	if err == nil || who.Token != nil {
		return who, true, nil
	}
	if _, undecided := errors.AsType[*cluster.NotLeaderError](err); undecided {
		return who, false, nil
	}
	if table, _ := a.Node.Access(); !hasAuthorization(ctx) && a.hasExemptSessions(table.Enforced()) {
		return who, false, nil
	}
	return who, false, err
}

func projectOf(req any) string {
	if r, ok := req.(interface{ GetProject() string }); ok {
		return r.GetProject()
	}
	return ""
}

// checkUnknownOrigin handles a request whose client IP address is unknown. The request is refused if the tenant's
// policy has rules about IP addresses, because it could bypass those rules.
func (a *Authenticator) checkUnknownOrigin(req any) error {
	tenant, err := decode.Tenant(req)
	if err != nil {
		return err
	}
	var usesAddresses bool
	a.Node.ReadStale(func(ld *lease.Ledger) { usesAddresses = ld.PolicyUsesAddresses(tenant) })
	if !usesAddresses {
		return nil
	}
	return apierror.Forbidden("the policy has rules about IP addresses, but the client's address is unknown: either a trusted proxy " +
		"sent no X-Forwarded-For or PROXY header, or a node forwarded the request from another address than its gossip address; " +
		"configure the proxy to send the header; if the cluster has no TLS, enabling it lets nodes recognize each other")
}

// validateToken checks the access token of a call and returns its record.
func (a *Authenticator) validateToken(ctx context.Context, table *access.Table, today lease.Date) (*access.Token, error) {
	text, err := bearer(ctx)
	if err != nil {
		return nil, err
	}
	token, problem := table.Judge(text, today)
	switch {
	case problem == access.ProblemExpired:
		return nil, a.unknownToken(text, badToken(wire.DetailTokenExpired, problem))
	case token == nil:
		return nil, a.unknownToken(text, apierror.BadToken(problem))
	}
	return token, nil
}

// Recheck validates the access token of a long-running call again, because the token may have been revoked since the
// call began.
func (a *Authenticator) Recheck(ctx context.Context) error {
	table, today := a.Node.Access()
	if !table.Enforced() {
		return nil
	}
	_, err := a.validateToken(ctx, table, today)
	return err
}

// CallerAt identifies a caller by its certificate, or by its address if it has none. For a call that another node or a
// trusted proxy passed on, it returns the original caller.
func (a *Authenticator) CallerAt(ctx context.Context) Caller {
	conn := listener.PeerOf(ctx)
	if conn == nil {
		return Caller{Name: "anonymous@"}
	}
	ip := a.ClientSettings().Proxies.ClientIP(conn, func() []string { return metadata.ValueFromIncomingContext(ctx, ForwardedForKey) })
	who := Caller{IP: ip, Name: "anonymous@" + cmp.Or(ip, conn.IP), relayed: ip != conn.IP}
	if conn.Cert != nil {
		who.Name = "cert:" + conn.Cert.Subject.CommonName
	}
	if !Hopped(ctx) {
		return who
	}
	who.IP = "" // the connection's address is that of the forwarding node
	who.relayed = true
	// Without TLS, a proxy on a node's host looks like that node, and passes on whatever its client claims.
	proxied := a.PeerName == "" && len(metadata.ValueFromIncomingContext(ctx, ForwardedForKey)) > 0
	if !proxied && a.IsMember(conn) {
		conn.MarkNode()
		if name := metadataOf(ctx, CallerNameKey); name != "" {
			who.IP = metadataOf(ctx, CallerIPKey)
			who.Name = name
			who.boundByFollower = metadataOf(ctx, CallerBoundKey) == "true"
		}
	}
	return who
}

// IsMember reports whether a connection comes from another cluster node. With TLS, IsMember checks the peer's
// certificate. Without TLS, IsMember checks only the source address, so it accepts any process on a node's host.
// Accepting those processes adds no risk, because without TLS they could impersonate the node anyway.
func (a *Authenticator) IsMember(conn *listener.Peer) bool {
	if a.PeerName != "" {
		return conn.Cert != nil && a.isNode(conn.Cert)
	}
	return slices.ContainsFunc(a.Node.Peers(), func(p cluster.Peer) bool { return p.IP != "" && p.IP == conn.IP })
}

// Authorize returns an error unless the access token's role and scope permit the call.
func (r Rule) Authorize(t *access.Token, showHolders bool) error {
	switch asClient, _ := r.clientReads(t, showHolders); {
	case !r.Allows(t.Role) && !asClient:
		return apierror.Forbidden(fmt.Sprintf("an access token with the role %s may not make this call; it needs %s", t.Role, r.needs()))
	case r.Wide && t.Tenant != "" && (!r.Delegated || t.Role != access.Manager):
		return apierror.Forbidden("this call affects the whole cluster, so an access token that is scoped to a tenant may not make it")
	case t.Vendor != "" && r.Vendor == AllVendors:
		return apierror.Forbidden("this call concerns all vendors, so an access token that is bound to a vendor may not make it")
	}
	return nil
}

// HoldToCertificate restricts a client to the user named in its certificate, if BindUser is set. It skips forwarded
// requests, because the forwarding node has already checked them.
func (a *Authenticator) HoldToCertificate(ctx context.Context, who *Caller) error {
	conn := listener.PeerOf(ctx)
	if !a.BindUser || conn == nil || conn.Cert == nil || a.isNode(conn.Cert) {
		return nil
	}
	name := conn.Cert.Subject.CommonName
	if who.User != "" && !(names.Reader{User: who.User}).Owns(name) {
		return apierror.Forbidden(fmt.Sprintf("the access token is for user %.80q, but the client certificate is for %.80q; use a token and a certificate of the same user",
			who.User, name))
	}
	who.User = cmp.Or(who.User, name)
	return nil
}

// isNode reports whether a verified certificate belongs to a node of this cluster.
func (a *Authenticator) isNode(c *x509.Certificate) bool {
	return a.PeerName != "" && c.VerifyHostname(a.PeerName) == nil
}

// Bind restricts a request to the tenant, vendor and user that the caller is scoped to.
func (c Caller) Bind(r Rule, req any) error {
	tenant := c.Tenant()
	user := c.User
	if c.isVendor() && concernsNames(req) {
		return errOnlyTotals
	}
	if c.Vendor() != "" && r.Vendor == VendorInRequest {
		if err := c.bindVendor(req); err != nil {
			return err
		}
	}
	if _, onlyOwn := r.clientReads(c.Token, c.ShowHolders); !onlyOwn && !r.Acts {
		user = ""
	}
	if tenant == "" && user == "" {
		return nil
	}
	m, ok := req.(proto.Message)
	if !ok {
		return nil
	}
	if err := c.bindField(m, "tenant", tenant, wire.DetailOtherTenant); err != nil {
		return err
	}
	if user != "" {
		wire.OmitDefaultUser(m) // this also keeps the leader from replacing the user that a follower has bound
	}
	return c.bindField(m, "user", user, wire.DetailOtherUser)
}

// credentials returns the subject of a sentence about the caller's scope.
func (c Caller) credentials(scope protoreflect.Name) string {
	if scope == "tenant" && byNetwork(c.Token) {
		return "requests from your network"
	}
	return "your credentials"
}

// bindField enforces that a request field has the one value that the caller is allowed to use. An empty field is set to
// that value, and so is another spelling of the user. Any other value is refused with the given detail.
func (c Caller) bindField(m proto.Message, name protoreflect.Name, to, detail string) error {
	msg := m.ProtoReflect()
	f := msg.Descriptor().Fields().ByName(name)
	if to == "" || f == nil || f.Kind() != protoreflect.StringKind {
		return nil
	}
	switch got := msg.Get(f).String(); {
	case got == to:
	case got == "", name == "user" && names.VerifiedUser(to).Matches(names.User(got)):
		msg.Set(f, protoreflect.ValueOfString(to))
	default:
		message := fmt.Sprintf("%s are scoped to %s %.80q, so you cannot act for %.80q; set the %[2]s to %.80[3]q", c.credentials(name), name, to, got)
		return &lease.Refusal{Reason: lease.Forbidden, Detail: detail, Message: message, Final: true}
	}
	return nil
}

// badToken is like apierror.BadToken, for a cause that has a detail.
func badToken(detail, message string) error {
	return &lease.Refusal{Reason: apierror.Unauthenticated, Detail: detail, Message: message, Final: true}
}

// unknownToken returns the refusal of an access token that this node rejects. A follower redirects the caller to the
// leader instead, because the token may be too new to have reached the follower. That also holds without a leader.
func (a *Authenticator) unknownToken(text string, refusal error) error {
	if _, _, ok := access.Parse(text); !ok {
		return refusal // the leader would reject a malformed token too
	}
	switch epoch, known := a.Node.Leader(); {
	case a.Node.Leading():
	case !known:
		return &cluster.NotLeaderError{}
	case epoch.Node != a.Node.ID():
		return &cluster.NotLeaderError{Leader: epoch}
	}
	return refusal
}

// bearer returns the bearer token of a call. The errors never include the value of the Authorization header.
func bearer(ctx context.Context) (string, error) {
	values := metadata.ValueFromIncomingContext(ctx, "authorization")
	switch len(values) {
	case 0:
		return "", badToken(wire.DetailTokenMissing, "this cluster requires an access token; send it as \"Authorization: Bearer TOKEN\"")
	case 1:
	default:
		return "", apierror.BadToken("the request has more than one Authorization header")
	}
	scheme, text, ok := strings.Cut(values[0], " ")
	if !ok || !strings.EqualFold(scheme, "Bearer") {
		return "", apierror.BadToken("the Authorization header is not of the form \"Bearer TOKEN\"")
	}
	text = strings.TrimSpace(text)
	if !connection.In(text) {
		return text, nil
	}
	// A user has only a connection string with which to sign in to the dashboard.
	s, err := connection.Parse(text)
	if err != nil {
		return "", apierror.BadToken(err.Error())
	}
	if s.Token == "" {
		return "", apierror.BadToken("this connection string contains no access token")
	}
	return s.Token, nil
}

// Header and metadata keys that control forwarding.
const (
	ForwardKey = "x-seatkeeper-forward" // "1" asks a follower to forward instead of redirecting
	HopKey     = "x-seatkeeper-hop"     // marks a call between nodes, which must not be passed on again
	// ForwardedForKey lists the addresses that proxies have seen. The header is used only if it comes from a trusted
	// proxy.
	ForwardedForKey = "x-forwarded-for"
	// These keys carry the original caller's address and name. They are trusted only from cluster nodes.
	CallerIPKey   = "x-seatkeeper-caller-ip"
	CallerNameKey = "x-seatkeeper-caller-bin" // the -bin suffix allows non-ASCII names
	// CallerBoundKey says whether the original caller's certificate proves its user.
	CallerBoundKey = "x-seatkeeper-caller-bound"
)

// AsksForward reports whether the caller requested forwarding and the call has not been forwarded already.
func AsksForward(ctx context.Context) bool {
	return slices.Contains(metadata.ValueFromIncomingContext(ctx, ForwardKey), "1") && !Hopped(ctx)
}

// Hopped reports whether the call claims to come from another node.
func Hopped(ctx context.Context) bool {
	return slices.Contains(metadata.ValueFromIncomingContext(ctx, HopKey), "1")
}

// HopMetadata returns the metadata for calling another node on the caller's behalf. The metadata holds the caller's
// access token and a marker that prevents further forwarding.
func HopMetadata(ctx context.Context) metadata.MD {
	out := metadata.Pairs(HopKey, "1")
	if token := metadata.ValueFromIncomingContext(ctx, "authorization"); len(token) > 0 {
		out.Set("authorization", token...)
	}
	return out
}

// OnBehalf is like HopMetadata, but also passes on the caller's address and name.
func (a *Authenticator) OnBehalf(ctx context.Context) metadata.MD {
	at := a.CallerAt(ctx)
	_ = a.HoldToCertificate(ctx, &at) // cannot fail, because the caller has no user yet
	return metadata.Join(HopMetadata(ctx), metadata.Pairs(CallerIPKey, at.IP, CallerNameKey, at.Name, CallerBoundKey, fmt.Sprint(at.User != "")))
}

// metadataOf returns the value of a metadata key, or "" unless the key has exactly one value.
func metadataOf(ctx context.Context, key string) string {
	if values := metadata.ValueFromIncomingContext(ctx, key); len(values) == 1 {
		return values[0]
	}
	return ""
}

// Mint generates a new access token. It stores the ID and digest in t and returns the secret text.
func Mint(t *access.Token) string {
	var id [access.IDBytes]byte
	var secret [access.SecretBytes]byte
	rand.Read(id[:])
	rand.Read(secret[:])
	text := access.Text(id, secret)
	t.ID, t.Digest, _ = access.Parse(text)
	return text
}
