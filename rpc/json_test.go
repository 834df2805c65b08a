package rpc

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
)

func keys(v any) []string {
	m, _ := v.(map[string]any)
	out := make([]string, 0, len(m))
	for k := range m {
		out = append(out, k)
	}
	slices.Sort(out)
	return out
}

func TestMinimalCurlCheckoutReturnsTheDocumentedFields(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	got := a.post(t, "/v1/checkout", `{"feature":"cad","user":"ann","host":"ws1"}`,
		"X-Forwarded-For", "6.6.6.6", "Grpc-Metadata-X-Forwarded-For", "6.6.6.6")
	if got.status != http.StatusOK {
		t.Fatal(got.status, got.text)
	}
	for _, c := range []struct {
		path []any
		want []string
	}{
		{nil, []string{"leases", "lost", "raft_index", "refused", "replayed", "session", "term"}},
		{[]any{"session"}, []string{"heartbeat_ms", "id", "incarnation", "secret"}},
		{[]any{"leases", 0}, []string{"attributes", "count", "customer", "feature", "fencing_token", "grace_ms", "handle", "id", "license_end",
			"license_id", "remaining_ms", "seats", "state", "variant", "vendor", "version"}},
	} {
		if names := keys(dig(got.body, c.path...)); !slices.Equal(names, c.want) {
			t.Errorf("names at %v: %v, want %v", c.path, names, c.want)
		}
	}
	for _, path := range [][]any{{"raft_index"}, {"term"}, {"leases", 0, "id"}, {"leases", 0, "fencing_token"}, {"session", "incarnation"}} {
		got.str(t, path...) // the JSON API encodes 64-bit numbers as strings
	}
	if n := dig(got.body, "leases", 0, "seats", 0); n != 1.0 {
		t.Errorf("first seat is %v, want 1", n)
	}
	if n := dig(got.body, "leases", 0, "remaining_ms"); n != 120000.0 {
		t.Errorf("remaining_ms is %v, want 120000", n)
	}
	if ct := got.header.Get("Content-Type"); ct != "application/json" {
		t.Errorf("Content-Type %q", ct)
	}
	cmd := a.node.proposed[len(a.node.proposed)-1].(lease.Checkout)
	if !cmd.Ephemeral || cmd.Principal.IP != "127.0.0.1" || cmd.Tenant != "default" {
		t.Errorf("command %+v: want an ephemeral session, the peer's address, tenant default", cmd)
	}
}

// Every kind of response includes the session ID and secret, so a script that always takes them from the latest response keeps
// its seat.
func TestEverySessionResponseIncludesTheSessionIDAndSecret(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.checkout(t, "mesh", "eve") // takes the only seat of "mesh"
	_, secret, newest := a.checkout(t, "cad", "ann")
	for _, step := range []struct {
		path, more string
		status     int
	}{
		{"/v1/checkout", `,"feature":"solver","user":"ann","host":"ws1"`, http.StatusOK},
		{"/v1/renew", "", http.StatusOK},
		{"/v1/checkout", `,"feature":"mesh","user":"ann","host":"ws1","queue_ms":60000`, http.StatusAccepted},
		{"/v1/checkout", `,"feature":"cad","user":"ann","host":"ws1"`, http.StatusOK},
		{"/v1/renew", "", http.StatusOK},
	} {
		got := a.post(t, step.path, fmt.Sprintf(`{"session_id":%q,"session_secret":%q%s}`,
			newest.str(t, "session", "id"), newest.str(t, "session", "secret"), step.more))
		if got.status != step.status || got.str(t, "session", "secret") != secret {
			t.Fatalf("%s %s: %d %s, want the secret %s", step.path, step.more, got.status, got.text, secret)
		}
		newest = got
	}
}

