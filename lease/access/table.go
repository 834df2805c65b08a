package access

import (
	"crypto/subtle"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/seatkeeper/seatkeeper/lease"
)

// MaxTokens limits the number of access tokens. Each token takes about 350 bytes on every node.
const MaxTokens = 150_000

// resetHeadroom is how many admin tokens a reset may create beyond the capacity. Without this headroom, an operator who
// lost the admin token while the table was full could never regain access.
const resetHeadroom = 10

// Capacity says how many access tokens a table holds.
type Capacity struct {
	Tokens int
	// reserve is the number of further places for the tokens that keep the cluster itself running.
	reserve int
}

// CapacityAt returns the capacity under the rules of a log version.
func CapacityAt(logVersion uint32) Capacity {
	if logVersion < 7 {
		return Capacity{Tokens: 10_000}
	}
	return Capacity{Tokens: MaxTokens, reserve: 100}
}

// limitFor returns the size of a table that has no room for the token.
func (c Capacity) limitFor(x *Token) int {
	if x.Role == Join || x.Role == Admin && x.Tenant == "" {
		return c.Tokens + c.reserve
	}
	return c.Tokens
}

// Enforced reports whether calls require an access token, which is the case once the first token exists. The
// last admin token cannot be revoked, so authentication cannot be disabled again.
func (t *Table) Enforced() bool { return t.Len() > 0 }

// ProblemExpired is the problem that Judge returns for an access token that has expired.
const ProblemExpired = "the access token has expired: ask an admin for a new one"

// Judge authenticates the text of an access token. It returns the token, or nil and the reason for rejecting
// it. Digests are compared in constant time.
func (t *Table) Judge(text string, now lease.Date) (token *Token, problem string) {
	id, digest, ok := Parse(text)
	if !ok {
		return nil, "the credential is not a valid access token"
	}
	found := t.Find(id)
	switch {
	case found == nil || subtle.ConstantTimeCompare(found.Digest[:], digest[:]) != 1:
		return nil, "unknown access token: it was revoked or belongs to another cluster"
	case found.Expired(now):
		return nil, ProblemExpired
	}
	return found, ""
}

// Create is like CreateWithin with the capacity of the latest log version.
func (t *Table) Create(x Token, first bool, now lease.Date) (*Table, *lease.Refusal) {
	return t.CreateWithin(CapacityAt(lease.LatestLogVersion), x, first, now)
}

// CreateWithin adds an access token. If the "first" argument is true, the token must be an admin token and the table must be
// empty. Adding the same token again changes nothing.
func (t *Table) CreateWithin(c Capacity, x Token, first bool, now lease.Date) (*Table, *lease.Refusal) {
	x.Created = now
	if old := t.Find(x.ID); old != nil {
		if old.Digest == x.Digest {
			return t, nil // the request is a retry
		}
		return t, refuse(lease.Invalid, "an access token with this ID already exists: create another token")
	}
	unrestrictedAdmin := x.Role == Admin && x.Tenant == "" && x.User == "" && x.Expires == 0
	switch {
	case first && t.Enforced():
		return t, refuse(lease.Forbidden, "authentication is already enabled: ask an admin for an access token, or run seatkeeper token create with an admin token; if all admin tokens are lost, run seatkeeper acl bootstrap --reset on the leader's machine")
	case first && !unrestrictedAdmin:
		return t, refuse(lease.Invalid, "the first access token must be an admin token without a tenant, user or expiry")
	case !first && !t.Enforced():
		return t, refuse(lease.Invalid, "authentication is not enabled: create the first access token with seatkeeper acl bootstrap")
	case t.Len() >= c.limitFor(&x):
		return t, refuse(lease.Invalid, "the cluster already has %d access tokens and cannot store more: revoke those that are not needed", c.limitFor(&x))
	}
	if problem := x.check(now); problem != "" {
		return t, refuse(lease.Invalid, "%s", problem)
	}
	return t.changed(&x, (*tree).with), nil
}

// Reset is like ResetWithin with the capacity of the latest log version.
func (t *Table) Reset(x Token, now lease.Date) (*Table, *lease.Refusal) {
	return t.ResetWithin(CapacityAt(lease.LatestLogVersion), x, now)
}

// ResetWithin adds an admin token when all other admin tokens have been lost. The caller must already have verified that the
// operator has access to the leader's machine. Existing tokens are kept, so that they can be listed and revoked.
// Adding the same token again changes nothing.
func (t *Table) ResetWithin(c Capacity, x Token, now lease.Date) (*Table, *lease.Refusal) {
	x.Created = now
	switch old := t.Find(x.ID); {
	case old != nil && old.Digest == x.Digest:
		return t, nil // the request is a retry
	case old != nil:
		return t, refuse(lease.Invalid, "an access token with this ID already exists: create another token")
	case !x.isPermanentAdmin() || x.User != "":
		return t, refuse(lease.Invalid, "a reset must create an admin token without a tenant, user or expiry")
	case t.Len() >= c.limitFor(&x)+resetHeadroom:
		return t, refuse(lease.Invalid, "the cluster already has %d access tokens and cannot store more: revoke expired tokens first", t.Len())
	}
	if problem := x.check(now); problem != "" {
		return t, refuse(lease.Invalid, "%s", problem)
	}
	return t.changed(&x, (*tree).with), nil
}

