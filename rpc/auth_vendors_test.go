package rpc

import (
	"context"
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
)

// twoVendors is a real cluster on which acme and zeta both sell "cad", under the same license ID. Every name that belongs
// to zeta contains "zeta".
type twoVendors struct {
	t                *testing.T
	leader, follower *api
	admin            string
	today            lease.Date // the issue date of new license files
	signers          map[string]string
	live             map[string]httpResponse // for each vendor, the response to a checkout whose seats are still in use
}

// mustCall makes a call on the leader with the given access token. The test fails unless the call succeeds.
func (v *twoVendors) mustCall(token, method, path, body string) httpResponse {
	v.t.Helper()
	got := v.leader.call(v.t, method, path, body, "Authorization", "Bearer "+token)
	if got.status != http.StatusOK {
		v.t.Fatalf("%s %s: %d %s", method, path, got.status, got.text)
	}
	return got
}

func (v *twoVendors) token(fields string) string {
	return v.mustCall(v.admin, "POST", "/v1/tokens", fields).str(v.t, "secret")
}

// file returns a signed license in base64. A file without entries is a revocation.
func (v *twoVendors) file(vendor, tenant, id string, entries ...lease.Entitlement) string {
	for i := range entries {
		entries[i].Serial = fmt.Sprint(tenant, id, i)
		entries[i].Profile = lease.Profile{Lifespan: time.Hour}
	}
	l := lease.License{ID: id, Vendor: vendor, Tenant: tenant, Issued: v.today, Entitlements: entries, Revoked: len(entries) == 0}
	file, err := license.Sign(license.Format(l), v.signers[vendor])
	if err != nil {
		v.t.Fatal(err)
	}
	return base64.StdEncoding.EncodeToString(file)
}

func (v *twoVendors) install(file string) {
	v.mustCall(v.admin, "POST", "/v1/licenses", fmt.Sprintf(`{"file":%q,"replace":true}`, file))
}

// use checks out the given number of seats, requests one more seat and is denied, and then returns the seats and checks them
// out again.
func (v *twoVendors) use(vendor, feature, version string, seats int) {
	request := func(user string, count int) string {
		return fmt.Sprintf(`{"feature":%q,"version":%q,"count":%d,"user":"%s-%s","host":"%[4]s-host"}`, feature, version, count, vendor, user)
	}
	first := v.mustCall(v.admin, "POST", "/v1/checkout", request("past", seats))
	wantRefusal(v.t, v.leader.post(v.t, "/v1/checkout", request("denied", 1), "Authorization", "Bearer "+v.admin), http.StatusConflict, lease.NoSeats)
	v.mustCall(v.admin, "POST", "/v1/checkin", fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, first.str(v.t, "session", "id"), first.str(v.t, "session", "secret")))
	v.live[vendor] = v.mustCall(v.admin, "POST", "/v1/checkout", request("live", seats))
}

func entry(feature, version string, count int) lease.Entitlement {
	return lease.Entitlement{Feature: feature, Version: version, Count: count}
}

func startTwoVendors(t *testing.T) *twoVendors {
	v := &twoVendors{t: t, signers: map[string]string{}, live: map[string]httpResponse{}}
	var trusted []string
	for _, vendor := range []string{"acme", "zeta"} {
		signer, verifier, err := license.GenerateKey(vendor)
		if err != nil {
			t.Fatal(err)
		}
		v.signers[vendor], trusted = signer, append(trusted, verifier)
	}
	addresses := startCluster(t, trusted...)
	eventually(t, "every node has the latest log version", func() bool {
		v.leader = nil
		for _, address := range addresses {
			a := &api{addr: address}
			if a.get(t, "/v1/status?stale=true").body["log_version"] != float64(lease.LatestLogVersion) {
				return false
			}
			if a.get(t, "/v1/status/leader").str(t, "address") == address {
				v.leader = a
			} else {
				v.follower = a
			}
		}
		return v.leader != nil
	})
	v.admin = v.leader.post(t, "/v1/acl/bootstrap", `{}`).str(t, "secret")
	v.today = lease.DateOf(time.Now())/dayMs*dayMs - dayMs
	v.install(v.file("zeta", "default", "zeta-superseded", entry("zeta-solver", "1.0", 1)))
	v.today += dayMs
	v.install(v.file("zeta", "default", "zeta-revoked"))
	solver := func(count int) lease.Entitlement {
		return lease.Entitlement{Feature: "zeta-solver", Version: "1.0", Count: count, Supersedes: []string{"zeta-solver"}}
	}
	v.install(v.file("acme", "default", "main", entry("cad", "1.0", 2)))
	v.install(v.file("acme", "lab", "main", entry("lab-only", "1.0", 1)))
	v.install(v.file("zeta", "default", "main", entry("cad", "2.0", 7), solver(3)))
	v.install(v.file("zeta", "zeta-customer", "zeta-only", entry("cad", "2.0", 1)))
	v.use("zeta", "zeta-solver", "1.0", 3)
	v.use("zeta", "cad", "2.0", 7)
	v.use("acme", "cad", "1.0", 2)
	// This license has fewer solver seats than are in use, which raises an alarm.
	v.install(v.file("zeta", "default", "main", entry("cad", "2.0", 7), solver(1)))
	return v
}