func TestCurlSessionCanRenewVerifyAndCheckIn(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	id, secret, got := a.checkout(t, "cad", "ann")
	lid, token := got.str(t, "leases", 0, "id"), got.str(t, "leases", 0, "fencing_token")
	who := fmt.Sprintf(`"session_id":%q,"session_secret":%q`, id, secret)

	got = a.post(t, "/v1/renew", "{"+who+"}")
	if got.status != 200 || got.str(t, "leases", 0, "id") != lid {
		t.Fatal("renew:", got.status, got.text)
	}
	got = a.post(t, "/v1/verify", fmt.Sprintf(`{"lease_id":%q,"fencing_token":%q}`, lid, token))
	if got.body["valid"] != true {
		t.Fatal("verify:", got.text)
	}
	got = a.post(t, "/v1/verify", fmt.Sprintf(`{"lease_id":%q,"fencing_token":%q}`, lid, token+"9"))
	if got.status != 200 || got.body["valid"] != false {
		t.Fatal("verify with another token:", got.text)
	}
	got = a.post(t, "/v1/checkin", "{"+who+fmt.Sprintf(`,"lease_ids":[%s]}`, lid))
	if got.status != 200 || got.str(t, "released", 0, "reason") != "normal" {
		t.Fatal("checkin:", got.status, got.text)
	}
}

func TestWrongSessionSecretIsRefusedAsForbidden(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	id, _, _ := a.checkout(t, "cad", "ann")
	for _, path := range []string{"/v1/renew", "/v1/checkin"} {
		wantRefusal(t, a.post(t, path, fmt.Sprintf(`{"session_id":%q,"session_secret":"guess"}`, id)), 403, lease.Forbidden)
	}
	wantRefusal(t, a.post(t, "/v1/renew", fmt.Sprintf(`{"session_id":%q}`, id)), 400, lease.Invalid, "session_secret")
}