func (x *Token) check(now lease.Date) string {
	if len(x.ID) != 2*IDBytes || x.Digest == (Digest{}) {
		return "an access token needs an ID and a digest"
	}
	if _, ok := roleNames[x.Role]; !ok {
		return "an access token needs a role: viewer, operator, manager, admin, vendor, client, mirror, scheduler or join"
	}
	for _, field := range [...]struct{ name, text string }{{"tenant", x.Tenant}, {"user", x.User}, {"vendor", x.Vendor}, {"description", x.Description}} {
		if len(field.text) > lease.MaxNameLen || strings.ContainsFunc(field.text, unicode.IsControl) {
			return fmt.Sprintf("the %s must have at most %d bytes and no control characters", field.name, lease.MaxNameLen)
		}
	}
	if x.Vendor != "" && x.Role != Vendor {
		return fmt.Sprintf("an access token with the role %s cannot be bound to a vendor: use the role vendor, or omit the vendor", x.Role)
	}
	if x.Vendor == lease.UnknownVendor {
		return fmt.Sprintf("an access token cannot be bound to the vendor %q, because that name stands for the mirrored pools of all unidentified vendors", x.Vendor)
	}
	scoped := x.Tenant != "" || x.User != ""
	if x.Role == Join && (x.Expires == 0 || scoped) {
		return "a join token needs an expiry, and cannot be scoped to a tenant or user"
	}
	if x.Expired(now) {
		return "the access token's expiry is in the past"
	}
	return ""
}

// Revoke removes an access token. It refuses to remove the last permanent cluster-wide admin token, because
// that would lock out all administrators.
func (t *Table) Revoke(id string, now lease.Date) (*Table, *lease.Refusal) {
	x := t.Find(id)
	if x == nil {
		return t, UnknownToken(id)
	}
	if x.isPermanentAdmin() {
		left := 0
		for other := range t.OfTenant("") {
			if other.isPermanentAdmin() {
				left++
			}
		}
		if left == 1 {
			return t, refuse(lease.Forbidden, "cannot revoke the last cluster-wide admin token that never expires: create another one first")
		}
	}
	return t.changed(x, (*tree).without), nil
}

func (x *Token) isPermanentAdmin() bool { return x.Role == Admin && x.Tenant == "" && x.Expires == 0 }

// AllowsJoin refuses unless the ID belongs to a valid join token.
func (t *Table) AllowsJoin(id string, now lease.Date) *lease.Refusal {
	x := t.Find(id)
	if x == nil || x.Role != Join {
		return refuse(lease.Forbidden, "a node needs a valid join token: create one with seatkeeper token create --role join")
	}
	if x.Expired(now) {
		return refuse(lease.Forbidden, "the join token has expired: create a new one with seatkeeper token create --role join")
	}
	return nil
}

// Load builds a table from the tokens in a snapshot.
func Load(list []Token) (*Table, error) {
	byID := make(map[string]*Token, len(list))
	for i := range list {
		x := list[i]
		if problem := x.check(min(0, x.Expires)); problem != "" || byID[x.ID] != nil {
			return nil, fmt.Errorf("snapshot: access token %d is invalid or a duplicate", i)
		}
		byID[x.ID] = &x
	}
	if len(list) > 0 && !slices.ContainsFunc(list, func(x Token) bool { return x.isPermanentAdmin() }) {
		return nil, fmt.Errorf("snapshot: no access token is a permanent cluster-wide admin token (%d checked)", len(list))
	}
	return tableOf(slices.Collect(maps.Values(byID))), nil
}

// After returns the access tokens to use after a restore. If the backup comes from the same cluster, the current
// tokens are kept, because a restore must not bring back revoked tokens. If the backup comes from another cluster, the
// two sets of tokens are merged, so the result may exceed MaxTokens. Join tokens are never restored.
func (t *Table) After(backup *Table, same bool) *Table {
	if same && t.Enforced() || !backup.Enforced() {
		return t
	}
	merged := slices.Collect(t.All())
	for x := range backup.All() {
		if x.Role != Join && t.Find(x.ID) == nil {
			merged = append(merged, x)
		}
	}
	return tableOf(merged).WithRevoked(slices.Concat(backup.Revoked(), t.Revoked())...)
}

func refuse(reason lease.Reason, format string, args ...any) *lease.Refusal {
	return &lease.Refusal{Reason: reason, Message: fmt.Sprintf(format, args...), Final: true}
}

// UnknownToken returns the refusal for an ID that no access token has.
func UnknownToken(id string) *lease.Refusal {
	return refuse(lease.Invalid, "no access token has the ID %.40q", id)
}