// dialForwarding connects to a node and asks it to forward all calls.
func dialForwarding(t *testing.T, a *api) *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:///"+a.addr, grpc.WithNoProxy(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithStreamInterceptor(func(ctx context.Context, d *grpc.StreamDesc, c *grpc.ClientConn, method string, next grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
			return next(metadata.AppendToOutgoingContext(ctx, auth.ForwardKey, "1"), d, c, method, o...)
		}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// boundMayCall lists the methods that a vendor-scoped access token may call. For the methods marked true, the test also checks
// that an unscoped token does see the data of the vendor zeta, which proves that the test would notice a leak.
var boundMayCall = map[string]bool{
	"Status": true, "Verify": true, "LicenseCheck": true, "LicenseList": true, "UsageSums": true, "Concurrency": true,
	"Heatmap": false, "LicenseApply": false, "LicenseRemove": false, // separate subtests check these methods' results and effects
	"LicenseRemoveCheck": false, // TestPreviewNamesOnlyWhatItsCallerMayList checks its result
	"StatusLeader":       false, "StatusPeers": false, "BorrowKeys": false, "WhoAmI": false, "SignOut": false,
}

func TestVendorScopedTokenCannotReadOrChangeDataOfAnotherVendor(t *testing.T) {
	v := startTwoVendors(t)
	bound, unbound := v.token(`{"role":"vendor","vendor":"acme"}`), v.token(`{"role":"vendor","all_vendors":true}`)
	from := time.Now().Add(-time.Hour).UTC().Format(time.RFC3339)
	own := v.file("acme", "default", "main", entry("cad", "1.0", 2))
	eventually(t, "the follower has caught up", func() bool {
		return strings.Contains(v.follower.call(t, "GET", "/v1/usage", "", "Authorization", "Bearer "+v.admin).text, "acme-past")
	})

	t.Run("every route", func(t *testing.T) {
		before := v.mustCall(v.admin, "GET", "/v1/licenses?vendor=zeta", "").text
		requests := []struct {
			fields  map[string]any
			foreign bool // the request names the other vendor, zeta, and must be refused
		}{
			{map[string]any{}, false},
			{map[string]any{"stale": true}, false},
			{map[string]any{"from": from}, false},
			{map[string]any{"from": from, "feature": "cad", "by": "version"}, false},
			{map[string]any{"from": from, "totals": true}, false},
			{map[string]any{"feature": "cad", "version": "2.0"}, false},
			{map[string]any{"file": own}, false},
			{map[string]any{"lease_id": v.live["zeta"].str(t, "leases", 0, "id"), "fencing_token": v.live["zeta"].str(t, "leases", 0, "fencing_token")}, false},
			{map[string]any{"vendor": "zeta"}, true},
			{map[string]any{"vendor": "zeta", "id": "main"}, true},
			{map[string]any{"file": v.file("zeta", "default", "extra", entry("cad", "2.0", 1))}, true},
			{map[string]any{"file": v.file("zeta", "default", "main", entry("cad", "2.0", 1)), "replace": true}, true},
		}
		for _, a := range []*api{v.leader, v.follower} {
			conn := dialForwarding(t, a)
			for _, m := range allAPIMethods() {
				if rule := auth.Rules[fullName(m)]; !rule.Allows(access.Vendor) {
					continue
				}
				revealing, allowed := boundMayCall[string(m.Name())]
				revealed := false
				for _, r := range requests {
					if slices.ContainsFunc(slices.Collect(maps.Keys(r.fields)), func(name string) bool { return m.Input().Fields().ByName(protoreflect.Name(name)) == nil }) {
						continue
					}
					for _, got := range a.callAllRoutes(t, conn, m, bound, r.fields) {
						if want := r.foreign || !allowed; got.forbidden != want || !r.foreign && strings.Contains(got.text, "zeta") {
							t.Errorf("%.80s with %.40v: want it forbidden: %v; got %.200s", got.routeName, r.fields, want, got.text)
						}
					}
					if !r.foreign {
						for _, got := range a.callAllRoutes(t, conn, m, unbound, r.fields) {
							revealed = revealed || strings.Contains(got.text, "zeta")
							if got.forbidden {
								t.Errorf("%.80s is refused for an unbound token: %s", got.routeName, got.text)
							}
						}
					}
				}
				if revealing && !revealed {
					t.Errorf("%s shows nothing of zeta even to an unbound token", m.Name())
				}
			}
			frame := a.call(t, "GET", "/ui/events?once=true", "", "Authorization", "Bearer "+bound).text
			if !strings.Contains(frame, `"cad"`) || !strings.Contains(frame, "GET /v1/licenses") || strings.Contains(frame, "zeta") || strings.Contains(frame, "/v1/tenants") {
				t.Errorf("the dashboard gets %.300s", frame)
			}
			if got := a.call(t, "GET", "/metrics", "", "Authorization", "Bearer "+bound); got.status != http.StatusForbidden {
				t.Errorf("/metrics: %d", got.status)
			}
		}
		if after := v.mustCall(v.admin, "GET", "/v1/licenses?vendor=zeta", "").text; after != before {
			t.Errorf("zeta's licenses have changed:\n%.300s\n%.300s", before, after)
		}
	})

	t.Run("figures", func(t *testing.T) {
		get := func(path string) map[string]any { return v.mustCall(bound, "GET", path, "").body }
		var peak float64
		for _, cell := range get("/v1/usage/heatmap")["cells"].([]any) {
			peak = max(peak, dig(cell, "peak").(float64))
		}
		status, held := get("/v1/status"), v.live["acme"]
		verified := v.mustCall(bound, "POST", "/v1/verify", fmt.Sprintf(`{"lease_id":%q,"fencing_token":%q}`, held.str(t, "leases", 0, "id"), held.str(t, "leases", 0, "fencing_token")))
		for what, c := range map[string][2]any{
			"heatmap peak":     {peak, 2},
			"peak of all":      {dig(get("/v1/usage/sums?across_features=true"), "sums", 0, "peak"), 2},
			"denials":          {dig(get("/v1/usage/sums"), "sums", 0, "denials"), 1},
			"leases":           {status["leases"], 1},
			"sessions":         {status["sessions"], 0},
			"seats in use":     {dig(status, "pools", 0, "in_use"), 2},
			"own lease":        {verified.body["valid"], true},
			"vendor in whoami": {get("/v1/whoami")["vendor"], "acme"},
		} {
			if fmt.Sprint(c[0]) != fmt.Sprint(c[1]) {
				t.Errorf("%s: got %v, want %v", what, c[0], c[1])
			}
		}
	})

	t.Run("with a tenant", func(t *testing.T) {
		lab := v.token(`{"role":"vendor","vendor":"acme","tenant":"lab"}`)
		v.install(v.file("zeta", "lab", "main", entry("zeta-lab", "1.0", 1)))
		for _, path := range []string{"/v1/licenses", "/v1/status"} {
			if got := v.mustCall(lab, "GET", path, "").text; !strings.Contains(got, "lab-only") || strings.Contains(got, `"cad"`) || strings.Contains(got, "zeta") {
				t.Errorf("%s: %.300s", path, got)
			}
		}
		wantRefusal(t, v.leader.post(t, "/v1/licenses", fmt.Sprintf(`{"file":%q,"replace":true}`, own), "Authorization", "Bearer "+lab), http.StatusForbidden, lease.Forbidden)
	})

	t.Run("own licenses", func(t *testing.T) {
		v.mustCall(bound, "POST", "/v1/licenses", fmt.Sprintf(`{"file":%q,"replace":true}`, v.file("acme", "default", "main", entry("cad", "1.0", 1))))
		if got := dig(v.mustCall(bound, "GET", "/v1/status", "").body, "active_alarms", 0, "text"); got != "feature cad: 1 seat is in use beyond the licensed count" {
			t.Errorf("the alarms after a downgrade are %v", got)
		}
		remove := func(body string) httpResponse {
			return v.follower.post(t, "/v1/licenses/remove", body, "Authorization", "Bearer "+bound)
		}
		if got := remove(`{"id":"main"}`); got.status != http.StatusOK || strings.Contains(got.text, "zeta") {
			t.Errorf("removing the own license: %s", got.text)
		}
		for _, body := range []string{`{"id":"main"}`, `{"id":"zeta-only","tenant":"zeta-customer"}`} {
			wantRefusal(t, remove(body), http.StatusBadRequest, lease.Invalid, "no license")
		}
		if left := v.mustCall(v.admin, "GET", "/v1/licenses?vendor=zeta", "").body["licenses"].([]any); len(left) != 4 {
			t.Errorf("zeta has %d of its 4 licenses", len(left))
		}
		if got := v.mustCall(unbound, "POST", "/v1/licenses/remove", `{"id":"main"}`).text; !strings.Contains(got, "zeta-superseded") {
			t.Errorf("an unbound token gets no warning about zeta's superseded license: %s", got)
		}
	})
}
