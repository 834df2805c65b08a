package access

import (
	"fmt"
	"maps"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func numbered(n int, role Role, tenant string) Token {
	return Token{ID: fmt.Sprintf("%016x", n), Digest: Digest{1}, Role: role, Tenant: tenant}
}

// tableOfSize returns a table with one admin token, and client tokens of one tenant.
func tableOfSize(t *testing.T, size int) *Table {
	list := []Token{numbered(0, Admin, "")}
	for n := 1; n < size; n++ {
		list = append(list, numbered(n, Client, "lab"))
	}
	table, err := Load(list)
	if err != nil {
		t.Fatal(err)
	}
	return table
}

func (t *tree) height() int {
	if t == nil {
		return 0
	}
	return 1 + max(t.left.height(), t.right.height())
}

func TestIndexesAgreeWithAMapAfterRandomChanges(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	table := tableOfSize(t, 1)
	model := map[string]Token{table.List()[0].ID: table.List()[0]}
	for range 2000 {
		before, size := table, table.Len()
		x := numbered(1+r.IntN(300), Client, fmt.Sprint("t", r.IntN(5)))
		x.Expires = lease.Date(r.IntN(4) * 10)
		if _, known := model[x.ID]; known {
			table = must(t)(table.Revoke(x.ID, 0))
			delete(model, x.ID)
		} else {
			table = must(t)(table.Create(x, false, 0))
			model[x.ID] = x
		}
		ofTenant, valid, tenants := 0, 0, map[string]bool{}
		for id, y := range model {
			if found := table.Find(id); found == nil || *found != y {
				t.Fatalf("found %v, want %v", found, y)
			}
			tenants[y.Tenant] = true
			if y.Tenant == x.Tenant {
				ofTenant++
			}
			if !y.Expired(20) {
				valid++
			}
		}
		got := fmt.Sprint(len(table.List()), len(slices.Collect(table.OfTenant(x.Tenant))), table.Valid(20), slices.Collect(table.Tenants("")), len(before.List()))
		if want := fmt.Sprint(len(model), ofTenant, valid, slices.Sorted(maps.Keys(tenants))[1:], size); got != want {
			t.Fatalf("all, of a tenant, valid, tenants and the earlier table: got %s, want %s", got, want)
		}
	}
}

func TestAddingTokensInOrderKeepsTheTreesShallow(t *testing.T) {
	const size = 20_000
	table := tableOfSize(t, 1)
	for n := 1; n < size; n++ {
		x := numbered(n, Client, "lab")
		x.Expires = lease.Date(size - n)
		table = must(t)(table.Create(x, false, 0))
	}
	if height := max(table.byID.height(), table.byTenant.height(), table.byExpiry.height()); height > 2*bits.Len(size) {
		t.Errorf("a change copies a path of %d nodes", height)
	}
}

func TestFullTableKeepsRoomForTheClustersOwnTokens(t *testing.T) {
	full := tableOfSize(t, MaxTokens)
	join := numbered(MaxTokens, Join, "")
	join.Expires = 5
	for _, c := range []struct {
		token Token
		fits  bool
	}{{join, true}, {numbered(MaxTokens, Admin, ""), true}, {numbered(MaxTokens, Admin, "lab"), false}, {numbered(MaxTokens, Manager, ""), false}} {
		if _, r := full.Create(c.token, false, 0); (r == nil) != c.fits {
			t.Errorf("a token with the role %s and tenant %q: %v", c.token.Role, c.token.Tenant, r)
		}
	}
	if _, r := tableOfSize(t, 10_000).CreateWithin(CapacityAt(6), join, false, 0); r == nil {
		t.Error("log version 6 stores more than 10,000 tokens")
	}
}