func TestBadRequestsAreRefusedWithAOneLineMessage(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	long := strings.Repeat("x", lease.MaxNameLen+1)
	tests := []struct {
		name, path, body string
		status           int
		reason           lease.Reason
		words            []string
	}{
		{"empty body", "/v1/checkout", "", 400, lease.Invalid, []string{"empty"}},
		{"broken JSON", "/v1/checkout", `{"feature":`, 400, lease.Invalid, []string{"JSON"}},
		{"no object", "/v1/checkout", `[1]`, 400, lease.Invalid, []string{"JSON"}},
		{"a form", "/v1/checkout", `feature=cad&user=ann`, 400, lease.Invalid, []string{"JSON"}},
		{"two objects", "/v1/checkout", `{"feature":"cad"}{"feature":"cad"}`, 400, lease.Invalid, []string{"JSON"}},
		{"unknown field", "/v1/checkout", `{"feature":"cad","usr":"ann"}`, 400, lease.Invalid, []string{`"usr"`}},
		{"word for number", "/v1/checkout", `{"feature":"cad","count":"many"}`, 400, lease.Invalid, []string{"count"}},
		{"deep nesting", "/v1/checkout", strings.Repeat(`{"items":[`, 20000), 400, lease.Invalid, nil},
		{"not UTF-8", "/v1/checkout", "{\"feature\":\"\xff\xfe\"}", 400, lease.Invalid, nil},
		{"zero", "/v1/checkout", `{"feature":"cad","count":0}`, 400, lease.Invalid, []string{"count"}},
		{"negative", "/v1/checkout", `{"feature":"cad","count":-3}`, 400, lease.Invalid, []string{"-3"}},
		{"negative item", "/v1/checkout", `{"items":[{"feature":"cad","count":-3}]}`, 400, lease.Invalid, []string{"-3"}},
		{"more than licensed", "/v1/checkout", `{"feature":"cad","count":11}`, 422, lease.TooManyRequested, nil},
		{"beyond int32", "/v1/checkout", `{"feature":"cad","count":99999999999}`, 400, lease.Invalid, []string{"count"}},
		{"negative wait_ms", "/v1/checkout", `{"feature":"cad","wait_ms":-1}`, 400, lease.Invalid, []string{"wait_ms"}},
		{"no feature", "/v1/checkout", `{"user":"ann"}`, 400, lease.Invalid, []string{"feature"}},
		{"both forms", "/v1/checkout", `{"feature":"cad","items":[{"feature":"cad"}]}`, 400, lease.Invalid, []string{"not both"}},
		{"long name", "/v1/checkout", `{"feature":"cad","user":"` + long + `"}`, 400, lease.Invalid, []string{"user"}},
		{"control character", "/v1/checkout", `{"feature":"cad","host":"a\nb"}`, 400, lease.Invalid, []string{"host"}},
		{"long tenant", "/v1/checkout", `{"feature":"cad","tenant":"` + long + `"}`, 400, lease.Invalid, []string{"tenant"}},
		{"unknown feature", "/v1/checkout", `{"feature":"nope"}`, 404, lease.NoFeature, nil},
		{"version", "/v1/checkout", `{"feature":"cad","version":"2027.1"}`, 409, lease.BadVersion, nil},
		{"expired", "/v1/checkout", `{"feature":"old"}`, 403, lease.LicenseExpired, nil},
		{"seq alone", "/v1/checkout", `{"feature":"cad","seq":"1"}`, 400, lease.Invalid, []string{"session_id"}},
		{"bad session", "/v1/renew", `{"session_id":"xyz","session_secret":"s"}`, 400, lease.Invalid, []string{"session ID"}},
		{"unknown session", "/v1/renew", `{"session_id":"` + strings.Repeat("ab", 16) + `","session_secret":"s"}`, 404, lease.SessionUnknown, nil},
		{"lease id zero", "/v1/checkin", `{"session_id":"` + strings.Repeat("ab", 16) + `","session_secret":"s","lease_ids":[0]}`, 400, lease.Invalid, []string{"lease ID"}},
		{"kill everybody", "/v1/kill", `{}`, 400, lease.Invalid, []string{"no leases selected"}},
		{"requeue everybody", "/v1/requeue", `{}`, 400, lease.Invalid, []string{"no leases selected"}},
		{"requeue a booking and a user", "/v1/requeue", `{"booking":"job","user":"ann"}`, 400, lease.Invalid, []string{"cannot be combined"}},
		{"verify nothing", "/v1/verify", `{}`, 400, lease.Invalid, []string{"lease_id"}},
		{"unsigned license", "/v1/licenses", `{"file":"` + base64.StdEncoding.EncodeToString([]byte("free seats")) + `"}`, 403, lease.Forbidden, nil},
		{"no license", "/v1/licenses", `{}`, 400, lease.Invalid, []string{"file"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			before := a.node.commands()
			got := a.post(t, tt.path, tt.body)
			wantRefusal(t, got, tt.status, tt.reason, tt.words...)
			if strings.Contains(got.str(t, "message"), "\n") {
				t.Error("more than one line:", got.text)
			}
			if tt.reason == lease.Invalid && a.node.commands() != before {
				t.Error("an invalid request reached the log")
			}
		})
	}
	a.checkout(t, "cad", "ann") // a valid checkout must still succeed after the bad requests
}

func TestUnknownPathsMethodsAndParametersAreRefused(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	wantRefusal(t, a.get(t, "/v1/nope"), 404, lease.Invalid, "/v1/nope")
	wantRefusal(t, a.get(t, "/v1/checkout"), 405, lease.Invalid, "GET")
	wantRefusal(t, a.post(t, "/v1/status", "{}"), 405, lease.Invalid, "POST")
	wantRefusal(t, a.post(t, "/livez", ""), 405, lease.Invalid, "POST")
	wantRefusal(t, a.get(t, "/v1/leases?usr=ann"), 400, lease.Invalid, "usr")
	wantRefusal(t, a.get(t, "/v1/leases?search="+strings.Repeat("x", 129)), 400, lease.Invalid, "search")
	wantRefusal(t, a.get(t, "/v1/leases?page_size=1001"), 400, lease.Invalid, "page_size")
	wantRefusal(t, a.get(t, "/v1/leases?page_size=-1"), 400, lease.Invalid, `page_size is "-1"; it must be an integer`)
	wantRefusal(t, a.get(t, "/v1/status?stale=maybe"), 400, lease.Invalid, `stale is "maybe"; it must be true or false`)
	wantRefusal(t, a.get(t, "/v1/leases?page_token=%21"), 400, lease.Invalid, "page_token")
	wantRefusal(t, a.get(t, "/v1/leases?state=gone"), 400, lease.Invalid, "state")
	wantRefusal(t, a.get(t, "/v1/usage?from=yesterday"), 400, lease.Invalid, "from")
}

