package rpc

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
)

func TestClientReadsOwnSpellingsAndLoginDomainsButNoNamesakes(t *testing.T) {
	o := startOffice(t, nil)
	users := []string{"ANN", "ann@Corp.example", "ann@partner.example"}
	for _, user := range users {
		c := o.site.Checkout("cad", 1, lease.Principal{User: user})
		o.site.Apply(c)
		o.site.ApplyAfter(time.Second, simulated.CheckIn(c))
		o.site.Apply(o.site.Checkout("cad", 99, lease.Principal{User: user}))
		body := fmt.Sprintf(`{"feature":"mesh","user":%q,"queue_ms":60000}`, user)
		wantRefusal(t, o.leader.post(t, "/v1/checkout", body, "Authorization", "Bearer "+o.admin), 202, lease.InQueue)
	}
	o.site.Pass(time.Second)
	o.leader.post(t, "/v1/checkout", `{"feature":"cad","user":"ann@partner.example"}`, "Authorization", "Bearer "+o.admin)

	for _, a := range []*api{o.leader, o.follower} {
		a.SetClientSettings(auth.ClientSettings{LoginDomains: []string{"corp.example"}})
	}
	for _, a := range []*api{o.leader, o.follower} {
		for _, path := range []string{"usage?", "denials?totals=true", "queue?", "leases?", "leases?sort=user&search=ann&totals=true"} {
			if got := a.getAs(t, o.admin, "/v1/"+path+"&user=ann"); !strings.Contains(got.text, "partner") {
				t.Errorf("%s lacks a spelling for the administrator: %s", path, got.text)
			}
			for _, asked := range []string{"", "Ann", "ann@partner.example"} {
				got := a.getAs(t, o.ann, "/v1/"+path+"&user="+asked)
				hasOwn := strings.HasPrefix(path, "leases") || strings.Contains(got.text, users[0]) && strings.Contains(got.text, users[1])
				if got.status != 200 || !hasOwn || strings.Contains(got.text, "partner") {
					t.Errorf("%s for %q: %d %s", path, asked, got.status, got.text)
				}
			}
		}
	}
}

func TestRequestWithAnotherSpellingOfTheTokensUserActsForThatUser(t *testing.T) {
	for _, c := range []struct {
		token, named string
		accepted     bool
	}{
		{"kim", "KIM", true},
		{"kim", `CORP\kim`, true},
		{"kim", "kim.lee", false},
		{"kim@a.example", "Kim@A.example", true},
		{"kim@a.example", "kim", false},
		{"kim@a.example", "kim@b.example", false},
	} {
		node := newFakeNode(t)
		a := startAPI(t, node, nil)
		node.createToken(t, access.Token{Role: access.Admin})
		token := node.createToken(t, access.Token{Role: access.Client, User: c.token})

		got := a.post(t, "/v1/checkout", fmt.Sprintf(`{"feature":"cad","user":%q}`, c.named), "Authorization", "Bearer "+token)
		if !c.accepted {
			wantRefusal(t, got, 403, lease.Forbidden, "scoped to user")
		} else if got.status != 200 || a.getAs(t, token, "/v1/leases").str(t, "leases", 0, "user") != c.token {
			t.Errorf("%s with a token for %s: %d %s", c.named, c.token, got.status, got.text)
		}
	}
}
