package rpc

import (
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease/access"
)

// openAPIDocument holds the parts of the OpenAPI document that these tests compare with the server's behavior.
type openAPIDocument struct {
	Servers []struct{ URL string }
	Paths   map[string]map[string]struct {
		Security    *[]any   // an empty list overrides the document-wide requirement for an access token
		Roles       []string `json:"x-roles"`
		ClusterWide bool     `json:"x-cluster-wide"`
	}
}

func fetchOpenAPI(t *testing.T, address string) (doc openAPIDocument) {
	t.Helper()
	got := callWith(t, noRedirect(t), http.MethodGet, address, "")
	if err := json.Unmarshal([]byte(got.text), &doc); err != nil || got.status != http.StatusOK || len(doc.Paths) == 0 {
		t.Fatalf("GET %s: %d %.200s (%v)", address, got.status, got.text, err)
	}
	return doc
}

var fillPath = strings.NewReplacer("{id}", "job", "{name}", "heap")

func TestOpenAPIDocumentHasExactlyTheServedRoutes(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	doc := fetchOpenAPI(t, "http://"+a.addr+"/v1/openapi.json")
	paths := slices.AppendSeq(slices.Collect(maps.Keys(doc.Paths)), maps.Keys(a.handWrittenRoutes()))
	for _, m := range regexp.MustCompile(`: "?(/(?:[\w/-]|\{\w+=\*\*\})+)`).FindAllStringSubmatch(readText(t, "proto/gateway.yaml"), -1) {
		paths = append(paths, strings.ReplaceAll(m[1], "=**", ""))
	}
	slices.Sort(paths)
	for _, path := range slices.Compact(paths) {
		// No route accepts PATCH, so the response lists the methods that the server has for the path.
		allow := a.call(t, http.MethodPatch, fillPath.Replace(path), "").header.Get("Allow")
		served := slices.DeleteFunc(strings.Split(strings.ToLower(allow), ", "), func(method string) bool {
			// DELETE /v1/bookings/{id} also matches the other paths that begin with /v1/bookings.
			return method == "head" || method == "delete" && strings.HasPrefix(path, "/v1/bookings") && !strings.Contains(path, "{id}")
		})
		slices.Sort(served)
		if described := slices.Sorted(maps.Keys(doc.Paths[path])); !slices.Equal(served, described) {
			t.Errorf("%s: the server allows %q, but the OpenAPI document has %q", path, served, described)
		}
	}
}

func TestOpenAPIDocumentStatesWhoCanCallEachRoute(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	tokens := map[string]string{}
	for _, role := range []access.Role{access.Admin, access.Client, access.Viewer, access.Operator, access.Vendor} {
		tokens[role.String()] = node.createToken(t, access.Token{Role: role})
	}
	scoped := node.createToken(t, access.Token{Role: access.Admin, Tenant: "beta"})
	for path, methods := range fetchOpenAPI(t, "http://"+a.addr+"/v1/openapi.json").Paths {
		for method, op := range methods {
			call := func(header ...string) httpResponse {
				return a.call(t, strings.ToUpper(method), fillPath.Replace(path), "{}", header...)
			}
			open := op.Security != nil
			if got := call(); open == (got.status == http.StatusUnauthorized) {
				t.Errorf("%s %s without an access token: %d, but the document says open=%v", method, path, got.status, open)
			}
			if open {
				continue
			}
			for role, token := range tokens {
				if got := call("Authorization", "Bearer "+token); slices.Contains(op.Roles, role) == (got.status == http.StatusForbidden) {
					t.Errorf("%s %s as %s: %d %.200s, but the document lists %v", method, path, role, got.status, got.text, op.Roles)
				}
			}
			if got := call("Authorization", "Bearer "+scoped); op.ClusterWide != (got.status == http.StatusForbidden) {
				t.Errorf("%s %s with a scoped token: %d %.200s, but x-cluster-wide is %v", method, path, got.status, got.text, op.ClusterWide)
			}
		}
	}
}

func TestOpenAPIDocumentWorksUnderASubpath(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: a.addr})
	forward.Transport = noRedirect(t).Transport
	proxy := httptest.NewServer(http.StripPrefix("/licenses", forward))
	defer proxy.Close()
	location, err := url.Parse(proxy.URL + "/licenses/v1/openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	base, err := location.Parse(fetchOpenAPI(t, location.String()).Servers[0].URL)
	if err != nil {
		t.Fatal(err)
	}
	// OpenAPI tools append a path to the server's URL, and not all tools remove the resulting double slash.
	for _, address := range []string{base.JoinPath("/v1/status").String(), base.String() + "/v1/status"} {
		if got := callWith(t, noRedirect(t), http.MethodGet, address, ""); got.status != http.StatusOK {
			t.Errorf("GET %s: %d %s", address, got.status, got.text)
		}
	}
}