func TestWrongHTTPMethodGetsAnAllowHeader(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	before := a.node.commands()
	for path, want := range map[string]string{"/v1/status": "GET, HEAD", "/v1/checkout": "POST", "/v1/policy": "GET, POST, PUT, HEAD",
		"/v1/bookings/7": "DELETE", "/livez": "GET, HEAD"} {
		if got := a.call(t, http.MethodPatch, path, "{}"); got.status != http.StatusMethodNotAllowed || got.header.Get("Allow") != want {
			t.Errorf("%s: %d, Allow %q, want %q", path, got.status, got.header.Get("Allow"), want)
		}
	}
	if n := a.node.commands(); n != before {
		t.Errorf("%d commands reached the log", n-before)
	}
}

// A doubled slash results when a client appends a path to a base URL that ends in a slash.
func TestPathMayStartWithTwoSlashes(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	if got := a.get(t, "//v1/status"); got.status != http.StatusOK || got.str(t, "leader") == "" {
		t.Errorf("//v1/status: %d %s", got.status, got.text)
	}
	if got := a.post(t, "//v1/checkout", `{"feature":"cad"}`); got.status != http.StatusOK {
		t.Errorf("//v1/checkout: %d %s", got.status, got.text)
	}
}

func TestHEADIsServedOnGETRoutes(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	for path, want := range map[string]int{"/v1/status": 200, "/v1/leases?page_size=1": 200, "/livez": 200, "/v1/nope": 404, "/v1/checkout": 405} {
		if got := a.call(t, http.MethodHead, path, ""); got.status != want || got.text != "" || got.header.Get("Content-Length") == "" {
			t.Errorf("%s: %d, %q, %v; want %d", path, got.status, got.text, got.header, want)
		}
	}
}

func TestStatusReturnsTheDocumentedFields(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.checkout(t, "cad", "ann")
	got := a.get(t, "/v1/status")
	for _, c := range []struct {
		path []any
		want []string
	}{
		{nil, []string{"cluster_id", "leader", "epoch", "nodes", "pools"}},
		{[]any{"nodes", 0}, []string{"id", "address", "role", "applied_index", "state_hash"}},
		{[]any{"pools", 0}, []string{"feature", "version", "total", "in_use", "reserved", "queued"}},
	} {
		have := keys(dig(got.body, c.path...))
		for _, name := range c.want {
			if !slices.Contains(have, name) {
				t.Errorf("no %q at %v: %s", name, c.path, got.text)
			}
		}
	}
	if got.str(t, "nodes", 0, "role") != "leader" || len(got.str(t, "nodes", 0, "state_hash")) != 64 {
		t.Error("own node:", got.text)
	}
	if n := dig(got.body, "pools", 0, "in_use"); n != 1.0 {
		t.Errorf("in_use %v, want 1", n)
	}
	if got := a.get(t, "/v1/status/leader"); got.str(t, "id") != a.node.id || got.str(t, "address") != a.addr {
		t.Error("status/leader:", got.text)
	}
	if got := a.get(t, "/v1/status/peers"); got.str(t, "peers", 0, "state") != "leader" || got.str(t, "peers", 0, "name") != "n1" {
		t.Error("status/peers:", got.text)
	}
}

