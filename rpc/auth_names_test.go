package rpc

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/seatkeeper/seatkeeper/lease"
)

// privateName matches the names of the users, hosts, projects and groups that seedNames creates.
var privateName = regexp.MustCompile(`private-[a-z-]+`)

// seedNames puts private names into leases, denials, bookings, the queue, reservations and other rules, and the history.
func (v *twoVendors) seedNames() {
	v.install(v.file("acme", "default", "main", entry("cad", "1.0", 2), entry("mesh", "1.0", 8)))
	v.mustCall(v.admin, "POST", "/v1/policy", `{"policy":{
		"groups":[{"name":"private-group","members":["private-member","private-holder"]}],
		"rules":[
			{"kind":"reserve","feature":"mesh","who_type":"user","who":"private-owner","seats":1},
			{"kind":"reserve","feature":"mesh","who_type":"host","who":"private-reserved-host","seats":1},
			{"kind":"reserve","feature":"mesh","who_type":"project","who":"private-reserved-project","seats":1},
			{"kind":"reserve","feature":"mesh","who_type":"group","who":"private-group","seats":2},
			{"kind":"max","feature":"mesh","who_type":"group","who":"private-group","seats":4},
			{"kind":"exclude","feature":"mesh","who_type":"user","who":"private-excluded"}]}}`)
	request := func(user string, more string) string {
		return fmt.Sprintf(`{"feature":"mesh","user":%q,"host":"private-host","project":"private-project"%s}`, user, more)
	}
	past := v.mustCall(v.admin, "POST", "/v1/checkout", request("private-past", ""))
	v.mustCall(v.admin, "POST", "/v1/checkin", fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, past.str(v.t, "session", "id"), past.str(v.t, "session", "secret")))
	v.mustCall(v.admin, "POST", "/v1/checkout", request("private-holder", `,"count":3`))
	v.mustCall(v.admin, "POST", "/v1/bookings", `{"id":"private-booking","feature":"mesh","user":"private-booker","for_ms":600000}`)
	wantRefusal(v.t, v.leader.post(v.t, "/v1/checkout", request("private-excluded", ""), "Authorization", "Bearer "+v.admin), http.StatusForbidden, lease.Excluded)
}

// everyResponse returns what a token gets from all routes for a set of requests that might reveal names. No request contains one.
func (v *twoVendors) everyResponse(token string) (all []routeResult) {
	from := time.Now().Add(-time.Hour).UTC().Format(time.RFC3339)
	requests := []map[string]any{
		{}, {"from": from}, {"from": from, "totals": true}, {"feature": "mesh"}, {"feature": "mesh", "user": "eve", "count": 3},
		{"file": v.file("acme", "default", "main", entry("cad", "1.0", 2), entry("mesh", "1.0", 1))},
		{"file": v.file("acme", "default", "main", entry("cad", "1.0", 2))},
	}
	for _, by := range []string{"feature", "version", "user", "host", "project", "group", "host_group"} {
		requests = append(requests, map[string]any{"from": from, "by": by})
	}

	conn := dialForwarding(v.t, v.leader)
	for _, m := range allAPIMethods() {
		for _, fields := range requests {
			fits := m.Name() != "SignOut"
			for name := range fields {
				fits = fits && m.Input().Fields().ByName(protoreflect.Name(name)) != nil
			}
			if fits {
				all = append(all, v.leader.callAllRoutes(v.t, conn, m, token, fields)...)
			}
		}
	}
	for _, path := range []string{"/metrics", "/ui/events?once=true"} {
		all = append(all, routeResult{routeName: path, text: v.leader.call(v.t, "GET", path, "", "Authorization", "Bearer "+token).text})
	}

	checked := v.leader.post(v.t, "/v1/licenses/remove/check", `{"id":"main","vendor":"acme"}`, "Authorization", "Bearer "+token)
	applied := v.leader.post(v.t, "/v1/licenses", fmt.Sprintf(`{"file":%q,"replace":true}`, v.file("acme", "default", "main", entry("cad", "1.0", 2))), "Authorization", "Bearer "+token)
	v.install(v.file("acme", "default", "main", entry("cad", "1.0", 2), entry("mesh", "1.0", 8)))
	return append(all, routeResult{routeName: "the preview of a removal", text: checked.text}, routeResult{routeName: "a smaller license", text: applied.text})
}

func TestVendorsPrometheusAndOtherUsersLearnNoNames(t *testing.T) {
	v := startTwoVendors(t)
	v.seedNames()

	var ofViewer strings.Builder
	for _, got := range v.everyResponse(v.token(`{"role":"viewer"}`)) {
		ofViewer.WriteString(got.text)
	}
	for _, name := range strings.Fields("group member holder owner reserved-host reserved-project excluded past host project booking booker") {
		if !strings.Contains(ofViewer.String(), "private-"+name) {
			t.Errorf("even a viewer does not learn private-%s, so the test would miss its leak", name)
		}
	}

	for _, fields := range []string{
		`{"role":"vendor","vendor":"acme"}`, `{"role":"vendor","all_vendors":true}`, `{"role":"metrics"}`, `{"role":"client","user":"eve"}`, `{"role":"client"}`,
	} {
		for _, got := range v.everyResponse(v.token(fields)) {
			if name := privateName.FindString(got.text); name != "" {
				t.Errorf("%s learns %s from %.40s", fields, name, got.routeName)
			}
		}
	}
}

// A filter would confirm a guessed name, and show when that person works.
func TestVendorReadsTotalsButCannotFilterThemByName(t *testing.T) {
	v := startTwoVendors(t)
	from := time.Now().Add(-time.Hour).UTC().Format(time.RFC3339)
	for _, token := range []string{v.token(`{"role":"vendor","vendor":"acme"}`), v.token(`{"role":"vendor","all_vendors":true}`)} {
		for _, report := range []string{"sums", "concurrency", "heatmap"} {
			path := "/v1/usage/" + report + "?from=" + from
			v.mustCall(token, "GET", path+"&feature=cad", "")
			for _, filter := range []string{"user=acme-live", "host=acme-host", "project=wing"} {
				wantRefusal(t, v.leader.call(t, "GET", path+"&"+filter, "", "Authorization", "Bearer "+token), http.StatusForbidden, lease.Forbidden, "only totals")
			}
		}
		if got := dig(v.mustCall(token, "GET", "/v1/usage/sums?by=version&vendor=acme", "").body, "sums", 0, "checkouts"); got != 2.0 {
			t.Errorf("the vendor counts %v checkouts", got)
		}
		wantRefusal(t, v.leader.post(t, "/v1/preview", `{"feature":"cad","user":"ann"}`, "Authorization", "Bearer "+token), http.StatusForbidden, lease.Forbidden)
	}
}
