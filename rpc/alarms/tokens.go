package alarms

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

// TokenNeedsAttention reports whether an access token expires soon or has expired recently.
func TokenNeedsAttention(t *access.Token, today time.Time) bool {
	if t.Expires == 0 || shortLived(t) {
		return false
	}
	left := t.Expires.Time().Sub(today)
	return left <= NoticeFor(t.Created.Time(), t.Expires.Time()) && left > -ExpiredTokenNotice
}

// shortLived reports whether an access token is meant to expire without being replaced.
func shortLived(t *access.Token) bool {
	return t.Role == access.Join || t.FromSignIn() || t.Expires != 0 && t.Expires.Time().Sub(t.Created.Time()) <= day+creationDelay
}

// creationDelay allows for the difference between the clocks that set a token's expiry and its creation time.
const creationDelay = 10 * time.Minute

// withoutReplaced leaves out each token whose user has a later one with the same rights. A token without a user counts
// until it is revoked, because nothing shows which machines have received its replacement.
func withoutReplaced(due []access.Token, table *access.Table) []access.Token {
	rightsOf := func(t *access.Token) access.Token {
		return access.Token{Role: t.Role, Tenant: t.Tenant, User: t.User, Vendor: t.Vendor}
	}
	latest := map[access.Token]lease.Date{}
	tenants := map[string]bool{}
	for _, t := range due {
		if t.User != "" {
			latest[rightsOf(&t)] = t.Expires
			tenants[t.Tenant] = true
		}
	}
	for tenant := range tenants {
		for t := range table.OfTenant(tenant) {
			if last, found := latest[rightsOf(t)]; found && !shortLived(t) {
				latest[rightsOf(t)] = max(last, cmp.Or(t.Expires, math.MaxInt64))
			}
		}
	}
	return slices.DeleteFunc(due, func(t access.Token) bool { return t.Expires < latest[rightsOf(&t)] })
}

// expiringTokens returns up to two alarms for each tenant, and for the access tokens that have no tenant. Shared tokens
// have their own alarm, so that the tokens of many users cannot hide them.
func (f *Facts) expiringTokens() (list []Alarm) {
	shared := map[string][]access.Token{}
	personal := map[string][]access.Token{}
	for _, t := range f.Tokens {
		switch {
		case !TokenNeedsAttention(&t, f.Today):
		case t.User == "":
			shared[t.Tenant] = append(shared[t.Tenant], t)
		default:
			personal[t.Tenant] = append(personal[t.Tenant], t)
		}
	}
	for tenant, tokens := range shared {
		list = append(list, f.tokensEnd(tenant, tokens))
	}
	for tenant, tokens := range personal {
		a := f.tokensEnd(tenant, tokens)
		a.Subject += "/users"
		list = append(list, a)
	}
	return list
}

// tokensEnd returns the alarm about a tenant's access tokens. Its subject follows the next expiry, or else the last one.
func (f *Facts) tokensEnd(tenant string, tokens []access.Token) Alarm {
	slices.SortFunc(tokens, func(a, b access.Token) int {
		return cmp.Or(cmp.Compare(a.Expires, b.Expires), strings.Compare(a.ID, b.ID))
	})
	expired := 0
	for expired < len(tokens) && tokens[expired].Expired(lease.DateOf(f.Today)) {
		expired++
	}
	end := tokens[min(expired, len(tokens)-1)].Expires.Time()
	subject := tenant + "/" + end.Format(time.DateOnly)
	a := newAlarm(TokenEnds, subject+"/expired", "")
	a.Lapses = end.Add(ExpiredTokenNotice)
	if expired < len(tokens) {
		a = announcement(TokenEnds, subject, end, f.Today)
	}
	describe := func(tenant string) string {
		var parts []string
		if expired < len(tokens) {
			parts = append(parts, tokensText(tokens[expired:], tenant, "expires "+within(end, f.Today), "expire soon, the first "+within(end, f.Today)))
		}
		if expired > 0 {
			parts = append(parts, tokensText(tokens[:expired], tenant, "has expired, so its requests are rejected", "have expired, so their requests are rejected"))
		}
		return strings.Join(parts, "; ")
	}
	a.Tenant = tenant
	a.Text = describe(tenant)
	a.Summary = describe("")
	return a
}

func tokensText(tokens []access.Token, tenant, ofOne, ofSeveral string) string {
	var names []string
	for _, t := range tokens {
		purpose := ""
		if text := cmp.Or(t.User, t.Description); text != "" {
			purpose = fmt.Sprintf(" for %.40q", text)
		}
		names = append(names, fmt.Sprintf("%s (role %s%s, %s)", t.ID, t.Role, purpose, t.Expires.Time().Format(time.DateOnly)))
	}
	if tenant != "" {
		tenant = " of tenant " + tenant
	}
	if len(tokens) == 1 {
		return fmt.Sprintf("an access token%s %s: %s", tenant, ofOne, names[0])
	}
	return fmt.Sprintf("%d access tokens%s %s: %s", len(tokens), tenant, ofSeveral, listed(names))
}