func TestLeaseListIsPaginated(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	for i := range 7 {
		a.checkout(t, "cad", fmt.Sprintf("user%d", i))
	}
	users := map[string]bool{}
	pages := 0
	for token := ""; ; pages++ {
		got := a.get(t, "/v1/leases?feature=cad&page_size=3&page_token="+token)
		list, _ := got.body["leases"].([]any)
		for i, l := range list {
			users[got.str(t, "leases", i, "user")] = true
			for _, name := range []string{"id", "handle", "feature", "count", "seats", "user", "host", "session_id",
				"state", "fencing_token", "since", "remaining_ms"} {
				if _, ok := l.(map[string]any)[name]; !ok {
					t.Errorf("a lease has no %q", name)
				}
			}
		}
		if token = got.str(t, "next_page_token"); token == "" {
			break
		}
	}
	if len(users) != 7 || pages != 2 {
		t.Errorf("%d users on %d pages, want 7 on 3", len(users), pages+1)
	}
	if got := a.get(t, "/v1/leases?user=user3"); len(got.body["leases"].([]any)) != 1 {
		t.Error("filter by user:", got.text)
	}
}

func TestKillRequestSupportsDryRunAndRevokesOnlySelectedLeases(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	id, secret, got := a.checkout(t, "cad", "ann")
	handle := dig(got.body, "leases", 0, "handle")
	a.checkout(t, "cad", "bob")
	a.checkout(t, "solver", "ann")
	count := func() int { return len(a.get(t, "/v1/leases").body["leases"].([]any)) }
	killed := func(body string) int {
		t.Helper()
		got := a.post(t, "/v1/kill", body)
		if got.status != 200 {
			t.Fatal(got.status, got.text)
		}
		return len(got.body["killed"].([]any))
	}

	wantRefusal(t, a.post(t, "/v1/kill?dry_run=true", `{"user":"ann"}`), 400, lease.Invalid, "dry_run", "JSON body")
	if n := killed(`{"user":"ann","dry_run":true}`); n != 2 || count() != 3 {
		t.Fatalf("dry run: %d shown, %d left, want 2 and 3", n, count())
	}
	if n := killed(fmt.Sprintf(`{"handles":[%v],"user":"bob"}`, handle)); n != 0 || count() != 3 {
		t.Fatalf("contradictory selectors revoked %d leases", n)
	}
	if n := killed(`{"user":"ann","tenant":"other"}`); n != 0 {
		t.Fatalf("a kill in another tenant revoked %d leases", n)
	}
	if n := killed(fmt.Sprintf(`{"handles":[%v]}`, handle)); n != 1 || count() != 2 {
		t.Fatalf("by handle: %d revoked, %d left, want 1 and 2", n, count())
	}
	got = a.post(t, "/v1/renew", fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, id, secret))
	if got.status != 200 || got.str(t, "lost", 0, "reason") != "removed_by_admin" {
		t.Error("the holder is not told that its lease was revoked:", got.status, got.text)
	}
	kill := a.node.proposed[len(a.node.proposed)-2].(lease.Kill)
	if kill.By != "anonymous@127.0.0.1" {
		t.Errorf("the kill is attributed to %q", kill.By)
	}
}

// A handle is a number that identifies a seat. A shared seat becomes free only when all of its leases are revoked.
func TestRevokingASharedSeatByItsHandleRevokesAllOfItsLeases(t *testing.T) {
	n := newFakeNode(t)
	shared := lease.License{ID: "lic-3", Vendor: "acme", Tenant: lease.DefaultTenant, Text: []byte("signed"), Entitlements: []lease.Entitlement{{
		Feature: "gaea", Version: "1", Count: 10, Serial: "g1", Profile: lease.DefaultProfile, Share: lease.ShareRule{By: lease.MaskUser | lease.MaskHost, MaxSessions: 4}}}}
	if r, err := n.Propose(t.Context(), lease.InstallLicense{License: shared}); err != nil || r.Reply.Refusal != nil {
		t.Fatal(err, r.Reply)
	}
	a := startAPI(t, n, nil)
	for range 4 {
		a.checkout(t, "gaea", "ann")
	}
	a.checkout(t, "gaea", "bob")
	leases := func() []any { return a.get(t, "/v1/leases?user=ann").body["leases"].([]any) }
	name := func(i int, field string) any { return leases()[i].(map[string]any)[field] }
	for _, c := range []struct {
		what, body  string
		taken, left int
	}{
		{"a dry run", fmt.Sprintf(`{"handles":[%v],"dry_run":true}`, name(1, "handle")), 4, 4},
		{"one lease by its id", fmt.Sprintf(`{"lease_ids":[%q]}`, name(1, "id")), 1, 3},
		{"a handle with another user's name", fmt.Sprintf(`{"handles":[%v],"user":"bob"}`, name(1, "handle")), 0, 3},
		{"a lease by id and handle", fmt.Sprintf(`{"lease_ids":[%q],"handles":[%v]}`, name(0, "id"), name(0, "handle")), 3, 0},
	} {
		got := a.post(t, "/v1/kill", c.body)
		if killed, _ := got.body["killed"].([]any); got.status != 200 || len(killed) != c.taken || len(leases()) != c.left {
			t.Errorf("%s: %d revoked, %d left, want %d and %d: %s", c.what, len(killed), len(leases()), c.taken, c.left, got.text)
		}
	}
	if bob := a.get(t, "/v1/leases?user=bob").body["leases"].([]any); len(bob) != 1 {
		t.Error("bob has lost his seat")
	}
}

