// Package auth decides who calls and whether the call is allowed: by token, certificate and
// the table of roles. Every call passes Authenticator.Authenticate before anything else.
package auth

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
)

// Node is what authentication needs of a cluster node.
type Node interface {
	Access() (*access.Table, lease.Calendar)
	Leader() (fsm.Epoch, bool)
	Leading() bool
	ReadStale(fn func(*lease.Book)) fsm.Status
	Peers() []cluster.Peer
	ID() string
}

// Authenticator judges the callers of one node. Its settings are those of rpc.Config.
type Authenticator struct {
	Node           Node
	TokensRequired bool
	BindUser       bool
	PeerName       string
}

// Caller is who a request comes from, as far as the node knows it.
type Caller struct {
	// Name is written into audit trails.
	Name string
	// IP is the address at the other end of the connection. Forwarding headers are
	// never believed: anybody can write one.
	IP string
	// Token is what was shown and accepted; nil while the cluster is open.
	Token *access.Token
	// User is whom the caller is held to, by its token or its certificate; "": anybody.
	User string
}

// Tenant is whom the caller acts for; "" means anybody.
func (c Caller) Tenant() string {
	if c.Token == nil {
		return ""
	}
	return c.Token.Tenant
}

// Authenticate is the one place that decides who calls and whether the method is
// allowed. Every call of either kind passes it before anything else happens. A request
// that leaves its tenant or user open is given that of the caller.
func (a *Authenticator) Authenticate(ctx context.Context, method string, req any) (Caller, error) {
	who := a.CallerAt(ctx)
	table, today := a.Node.Access()
	r, known := Rules[method]
	switch {
	case r.Open:
		return who, nil
	case !known:
		r = Rule{Wide: true} // an admin's
	case !table.Enforced() && a.TokensRequired:
		if _, live := a.Node.Leader(); !live {
			return who, &cluster.NotLeaderError{} // only a leader knows that there is none
		}
		const none = "no token was made yet, and this node serves nobody without one: make the first with seatkeeper acl bootstrap"
		if text, err := bearer(ctx); err == nil {
			return who, a.unknownToken(text, none)
		}
		return who, apierror.BadToken(none)
	}
	if table.Enforced() {
		token, err := a.judgeToken(ctx, table, today)
		if err != nil {
			return who, err
		}
		who.Token, who.Name = token, "token:"+token.ID
		if err := r.judge(token); err != nil {
			return who, err
		}
		if who.User = token.User; who.User != "" {
			who.Name += "(" + who.User + ")"
		}
	}
	if err := a.HoldToCertificate(ctx, &who); err != nil {
		return who, err
	}
	if conn := listener.PeerOf(ctx); conn != nil && !conn.Accepted.Load() {
		conn.Accepted.Store(true)
	}
	return who, who.Bind(r, req)
}

// judgeToken returns the token that a call shows.
func (a *Authenticator) judgeToken(ctx context.Context, table *access.Table, today lease.Calendar) (*access.Token, error) {
	text, err := bearer(ctx)
	if err != nil {
		return nil, err
	}
	token, problem := table.Judge(text, today)
	if token == nil {
		return nil, a.unknownToken(text, problem)
	}
	return token, nil
}

// Recheck says whether the token of a call that lasts is still good: it may have been revoked since
// the call began.
func (a *Authenticator) Recheck(ctx context.Context) error {
	table, today := a.Node.Access()
	if !table.Enforced() {
		return nil
	}
	_, err := a.judgeToken(ctx, table, today)
	return err
}

// CallerAt names a caller by its certificate or else by its address. Of a call that another node
// passes on it is the one who called there.
func (a *Authenticator) CallerAt(ctx context.Context) Caller {
	conn := listener.PeerOf(ctx)
	if conn == nil {
		return Caller{Name: "anonymous@"}
	}
	who := Caller{IP: conn.IP, Name: "anonymous@" + conn.IP}
	if conn.Cert != nil {
		who.Name = "cert:" + conn.Cert.Subject.CommonName
	}
	if Hopped(ctx) && a.isMember(conn) {
		if ip, name := metadataOf(ctx, CallerIPKey), metadataOf(ctx, CallerNameKey); name != "" {
			who.IP, who.Name = ip, name
		}
	}
	return who
}

// isMember says whether a connection comes from another node: by its certificate or, where nodes
// show none, from the address of one. On a machine that runs a node others could say the same, as
// they could speak for it anyhow.
func (a *Authenticator) isMember(conn *listener.Peer) bool {
	if a.PeerName != "" {
		return conn.Cert != nil && a.isNode(conn.Cert)
	}
	return slices.ContainsFunc(a.Node.Peers(), func(p cluster.Peer) bool { return p.IP != "" && p.IP == conn.IP })
}

// judge says whether a token may make the call.
func (r Rule) judge(t *access.Token) error {
	switch {
	case !r.Allows(t.Role):
		return apierror.Forbidden(fmt.Sprintf("a token with the role %s may not do this", t.Role))
	case r.Wide && t.Tenant != "":
		return apierror.Forbidden("this is about the whole cluster: a token of one tenant may not do it")
	}
	return nil
}

