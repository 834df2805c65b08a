package access

import (
	"cmp"
	"crypto/subtle"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/seatkeeper/seatkeeper/lease"
)

// MaxTokens limits the number of access tokens. Each token takes about 300 bytes on every node, and a
// typical installation has a few dozen. To identify each end user, use client certificates instead.
const MaxTokens = 10_000

// resetHeadroom is how many admin tokens a reset may create beyond MaxTokens. Without this headroom, an operator who
// lost the admin token while the table was full could never regain access.
const resetHeadroom = 10

// Table holds all access tokens of a cluster. A nil table is empty.
type Table struct{ tokens map[string]*Token }

// Enforced reports whether calls require an access token, which is the case once the first token exists. The
// last admin token cannot be revoked, so authentication cannot be disabled again.
func (t *Table) Enforced() bool { return t != nil && len(t.tokens) > 0 }

// ProblemExpired is the problem that Judge returns for an access token that has expired.
const ProblemExpired = "the access token has expired: ask an admin for a new one"

// Judge authenticates the text of an access token. It returns the token, or nil and the reason for rejecting
// it. Digests are compared in constant time.
func (t *Table) Judge(text string, now lease.Date) (token *Token, problem string) {
	id, digest, ok := Parse(text)
	if !ok {
		return nil, "the credential is not a valid access token"
	}
	var found *Token
	if t != nil {
		found = t.tokens[id]
	}
	switch {
	case found == nil || subtle.ConstantTimeCompare(found.Digest[:], digest[:]) != 1:
		return nil, "unknown access token: it was revoked or belongs to another cluster"
	case found.Expired(now):
		return nil, ProblemExpired
	}
	return found, ""
}

// Create adds an access token. If the "first" argument is true, the token must be an admin token and the table must be
// empty. Adding the same token again changes nothing.
func (t *Table) Create(x Token, first bool, now lease.Date) (*Table, *lease.Refusal) {
	if t == nil {
		t = &Table{}
	}
	x.Created = now
	if old := t.tokens[x.ID]; old != nil {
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
	case len(t.tokens) >= MaxTokens:
		return t, refuse(lease.Invalid, "the cluster already has %d access tokens and cannot store more: revoke expired tokens first", MaxTokens)
	}
	if problem := x.check(now); problem != "" {
		return t, refuse(lease.Invalid, "%s", problem)
	}
	return t.with(x), nil
}

// Reset adds an admin token when all other admin tokens have been lost. The caller must already have verified that the
// operator has access to the leader's machine. Existing tokens are kept, so that they can be listed and revoked.
// Adding the same token again changes nothing.
func (t *Table) Reset(x Token, now lease.Date) (*Table, *lease.Refusal) {
	if t == nil {
		t = &Table{}
	}
	x.Created = now
	switch old := t.tokens[x.ID]; {
	case old != nil && old.Digest == x.Digest:
		return t, nil // the request is a retry
	case old != nil:
		return t, refuse(lease.Invalid, "an access token with this ID already exists: create another token")
	case !x.isPermanentAdmin() || x.User != "":
		return t, refuse(lease.Invalid, "a reset must create an admin token without a tenant, user or expiry")
	case len(t.tokens) >= MaxTokens+resetHeadroom:
		return t, refuse(lease.Invalid, "the cluster already has %d access tokens and cannot store more: revoke expired tokens first", len(t.tokens))
	}
	if problem := x.check(now); problem != "" {
		return t, refuse(lease.Invalid, "%s", problem)
	}
	return t.with(x), nil
}

func (t *Table) with(x Token) *Table {
	next := &Table{tokens: maps.Clone(t.tokens)}
	if next.tokens == nil {
		next.tokens = map[string]*Token{}
	}
	next.tokens[x.ID] = &x
	return next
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
	if t == nil || t.tokens[id] == nil {
		return t, UnknownToken(id)
	}
	if x := t.tokens[id]; x.isPermanentAdmin() {
		left := 0
		for _, other := range t.tokens {
			if other.isPermanentAdmin() {
				left++
			}
		}
		if left == 1 {
			return t, refuse(lease.Forbidden, "cannot revoke the last cluster-wide admin token that never expires: create another one first")
		}
	}
	next := &Table{tokens: maps.Clone(t.tokens)}
	delete(next.tokens, id)
	return next, nil
}

func (x *Token) isPermanentAdmin() bool { return x.Role == Admin && x.Tenant == "" && x.Expires == 0 }

// AllowsJoin refuses unless the ID belongs to a valid join token.
func (t *Table) AllowsJoin(id string, now lease.Date) *lease.Refusal {
	if t == nil || t.tokens[id] == nil || t.tokens[id].Role != Join {
		return refuse(lease.Forbidden, "a node needs a valid join token: create one with seatkeeper token create --role join")
	}
	if t.tokens[id].Expired(now) {
		return refuse(lease.Forbidden, "the join token has expired: create a new one with seatkeeper token create --role join")
	}
	return nil
}

// List returns all tokens, the oldest first.
func (t *Table) List() []Token {
	if t == nil {
		return nil
	}
	list := make([]Token, 0, len(t.tokens))
	for _, x := range t.tokens {
		list = append(list, *x)
	}
	slices.SortFunc(list, func(a, b Token) int {
		return cmp.Or(cmp.Compare(a.Created, b.Created), strings.Compare(a.ID, b.ID))
	})
	return list
}

// Expiring returns the tokens that have an expiry date, in no particular order.
func (t *Table) Expiring() iter.Seq[Token] {
	return func(yield func(Token) bool) {
		if t == nil {
			return
		}
		for _, x := range t.tokens {
			if x.Expires != 0 && !yield(*x) {
				return
			}
		}
	}
}

// Load builds a table from the tokens in a snapshot.
func Load(list []Token) (*Table, error) {
	t := &Table{tokens: make(map[string]*Token, len(list))}
	for i := range list {
		x := list[i]
		if problem := x.check(min(0, x.Expires)); problem != "" || t.tokens[x.ID] != nil {
			return nil, fmt.Errorf("snapshot: access token %d is invalid or a duplicate", i)
		}
		t.tokens[x.ID] = &x
	}
	if len(list) > 0 && !slices.ContainsFunc(list, func(x Token) bool { return x.isPermanentAdmin() }) {
		return nil, fmt.Errorf("snapshot: no access token is a permanent cluster-wide admin token (%d checked)", len(list))
	}
	return t, nil
}

// After returns the access tokens to use after a restore. If the backup comes from the same cluster, the current
// tokens are kept, because a restore must not bring back revoked tokens. If the backup comes from another cluster, the
// two sets of tokens are merged, so the result may exceed MaxTokens. Join tokens are never restored.
func (t *Table) After(backup *Table, same bool) *Table {
	if same && t.Enforced() || !backup.Enforced() {
		return t
	}
	next := &Table{tokens: maps.Clone(backup.tokens)}
	maps.DeleteFunc(next.tokens, func(_ string, x *Token) bool { return x.Role == Join })
	if t != nil {
		maps.Copy(next.tokens, t.tokens)
	}
	return next
}

func refuse(reason lease.Reason, format string, args ...any) *lease.Refusal {
	return &lease.Refusal{Reason: reason, Message: fmt.Sprintf(format, args...), Final: true}
}

// UnknownToken returns the refusal for an ID that no access token has.
func UnknownToken(id string) *lease.Refusal {
	return refuse(lease.Invalid, "no access token has the ID %.40q", id)
}
