package access

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Table holds all access tokens of a cluster. A nil table is empty. Callers must not change the tokens that it returns.
type Table struct {
	byID, byTenant *tree
	// byExpiry has only the tokens that expire.
	byExpiry *tree
	revoked  []uint64 // see Revoked
}

func compareIDs(a, b *Token) int { return strings.Compare(a.ID, b.ID) }

func compareTenants(a, b *Token) int {
	return cmp.Or(strings.Compare(a.Tenant, b.Tenant), compareIDs(a, b))
}

func compareExpiries(a, b *Token) int {
	return cmp.Or(cmp.Compare(a.Expires, b.Expires), compareIDs(a, b))
}

// CompareAges orders tokens from the oldest to the newest.
func CompareAges(a, b *Token) int { return cmp.Or(cmp.Compare(a.Created, b.Created), compareIDs(a, b)) }

// tableOf returns a table of tokens that have different IDs. It reorders the list.
func tableOf(list []*Token) *Table {
	t := &Table{byID: treeOf(list, compareIDs), byTenant: treeOf(list, compareTenants)}
	t.byExpiry = treeOf(slices.DeleteFunc(list, func(x *Token) bool { return x.Expires == 0 }), compareExpiries)
	return t
}

// indexes returns a copy of the table, which may be nil.
func (t *Table) indexes() Table {
	if t == nil {
		return Table{}
	}
	return *t
}

// changed returns the table after a token was added to or removed from each index.
func (t *Table) changed(x *Token, change func(*tree, *Token, order) *tree) *Table {
	next := t.indexes()
	next.byID = change(next.byID, x, compareIDs)
	next.byTenant = change(next.byTenant, x, compareTenants)
	if x.Expires != 0 {
		next.byExpiry = change(next.byExpiry, x, compareExpiries)
	}
	return &next
}

// Len returns the number of tokens.
func (t *Table) Len() int { return t.indexes().byID.len() }

// Find returns the token with the ID, or nil.
func (t *Table) Find(id string) *Token {
	if x := t.indexes().byID.first(func(x *Token) bool { return x.ID >= id }); x != nil && x.ID == id {
		return x
	}
	return nil
}

// All returns the tokens in the order of their IDs.
func (t *Table) All() iter.Seq[*Token] { return t.indexes().byID.from(anyToken) }

// List returns all tokens, the oldest first.
func (t *Table) List() (list []Token) {
	list = slices.Grow(list, t.Len())
	for _, x := range slices.SortedFunc(t.All(), CompareAges) {
		list = append(list, *x)
	}
	return list
}

// OfTenant returns the tokens that are scoped to a tenant. The empty name selects those that have no tenant.
func (t *Table) OfTenant(tenant string) iter.Seq[*Token] {
	return func(yield func(*Token) bool) {
		for x := range t.indexes().byTenant.from(func(x *Token) bool { return x.Tenant >= tenant }) {
			if x.Tenant != tenant || !yield(x) {
				return
			}
		}
	}
}

// Tenants returns the tenants that have tokens and whose names come after the given one, in order.
func (t *Table) Tenants(after string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for last := after; ; {
			x := t.indexes().byTenant.first(func(x *Token) bool { return x.Tenant > last })
			if x == nil || !yield(x.Tenant) {
				return
			}
			last = x.Tenant
		}
	}
}

// Expiring returns the tokens that have an expiry date, the earliest first.
func (t *Table) Expiring() iter.Seq[*Token] { return t.indexes().byExpiry.from(anyToken) }

// Valid returns the number of tokens that have not expired.
func (t *Table) Valid(now lease.Date) int {
	return t.Len() - t.indexes().byExpiry.before(func(x *Token) bool { return !x.Expired(now) })
}