// HoldToCertificate holds a client to the user that its certificate names, where the node
// is told to. A request that another node passes on was judged there.
func (a *Authenticator) HoldToCertificate(ctx context.Context, who *Caller) error {
	conn := listener.PeerOf(ctx)
	if !a.BindUser || conn == nil || conn.Cert == nil || a.isNode(conn.Cert) {
		return nil
	}
	name := conn.Cert.Subject.CommonName
	if who.User != "" && who.User != name {
		return apierror.Forbidden(fmt.Sprintf("the token is %.80q's and the certificate %.80q's: use both of one user", who.User, name))
	}
	who.User = name
	return nil
}

// isNode says whether a verified certificate is that of a node of this cluster.
func (a *Authenticator) isNode(c *x509.Certificate) bool {
	return a.PeerName != "" && c.VerifyHostname(a.PeerName) == nil
}

// Bind holds a request to the tenant and the user of the caller.
func (c Caller) Bind(r Rule, req any) error {
	tenant, user := c.Tenant(), c.User
	if tenant == "" && (user == "" || !r.Acts) {
		return nil
	}
	m, ok := req.(proto.Message)
	if !ok {
		return nil
	}
	if err := bindField(m, "tenant", tenant); err != nil {
		return err
	}
	if r.Acts {
		return bindField(m, "user", user)
	}
	return nil
}

// bindField gives a field of a request its only allowed value.
func bindField(m proto.Message, name protoreflect.Name, to string) error {
	msg := m.ProtoReflect()
	f := msg.Descriptor().Fields().ByName(name)
	if to == "" || f == nil || f.Kind() != protoreflect.StringKind {
		return nil
	}
	switch got := msg.Get(f).String(); got {
	case to:
	case "":
		msg.Set(f, protoreflect.ValueOfString(to))
	default:
		return apierror.Forbidden(fmt.Sprintf("you act for %s %.80q only, not for %.80q", name, to, got))
	}
	return nil
}

// unknownToken is the answer to a token that this node does not accept. A node that does
// not lead may not have heard of it yet, so the leader has the last word.
func (a *Authenticator) unknownToken(text, problem string) error {
	if _, _, ok := access.Parse(text); !ok {
		return apierror.BadToken(problem) // nor will the leader
	}
	if epoch, ok := a.Node.Leader(); ok && !a.Node.Leading() && epoch.Node != a.Node.ID() {
		return &cluster.NotLeaderError{Leader: epoch}
	}
	return apierror.BadToken(problem)
}

// bearer is the token of a call. No error ever shows what was sent.
func bearer(ctx context.Context) (string, error) {
	values := metadata.ValueFromIncomingContext(ctx, "authorization")
	switch len(values) {
	case 0:
		return "", apierror.BadToken("this cluster wants a token: send it as \"Authorization: Bearer TOKEN\"")
	case 1:
	default:
		return "", apierror.BadToken("more than one Authorization header")
	}
	scheme, text, ok := strings.Cut(values[0], " ")
	if !ok || !strings.EqualFold(scheme, "Bearer") {
		return "", apierror.BadToken("the Authorization header is not of the form \"Bearer TOKEN\"")
	}
	return strings.TrimSpace(text), nil
}

// Headers and metadata keys by which callers and nodes talk about forwarding.
const (
	ForwardKey = "x-seatkeeper-forward" // "1": forward instead of redirecting
	HopKey     = "x-seatkeeper-hop"     // set between nodes: never forward or gather again
	// Who called the node that forwards: address and name, believed from nodes only.
	CallerIPKey   = "x-seatkeeper-caller-ip"
	CallerNameKey = "x-seatkeeper-caller-bin" // -bin: a name may be of any letters
)

// AsksForward reports whether the caller wants to be forwarded, and was not already.
func AsksForward(ctx context.Context) bool {
	return slices.Contains(metadata.ValueFromIncomingContext(ctx, ForwardKey), "1") && !Hopped(ctx)
}

// Hopped reports whether the call says that it comes from another node.
func Hopped(ctx context.Context) bool {
	return slices.Contains(metadata.ValueFromIncomingContext(ctx, HopKey), "1")
}

// HopMetadata is the metadata of a call to another node on behalf of this call: its token, and the
// mark that ends forwarding.
func HopMetadata(ctx context.Context) metadata.MD {
	out := metadata.Pairs(HopKey, "1")
	if token := metadata.ValueFromIncomingContext(ctx, "authorization"); len(token) > 0 {
		out.Set("authorization", token...)
	}
	return out
}

// metadataOf is the only value of a key; "" if there is none, or another one.
func metadataOf(ctx context.Context, key string) string {
	if values := metadata.ValueFromIncomingContext(ctx, key); len(values) == 1 {
		return values[0]
	}
	return ""
}
