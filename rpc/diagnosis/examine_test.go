package diagnosis

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
)

// The diagnostic call Examine reports the access tokens that expire soon or have just expired. It must not reveal their
// secrets, users or descriptions.
func TestNodeDiagnosisListsExpiringAccessTokensWithoutSensitiveFields(t *testing.T) {
	now := time.Date(2030, 6, 1, 0, 0, 0, 0, time.UTC)
	var table *access.Table
	give := func(x access.Token) {
		n := byte(len(table.List()) + 1)
		x.ID, x.Digest, _ = access.Parse(access.Text([access.IDBytes]byte{n}, [access.SecretBytes]byte{n}))
		var refusal *lease.Refusal
		if table, refusal = table.Create(x, n == 1, 1); refusal != nil {
			t.Fatal(refusal)
		}
	}
	in := func(d time.Duration) lease.Date { return lease.DateOf(now.Add(d)) }
	const day = 24 * time.Hour
	for _, left := range []time.Duration{0, 400 * day, 31 * day, 29 * day, 2 * day, -day, -8 * day} {
		x := access.Token{Role: access.Client, Description: "the build farm's", User: "ann", Expires: in(left)}
		if left == 0 {
			x = access.Token{Role: access.Admin} // this access token never expires
		}
		give(x)
	}
	var got []string
	for _, x := range expiringTokens(&alarms.Facts{Tokens: table.List(), Today: now}) {
		got = append(got, x.Role+" "+x.Expires)
		if text := x.String(); len(x.Id) != 2*access.IDBytes || strings.Contains(text, "farm") || strings.Contains(text, "ann") {
			t.Errorf("the report reveals too much: %s", text)
		}
	}
	if want := []string{"client 2030-05-31T00:00:00Z", "client 2030-06-03T00:00:00Z", "client 2030-06-30T00:00:00Z"}; !slices.Equal(got, want) {
		t.Errorf("the expiring tokens are %v, want %v", got, want)
	}
	for range 2 * maxExpiringTokens {
		give(access.Token{Role: access.Viewer, Expires: in(day)})
	}
	if n := len(expiringTokens(&alarms.Facts{Tokens: table.List(), Today: now})); n != maxExpiringTokens {
		t.Errorf("%d tokens are listed, want at most %d", n, maxExpiringTokens)
	}
	if expiringTokens(&alarms.Facts{}) != nil {
		t.Error("a cluster without tokens has expiring tokens")
	}
}
