package rpc

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

// namesakeSite has leases of cad under several spellings of ann, and one each of a guest and of bob.
type namesakeSite struct {
	*api
	admin []string
}

func newNamesakeSite(t *testing.T) namesakeSite {
	a := startAPI(t, newFakeNode(t), nil)
	s := namesakeSite{a, []string{"Authorization", "Bearer " + a.node.createToken(t, access.Token{Role: access.Admin})}}
	shared := s.tokenFor(t, "")
	for i, user := range []string{"ann", "Ann", "ann@corp", "ANN@lab", "bob"} {
		s.mustPost(t, "/v1/checkout", fmt.Sprintf(`{"feature":"cad","user":%q,"host":"WS%d.corp"}`, user, i), shared)
	}
	s.mustPost(t, "/v1/checkout", `{"feature":"cad","host":"laptop"}`, s.tokenFor(t, "ann@partner"))
	return s
}

func (s namesakeSite) tokenFor(t *testing.T, user string) []string {
	return []string{"Authorization", "Bearer " + s.node.createToken(t, access.Token{Role: access.Client, Tenant: "default", User: user})}
}

func (s namesakeSite) mustPost(t *testing.T, path, body string, header []string) string {
	t.Helper()
	got := s.post(t, path, body, header...)
	if got.status != http.StatusOK {
		t.Fatalf("%s %s: %s", path, body, got.text)
	}
	return got.text
}

func TestKillRevokesAllSpellingsAndNamesThoseThatItLeaves(t *testing.T) {
	for selection, want := range map[string]struct{ remain, named string }{
		`"user":"ANN"`:         {"bob ann@partner", "stay: ann@partner."},
		`"user":"ann@corp"`:    {"ANN@lab bob ann@partner", "stay: ANN@lab, ann@partner."},
		`"user":"ann@partner"`: {"ann Ann ann@corp ANN@lab bob", "ann@corp."},
		`"user":"ann@former"`:  {"ann Ann ann@corp ANN@lab bob ann@partner", "ann@partner."},
		`"host":"ws1"`:         {"ann ann@corp ANN@lab bob ann@partner", ""},
		`"host":"ws1.lab"`:     {"ann Ann ann@corp ANN@lab bob ann@partner", ""},
	} {
		s := newNamesakeSite(t)
		text := s.mustPost(t, "/v1/kill", "{"+selection+"}", s.admin)

		if remain := strings.TrimSpace(strings.ReplaceAll(holdersAndWaiters(s.api), " holds cad.", "")); remain != want.remain {
			t.Errorf("%s left %q, want %q", selection, remain, want.remain)
		}
		if !strings.Contains(text, want.named) || want.named == "" && strings.Contains(text, "other people") {
			t.Errorf("%s: want a note with %q, got %s", selection, want.named, text)
		}
	}
}

func TestKillCancelsTheWaitsOfAllSpellings(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.checkout(t, "mesh", "bob")
	queueUp(t, a, "Ann", "ws")
	queueUp(t, a, "ann@corp", "WS.corp")
	queueUp(t, a, "ann", "farm")

	a.post(t, "/v1/kill", `{"user":"ann","host":"ws"}`)
	if got, want := holdersAndWaiters(a), "bob holds mesh. ann waits on farm."; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRevokingAUserEndsTheTokensInAnyCaseAndNamesAGuest(t *testing.T) {
	s := newNamesakeSite(t)
	own := [][]string{s.tokenFor(t, "ann"), s.tokenFor(t, "Ann")}
	guest := s.tokenFor(t, "ann@partner")

	if text := s.mustPost(t, "/v1/tokens/revoke", `{"user":"ann"}`, s.admin); !strings.Contains(text, "access tokens stay: ann@partner.") {
		t.Errorf("the guest is not named: %s", text)
	}
	for _, header := range own {
		wantRefusal(t, s.post(t, "/v1/checkout", `{"feature":"cad"}`, header...), http.StatusUnauthorized, lease.Reason("unauthenticated"))
	}
	s.mustPost(t, "/v1/checkout", `{"feature":"cad"}`, guest)
}

func TestRevokingAGuestLeavesTheTokenOfTheShortName(t *testing.T) {
	s := newNamesakeSite(t)
	local := s.tokenFor(t, "ann")
	for range 2 { // a retry must not take the name for another person's
		s.mustPost(t, "/v1/tokens/revoke", `{"user":"ann@partner"}`, s.admin)
	}
	s.mustPost(t, "/v1/checkout", `{"feature":"cad"}`, local)
}
