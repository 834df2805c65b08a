package access

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Role determines what an access token may do. The numeric values are stored and must never change.
type Role uint8

const (
	// Viewer has read-only access.
	Viewer Role = 1
	// Operator has read access, and can also kill leases, apply policies and manage seats for other users.
	Operator Role = 2
	// Admin may do everything.
	Admin Role = 3
	// The Vendor role can install and remove licenses, and read the totals of their usage.
	Vendor Role = 4
	// The Client role can check seats out and in.
	Client Role = 5
	// The Mirror role can report the seats and the usage of third-party license servers.
	Mirror Role = 6
	// The Scheduler role can create, extend and cancel bookings.
	Scheduler Role = 7
	// The Join role can only add a node to the cluster. Such a token always expires.
	Join Role = 8
	// The Manager role looks after licenses and seats, and gives users access. It has no power over the cluster.
	Manager Role = 9
	// The Metrics role can only read the metrics.
	Metrics Role = 10
)

// RoleList names all roles, for messages.
const RoleList = "viewer, operator, manager, admin, vendor, client, mirror, scheduler, metrics or join"

var roleNames = map[Role]string{
	Viewer:    "viewer",
	Operator:  "operator",
	Admin:     "admin",
	Vendor:    "vendor",
	Client:    "client",
	Mirror:    "mirror",
	Scheduler: "scheduler",
	Join:      "join",
	Manager:   "manager",
	Metrics:   "metrics",
}

func (r Role) String() string {
	if name, ok := roleNames[r]; ok {
		return name
	}
	return fmt.Sprintf("role %d", uint8(r))
}

// ParseRole returns the role with the given name.
func ParseRole(name string) (Role, error) {
	for r, n := range roleNames {
		if n == name {
			return r, nil
		}
	}
	return 0, fmt.Errorf("unknown role %.40q: use %s", name, RoleList)
}

// Digest is the SHA-256 of a token's text. The text itself is never stored.
type Digest [sha256.Size]byte

// Token is the cluster's record of an access token.
type Token struct {
	// ID is 16 hexadecimal digits.
	ID     string
	Digest Digest
	Role   Role
	// Tenant and User restrict the token to one tenant or user. An empty value means no restriction.
	Tenant, User string
	// Vendor binds a token with the Vendor role to one vendor's licenses and usage. An empty value means all vendors.
	Vendor      string
	Description string
	Created     lease.Date
	// Expires is when the token expires, or 0 if it never does.
	Expires lease.Date
	// Creator is the person who created the token, and CreatorID is the ID of that person's token. Each may be empty.
	Creator, CreatorID string
}

// Expired reports whether the token has expired.
func (t *Token) Expired(now lease.Date) bool { return t.Expires != 0 && now >= t.Expires }

// ManagedRoles returns the roles of the access tokens that this token may create, list and revoke.
func (t *Token) ManagedRoles() []Role {
	switch {
	case t.Role == Admin && t.Tenant == "":
		return []Role{Client, Viewer, Scheduler, Manager, Operator, Vendor, Mirror, Metrics, Admin, Join}
	case t.Role == Manager && t.Tenant == "":
		return []Role{Client, Viewer, Scheduler, Manager}
	case t.Role == Manager:
		return []Role{Client, Viewer, Scheduler}
	}
	return nil
}

// Manages reports whether this token may create, list and revoke another one. A manager manages only tokens that have a
// tenant, so it can never copy itself or gain more rights.
func (t *Token) Manages(other *Token) bool {
	inScope := t.Role == Admin || other.Tenant != "" && (t.Tenant == "" || t.Tenant == other.Tenant)
	return inScope && slices.Contains(t.ManagedRoles(), other.Role)
}

// SignInDescription is the description of the access tokens that single sign-on creates. The text is stored with each
// token, so it must never change.
const SignInDescription = "signed in by OpenID Connect"

// FromSignIn reports whether single sign-on has created the token.
func (t *Token) FromSignIn() bool { return t.Description == SignInDescription }

// These constants define the format of a token's text.
const (
	// IDBytes and SecretBytes are how many random bytes go into a token.
	IDBytes     = 8
	SecretBytes = 32
	prefix      = "skt_" // lets secret scanners detect leaked tokens
	textLen     = len(prefix) + 2*IDBytes + 1 + 2*SecretBytes
)

// Text builds the text of a token from random bytes.
func Text(id [IDBytes]byte, secret [SecretBytes]byte) string {
	return prefix + hex.EncodeToString(id[:]) + "_" + hex.EncodeToString(secret[:])
}

// Parse returns a token's ID and the digest of its whole text.
func Parse(text string) (id string, digest Digest, ok bool) {
	if len(text) != textLen || !strings.HasPrefix(text, prefix) {
		return "", Digest{}, false
	}
	id = text[len(prefix) : len(prefix)+2*IDBytes]
	if text[len(prefix)+2*IDBytes] != '_' {
		return "", Digest{}, false
	}
	var bytes [textLen]byte // a conversion would allocate
	copy(bytes[:], text)
	return id, sha256.Sum256(bytes[:]), true
}