// A queue entry holds no seat that could be revoked. The entry's handle (its identifying number) must not select another
// client's seat.
func TestQueueEntryCannotBeRevokedAsIfItWereASeat(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.checkout(t, "mesh", "ann")
	a.post(t, "/v1/checkout", `{"feature":"mesh","user":"bob","queue_ms":60000}`)
	holds, waits := dig(a.get(t, "/v1/leases").body, "leases", 0, "handle"), dig(a.get(t, "/v1/queue").body, "places", 0, "handle")
	if waits == nil || waits == holds {
		t.Fatalf("ann holds %v, bob waits at %v", holds, waits)
	}
	wantRefusal(t, a.post(t, "/v1/kill", fmt.Sprintf(`{"handles":[%v,%v]}`, holds, waits)), 400, lease.Invalid, "queue entry for mesh")
	wantRefusal(t, a.post(t, "/v1/borrow/revoke", fmt.Sprintf(`{"handle":%v}`, waits)), 400, lease.Invalid, "queue entry for mesh")
	if left := a.get(t, "/v1/leases").body["leases"].([]any); len(left) != 1 {
		t.Errorf("%d leases left, want that of ann", len(left))
	}
}

func TestCheckoutPreviewTakesNoSeats(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	got := a.post(t, "/v1/preview", `{"items":[{"feature":"mesh"},{"feature":"nope"}]}`)
	if got.body["granted"] != false || dig(got.body, "items", 0, "granted") != true ||
		got.str(t, "items", 1, "reason") != "no_feature" {
		t.Error(got.text)
	}
	if got := a.get(t, "/v1/leases"); len(got.body["leases"].([]any)) != 0 {
		t.Error("preview took a seat")
	}
}

func TestSignedLicenseCanBeInstalledUsedAndRemoved(t *testing.T) {
	signer, verifier, err := license.GenerateKey("acme")
	if err != nil {
		t.Fatal(err)
	}
	l := lease.License{ID: "lic-2", Vendor: "acme", Tenant: "default", Issued: lease.DateOf(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)),
		Entitlements: []lease.Entitlement{{Feature: "render", Version: "1.0", Count: 2, Serial: "r1"}}}
	file, err := license.Sign(license.Format(l), signer)
	if err != nil {
		t.Fatal(err)
	}
	a := startAPI(t, newFakeNode(t), func(c *Config) { c.TrustedKeys = []string{verifier} })
	apply := func(file []byte) httpResponse {
		return a.post(t, "/v1/licenses", `{"file":"`+base64.StdEncoding.EncodeToString(file)+`"}`)
	}
	wantRefusal(t, apply([]byte(strings.Replace(string(file), "2", "3", 1))), 403, lease.Forbidden)
	if got := apply(file); got.status != 200 || got.str(t, "license", "id") != "lic-2" {
		t.Fatal(got.status, got.text)
	}
	a.checkout(t, "render", "ann")
	if got := a.get(t, "/v1/licenses?id=lic-2"); got.str(t, "licenses", 0, "file") == "" ||
		got.str(t, "licenses", 0, "features", 0, "state") != "valid" {
		t.Error(got.text)
	}
	if got := a.get(t, "/v1/licenses"); got.str(t, "licenses", 0, "file") != "" {
		t.Error("a list shows the files:", got.text)
	}
	if got := a.post(t, "/v1/licenses/remove", `{"id":"lic-2"}`); got.status != 200 {
		t.Error(got.text)
	}
	wantRefusal(t, a.post(t, "/v1/checkout", `{"feature":"render"}`), 404, lease.NoFeature)
}

