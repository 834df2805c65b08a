package access

import (
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

// newToken returns an access token whose ID and secret are derived from n.
func newToken(n byte, role Role) (string, Token) {
	text := Text([IDBytes]byte{n}, [SecretBytes]byte{n})
	id, digest, ok := Parse(text)
	if !ok {
		panic("cannot parse a generated token")
	}
	return text, Token{ID: id, Digest: digest, Role: role}
}

func must(t *testing.T) func(*Table, *lease.Refusal) *Table {
	return func(table *Table, refusal *lease.Refusal) *Table {
		t.Helper()
		if refusal != nil {
			t.Fatal(refusal.Message)
		}
		return table
	}
}

func TestFirstAdminTokenEnablesAuthenticationPermanently(t *testing.T) {
	var table *Table
	_, admin := newToken(1, Admin)
	_, viewer := newToken(2, Viewer)
	if table.Enforced() {
		t.Error("an empty table enforces authentication")
	}
	if _, r := table.Create(viewer, false, 1); r == nil {
		t.Error("a token was created before the first admin token")
	}
	if _, r := table.Create(viewer, true, 1); r == nil {
		t.Error("a viewer token was accepted as the first token")
	}
	table = must(t)(table.Create(admin, true, 1))
	if !table.Enforced() {
		t.Error("a table with a token does not enforce authentication")
	}
	if _, r := table.Create(admin, true, 2); r != nil {
		t.Errorf("the same request sent twice: %s", r.Message)
	}
	_, second := newToken(3, Admin)
	if _, r := table.Create(second, true, 1); r == nil || r.Reason != lease.Forbidden {
		t.Errorf("a second bootstrap: %+v", r)
	}
	if _, r := table.Revoke(admin.ID, 1); r == nil || r.Reason != lease.Forbidden {
		t.Errorf("the last admin's token is revoked: %+v", r)
	}
	table = must(t)(table.Create(second, false, 1))
	table = must(t)(table.Revoke(admin.ID, 1))
	if got := table.List(); len(got) != 1 || got[0].ID != second.ID {
		t.Errorf("%v is left", got)
	}
}

func TestOnlyAnExactUnexpiredTokenIsAccepted(t *testing.T) {
	text, admin := newToken(1, Admin)
	short, limited := newToken(2, Client)
	limited.Expires = 100
	table := must(t)((*Table)(nil).Create(admin, true, 1))
	table = must(t)(table.Create(limited, false, 1))
	other := Text([IDBytes]byte{1}, [SecretBytes]byte{9}) // the admin token's ID with a wrong secret
	for _, c := range []struct {
		name, text string
		now        lease.Date
		want       bool
	}{
		{"right", text, 50, true},
		{"right, much later", text, 1 << 50, true},
		{"empty", "", 50, false},
		{"its id alone", text[:20], 50, false},
		{"one letter more", text + "0", 50, false},
		{"one letter changed", text[:len(text)-1] + "f", 50, false},
		{"valid ID with a wrong secret", other, 50, false},
		{"in capitals", strings.ToUpper(text), 50, false},
		{"before its expiry", short, 99, true},
		{"at its expiry", short, 100, false},
	} {
		if token, problem := table.Judge(c.text, c.now); (token != nil) != c.want || (problem == "") != c.want {
			t.Errorf("%s: %v %q, want accepted: %v", c.name, token, problem, c.want)
		} else if strings.Contains(problem, "skt_") {
			t.Errorf("%s: the refusal shows the token: %s", c.name, problem)
		}
	}
}

func TestCreateAndRevokeDoNotModifyTheOriginalTable(t *testing.T) {
	_, a := newToken(1, Admin)
	_, b := newToken(2, Client)
	first := must(t)((*Table)(nil).Create(a, true, 1))
	second := must(t)(first.Create(b, false, 1))
	third := must(t)(second.Revoke(b.ID, 1))
	if len(first.List()) != 1 || len(second.List()) != 2 || len(third.List()) != 1 {
		t.Errorf("tables of %d, %d and %d tokens, want 1, 2 and 1", len(first.List()), len(second.List()), len(third.List()))
	}
}

func TestABackupDoesNotBringBackARevokedToken(t *testing.T) {
	_, a := newToken(1, Admin)
	_, leaked := newToken(2, Operator)
	backup := must(t)(must(t)((*Table)(nil).Create(a, true, 1)).Create(leaked, false, 1))
	now := must(t)(backup.Revoke(leaked.ID, 1))
	if got := now.After(backup, true).List(); len(got) != 1 {
		t.Errorf("after the restore there are %d tokens, want only the unrevoked one", len(got))
	}
	_, fresh := newToken(3, Admin)
	empty := must(t)((*Table)(nil).Create(fresh, true, 1))
	if got := empty.After(backup, false).List(); len(got) != 3 {
		t.Errorf("a replacement cluster has %d tokens, want those of both", len(got))
	}
	if got := (*Table)(nil).After(backup, true); len(got.List()) != 2 {
		t.Error("a cluster without tokens does not take those of the backup")
	}
}

func TestCreateRefusesInvalidTokens(t *testing.T) {
	_, admin := newToken(1, Admin)
	table := must(t)((*Table)(nil).Create(admin, true, 50))
	for name, spoil := range map[string]func(*Token){
		"no role":            func(x *Token) { x.Role = 0 },
		"role unknown":       func(x *Token) { x.Role = 200 },
		"expired":            func(x *Token) { x.Expires = 50 },
		"long user":          func(x *Token) { x.User = strings.Repeat("x", lease.MaxNameLen+1) },
		"control characters": func(x *Token) { x.Description = "a\nb" },
		"no digest":          func(x *Token) { x.Digest = Digest{} },
		"short id":           func(x *Token) { x.ID = "1" },
		"an id in use":       func(x *Token) { x.ID = admin.ID },
	} {
		_, x := newToken(2, Client)
		spoil(&x)
		if _, r := table.Create(x, false, 50); r == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestLoadRefusesInvalidTokenLists(t *testing.T) {
	_, a := newToken(1, Admin)
	_, b := newToken(2, Viewer)
	for name, list := range map[string][]Token{"twice": {a, a}, "no admin": {b}, "invalid token": {a, {ID: "x"}}} {
		if _, err := Load(list); err == nil {
			t.Errorf("%s: loaded", name)
		}
	}
	if table, err := Load([]Token{a, b}); err != nil || len(table.List()) != 2 {
		t.Errorf("%v %v", table, err)
	}
}

func TestAccessResetAcceptsOnlyAnUnrestrictedAdminToken(t *testing.T) {
	_, admin := newToken(1, Admin)
	_, fresh := newToken(2, Admin)
	table := must(t)((*Table)(nil).Create(admin, true, 1))
	for what, change := range map[string]func(*Token){
		"a viewer token":              func(x *Token) { x.Role = Viewer },
		"a token scoped to a tenant":  func(x *Token) { x.Tenant = "acme" },
		"a token scoped to a user":    func(x *Token) { x.User = "ann" },
		"a token that expires":        func(x *Token) { x.Expires = 1000 },
		"a token with a duplicate ID": func(x *Token) { x.ID = admin.ID },
		"a token without a digest":    func(x *Token) { x.Digest = Digest{} },
	} {
		x := fresh
		change(&x)
		if next, r := table.Reset(x, 2); r == nil || next != table {
			t.Errorf("Reset accepted %s", what)
		}
	}
	table = must(t)(table.Reset(fresh, 2))
	if again := must(t)(table.Reset(fresh, 3)); again != table || len(table.List()) != 2 {
		t.Errorf("a repeated reset changed the table, or it does not have two tokens: %v", table.List())
	}
	// Reset works even if the table is full, and the resulting table can be loaded.
	crowd := tableOfSize(t, MaxTokens+CapacityAt(lease.LatestLogVersion).reserve)
	if _, r := crowd.Create(fresh, false, 2); r == nil {
		t.Error("Create exceeded MaxTokens")
	}
	crowd = must(t)(crowd.Reset(fresh, 2))
	if _, err := Load(crowd.List()); err != nil {
		t.Error(err)
	}
}

// All replicas must refuse a command with the same message, even if several of its fields are invalid.
func TestRefusalMessageIsDeterministic(t *testing.T) {
	long := strings.Repeat("x", lease.MaxNameLen+1)
	_, admin := newToken(1, Admin)
	table, _ := (*Table)(nil).Create(admin, true, 1)
	_, bad := newToken(2, Client)
	bad.Tenant, bad.User, bad.Description = long, long, long
	_, first := table.Create(bad, false, 1)
	for range 100 {
		if _, r := table.Create(bad, false, 1); r.Message != first.Message {
			t.Fatalf("one command, two messages: %q, %q", first.Message, r.Message)
		}
	}
}
