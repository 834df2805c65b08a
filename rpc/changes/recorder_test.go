package changes

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
)

// mockNode responds to each proposal with the next of its errors, and then with its reply.
type mockNode struct {
	today    lease.Date
	errs     []error
	reply    lease.Reply
	proposed []lease.Command
}

func (n *mockNode) Propose(_ context.Context, cmd lease.Command) (applied cluster.Applied, err error) {
	n.proposed = append(n.proposed, cmd)
	if len(n.errs) > 0 {
		err, n.errs = n.errs[0], n.errs[1:]
		return applied, err
	}
	return cluster.Applied{Reply: &n.reply}, nil
}

func (n *mockNode) ReadStale(func(*lease.Ledger)) fsm.Status { return fsm.Status{} }
func (n *mockNode) Access() (*access.Table, lease.Date)      { return nil, n.today }

func caller(id, tenant string) context.Context {
	return context.WithValue(context.Background(), auth.CallerKey{}, auth.Caller{IP: "192.0.2.1", Token: &access.Token{ID: id, Tenant: tenant, Description: "owner of " + id}})
}

func encode(t *testing.T, ctx context.Context, r *Recorder, d *Description) *history.Change {
	t.Helper()
	data, _ := r.Encode(ctx, d)
	c := &history.Change{}
	if err := c.UnmarshalVT(data); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestFloodOfOneTokenIsSummarizedAndHidesNoOtherChange(t *testing.T) {
	node := &mockNode{}
	r := &Recorder{Node: node}
	price := Of("price", "changed", "lab", "cad")
	var last *history.Change
	for i := range 1500 {
		if last = encode(t, caller("a", ""), r, price); (last.Summary != 0) != (i >= 1000) {
			t.Fatalf("change %d: %v", i+1, last)
		}
	}
	if last.Count != 500 || last.TokenId != "a" || last.Person != "owner of a" || last.Tenant != "lab" {
		t.Errorf("the summary is %v", last)
	}
	if other := encode(t, caller("a", ""), r, Of("price", "changed", "office", "cad")); other.Tenant != "office" || other.Count != 1 || other.Summary == last.Summary {
		t.Errorf("the summary for a second tenant is %v", other)
	}

	otherKind := encode(t, caller("a", ""), r, Of("license", "removed", "lab", "l1"))
	otherToken := encode(t, caller("b", ""), r, price)
	node.today += history.Day
	nextDay := encode(t, caller("a", ""), r, price)
	for _, c := range []*history.Change{otherKind, otherToken, nextDay} {
		if c.Summary != 0 || c.Subject == "" {
			t.Errorf("summarized: %v", c)
		}
	}
}

func TestMoreTokensDoNotMultiplyTheDailyLimit(t *testing.T) {
	for want, tenantOf := range map[int]func(int) string{3000: func(int) string { return "lab" }, 10_000: func(i int) string { return fmt.Sprint("t", i) }} {
		r := &Recorder{Node: &mockNode{}}
		price := Of("price", "changed", "lab", "cad")
		rows := map[int64]int{}
		for i := range 20_000 {
			rows[encode(t, caller(fmt.Sprint(i), tenantOf(i)), r, price).Summary]++
		}
		if rows[0] != want || len(rows) != 2 {
			t.Errorf("got %d records and %d summaries, want %d and 1", rows[0], len(rows)-1, want)
		}
		if other := encode(t, caller("x", "office"), r, price); want == 3000 && other.Summary != 0 {
			t.Errorf("one tenant has used up the limit of another: %v", other)
		}
	}
}

func TestEveryLimitSummarizesEachTenantApartUpToABound(t *testing.T) {
	for name, callerOf := range map[string]func(int) context.Context{
		"one token":   func(int) context.Context { return caller("a", "") },
		"many tokens": func(i int) context.Context { return caller(fmt.Sprint(i), "") },
		"many scopes": func(i int) context.Context { return caller(fmt.Sprint(i), fmt.Sprint("t", i)) },
	} {
		r := &Recorder{Node: &mockNode{}}
		tenants := map[int64]string{} // by summary
		for i := range 30_000 {
			c := encode(t, callerOf(i), r, Of("token", "created", fmt.Sprint("t", i), "id"))
			if before, seen := tenants[c.Summary]; c.Summary != 0 && seen && before != c.Tenant {
				t.Fatalf("%s: a summary of %q has moved to %q", name, before, c.Tenant)
			}
			if c.Summary != 0 {
				tenants[c.Summary] = c.Tenant
			}
		}
		if len(tenants) != 10_000+1 {
			t.Errorf("%s: got %d summaries, want 10,000 with a tenant and one without", name, len(tenants))
		}
	}
}

func TestFloodOfTokensHidesNoTokenThatCanChangeSettings(t *testing.T) {
	r := &Recorder{Node: &mockNode{}}
	create := func(role access.Role) *history.Change {
		ctx := caller("a", "")
		return encode(t, ctx, r, r.Describe(ctx, fsm.CreateToken{Token: access.Token{ID: "new", Role: role}}))
	}
	for _, role := range []access.Role{access.Client, access.Manager, access.Admin} {
		for i := range 1100 {
			if c := create(role); (c.Subject == "new") != (i < 1000) {
				t.Fatalf("token %d with the role %s: %v", i+1, role, c)
			}
		}
	}
}

func TestRefusedChangesDoNotCountTowardTheLimit(t *testing.T) {
	r := &Recorder{Node: &mockNode{reply: lease.Reply{Refusal: &lease.Refusal{}}}}
	for range 1001 {
		_, _ = r.Propose(caller("a", ""), lease.RemoveLicense{ID: "l1"}, Of("license", "removed", "", "l1"))
	}
	if c := encode(t, caller("a", ""), r, Of("license", "removed", "", "l1")); c.Summary != 0 {
		t.Errorf("summarized: %v", c)
	}
}

func TestCommandThatIsTooLargeWithItsRecordIsRecordedSeparately(t *testing.T) {
	node := &mockNode{errs: []error{cluster.ErrTooLarge}}
	r := &Recorder{Node: node, Logger: hclog.NewNullLogger()}
	_, err := r.Propose(caller("a", ""), lease.ApplyPolicy{}, Of("policy", "applied", "", ""))
	if got := fmt.Sprintf("%T", node.proposed[len(node.proposed)-1]); err != nil || len(node.proposed) != 3 || got != "lease.Tick" {
		t.Errorf("got %v after %d proposals, the last a %s", err, len(node.proposed), got)
	}
}

func TestDetailsAreBoundedValidText(t *testing.T) {
	lines := []string{"two\nlines \xff"}
	for range 1000 {
		lines = append(lines, strings.Repeat("é", 1000))
	}
	c := encode(t, caller("a", ""), &Recorder{Node: &mockNode{}}, Of("policy", "applied", "", "", lines...))
	if len(c.Details) > 4096 || !utf8.ValidString(c.Details) || !strings.HasPrefix(c.Details, "two lines ?\n") || !strings.HasSuffix(c.Details, "and 996 more lines") {
		t.Errorf("%d bytes: %s", len(c.Details), c.Details)
	}
}
