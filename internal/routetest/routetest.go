// Package routetest tries every HTTP route of a running cluster as several callers, and compares the results with the roles
// that the manual lists. The tests of all ways to install use it.
package routetest

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Cluster says how to reach the cluster under test.
type Cluster struct {
	URL, CAFile string
	// AdminToken is empty if the first access token has not been created yet. Only a stranger is tried then.
	AdminToken string
	// Reference is the path of the manual's API reference.
	Reference string
}

type route struct {
	method, path string
	roles        []string
	// open routes need no access token, and wide ones concern the whole cluster.
	open, wide, hasTenant bool
}

// caller has an access token with a role and a tenant, unless it is a stranger.
type caller struct{ role, tenant, token string }

const bootstrap = "/v1/acl/bootstrap"

// Check returns an error for each caller and route that the cluster treats otherwise than the manual says.
func (c Cluster) Check() error {
	routes, err := readRoutes(c.Reference)
	if err != nil {
		return err
	}
	client, err := c.client()
	if err != nil {
		return err
	}
	defer client.CloseIdleConnections()
	callers, err := c.callers(client)
	if err != nil {
		return err
	}

	var errs []error
	for _, who := range callers {
		for _, r := range routes {
			tenants := []string{""}
			if r.hasTenant && who.tenant == "other" {
				tenants = append(tenants, "default")
			}
			for _, tenant := range tenants {
				status, text, err := c.try(client, r, who.token, tenant)
				refused := status == http.StatusUnauthorized || status == http.StatusForbidden
				if want := tenant == "" && r.admits(who); err != nil || refused == want {
					errs = append(errs, fmt.Errorf("%s %s as %q of tenant %q for tenant %q: %d %.200s (%v), want it admitted: %t",
						r.method, r.path, who.role, who.tenant, tenant, status, text, err, want))
				}
			}
		}
	}
	return errors.Join(errs...)
}

func (r route) admits(who caller) bool {
	if r.open {
		return r.path != bootstrap
	}
	delegated := who.role == "manager" && strings.HasPrefix(r.path, "/v1/tokens")
	return slices.Contains(r.roles, who.role) && (!r.wide || who.tenant == "" || delegated)
}

var routeRow = regexp.MustCompile("(?m)^\\| \\[`(GET|POST) (\\S+)`\\]\\S+ \\| .* \\| (.+) \\|$")

// readRoutes returns the routes of the API reference, and that of the metrics.
func readRoutes(reference string) ([]route, error) {
	page, err := os.ReadFile(reference)
	if err != nil {
		return nil, err
	}
	routes := []route{{method: http.MethodGet, path: "/metrics", roles: []string{"metrics", "viewer", "operator", "admin"}, wide: true}}
	for _, row := range routeRow.FindAllStringSubmatch(string(page), -1) {
		_, section, _ := strings.Cut(string(page), "\n### "+row[1]+" "+row[2]+"\n")
		request, _, _ := strings.Cut(section, "**Response")
		roles, wide := strings.CutSuffix(row[3], " †")
		routes = append(routes, route{method: row[1], path: row[2], roles: strings.Split(roles, ", "), // "client ‡" needs a user
			open: roles == "–", wide: wide, hasTenant: strings.Contains(request, "\n| `tenant` |")})
	}
	if want := strings.Count(string(page), "\n### GET ") + strings.Count(string(page), "\n### POST "); want == 0 || len(routes)-1 != want {
		return nil, fmt.Errorf("%s describes %d routes, but its table has %d", reference, want, len(routes)-1)
	}
	return routes, nil
}

// callers returns a stranger, a client, Prometheus and the manager of another tenant.
func (c Cluster) callers(client *http.Client) ([]caller, error) {
	callers := []caller{{}}
	if c.AdminToken == "" {
		return callers, nil
	}
	for _, request := range []string{`{"role":"client"}`, `{"role":"metrics"}`, `{"role":"manager","tenant":"other"}`} {
		status, text, err := c.send(client, http.MethodPost, "/v1/tokens", request, c.AdminToken)
		var made struct {
			Secret string
			Token  struct{ Role, Tenant string }
		}
		if err != nil || status != http.StatusOK || json.Unmarshal([]byte(text), &made) != nil {
			return nil, fmt.Errorf("cannot create the access token %s: %d %s (%v)", request, status, text, err)
		}
		callers = append(callers, caller{made.Token.Role, made.Token.Tenant, made.Secret})
	}
	return callers, nil
}

func (c Cluster) client() (*http.Client, error) {
	ca, err := os.ReadFile(c.CAFile)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return &http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}, nil
}

// try sends a request that has nothing but a tenant, which may be empty.
func (c Cluster) try(client *http.Client, r route, token, tenant string) (status int, text string, err error) {
	switch {
	case r.method == http.MethodGet && tenant != "":
		return c.send(client, r.method, r.path+"?tenant="+tenant, "", token)
	case r.method == http.MethodGet:
		return c.send(client, r.method, r.path, "", token)
	case tenant != "":
		return c.send(client, r.method, r.path, fmt.Sprintf(`{"tenant":%q}`, tenant), token)
	}
	return c.send(client, r.method, r.path, "{}", token)
}

func (c Cluster) send(client *http.Client, method, path, body, token string) (status int, text string, err error) {
	req, err := http.NewRequest(method, c.URL+path, strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	req.Header.Set("X-Seatkeeper-Forward", "1") // a forwarded call reaches the leader with a node's certificate
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := client.Do(req)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	return response.StatusCode, string(data), err
}