// A renewed license can be installed before its start date, but until that date it cannot replace the license that is in use.
func TestFutureLicenseInstallsButCannotReplaceTheActiveOne(t *testing.T) {
	signer, verifier, err := license.GenerateKey("acme")
	if err != nil {
		t.Fatal(err)
	}
	a := startAPI(t, newFakeNode(t), func(c *Config) { c.TrustedKeys = []string{verifier} })
	apply := func(id string, start lease.Date) httpResponse {
		file, err := license.Sign(license.Format(lease.License{ID: id, Vendor: "acme", Tenant: "default", Issued: fakeDay / dayMs * dayMs,
			Entitlements: []lease.Entitlement{{Feature: "render", Version: "1.0", Count: 2, Serial: fmt.Sprint(id, start), Start: start}}}), signer)
		if err != nil {
			t.Fatal(err)
		}
		return a.post(t, "/v1/licenses", `{"replace":true,"file":"`+base64.StdEncoding.EncodeToString(file)+`"}`)
	}
	later := fakeDay/dayMs*dayMs + 30*dayMs
	if got := apply("next", later); got.status != 200 || got.str(t, "license", "features", 0, "state") != "not_started" {
		t.Fatal(got.status, got.text)
	}
	wantRefusal(t, a.post(t, "/v1/checkout", `{"feature":"render"}`), 403, lease.NotStarted)
	if got := apply("now", 0); got.status != 200 {
		t.Fatal(got.status, got.text)
	}
	wantRefusal(t, apply("now", later), 403, lease.NotStarted, "a different ID")
	a.checkout(t, "render", "ann")
	if got := apply("next", later+dayMs); got.status != 200 {
		t.Error("a license that has not started cannot be replaced:", got.status, got.text)
	}
}

func TestFollowerServesUsageFromItsLocalHistory(t *testing.T) {
	node := newFakeNode(t)
	node.leading = false
	site := simulated.NewSite("c1", fakeDay.Time())
	node.history = site.Open(history.Config{Dir: t.TempDir()})
	t.Cleanup(node.history.Close)
	site.Apply(lease.InstallLicense{License: testLicense()})
	use := func(user string) {
		c := site.Checkout("cad", 1, lease.Principal{User: user})
		site.Apply(c)
		site.ApplyAfter(2*time.Second, simulated.CheckIn(c))
	}
	use("ann")
	a := startAPI(t, node, nil)
	got := a.get(t, "/v1/usage?from=2026-01-01T00:00:00Z&page_size=1")
	if got.str(t, "records", 0, "duration_ms") != "2000" || got.str(t, "records", 0, "user") != "ann" ||
		got.body["truncated"] != false {
		t.Error(got.text)
	}
	use("bob")
	got = a.get(t, "/v1/usage?page_size=1")
	if got.str(t, "records", 0, "user") != "bob" || got.body["truncated"] != true {
		t.Error("more than a page:", got.text)
	}
	node.set(func() { node.known = false })
	if got = a.get(t, "/v1/usage"); got.body["truncated"] != true {
		t.Error("a node without a leader claims that its history is complete:", got.text)
	}
	node.set(func() { node.peers = nil })
	for _, path := range []string{"/v1/usage", "/v1/usage/sums", "/v1/denials", "/v1/usage/concurrency?from=2026-01-01T00:00:00Z"} {
		wantRefusal(t, a.get(t, path), 503, apierror.NotLeader) // the node has not joined a cluster yet, so its history is meaningless
	}
}
