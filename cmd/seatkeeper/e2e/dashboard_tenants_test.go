//go:build linux

package e2e

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"golang.org/x/sync/errgroup"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

var dashboardTenants = flag.Int("dashboard-tenants", 300, "tenants in TestVendorFindsTenantsAndTheirAlarmsWithoutLoadingAll; at least 300")

func customerName(i int) string { return fmt.Sprintf("customer-%05d", i) }

// licenseCustomers installs a license with three features for each of n customers. It expires after the number of days
// that the function returns.
func (s *testCluster) licenseCustomers(t *testing.T, n int, days func(i int) int) {
	t.Helper()
	key := string(readAll(t, s.Vendor.SignerFile))
	today := time.Now().UTC()
	sign := func(i int) ([]byte, error) {
		document := fmt.Sprintf("seatkeeper-license/1\nlicense: %s\nvendor: %s\ntenant: %[1]s\ncluster: any\nissued: %[3]s\n", customerName(i), s.Vendor.Name, today.Format(time.DateOnly))
		for _, feature := range []string{"cad", "mesh", "paint"} {
			document += fmt.Sprintf("\nfeature: %s\nversion: 1.0\ncount: 10\nserial: %[1]s-%d\nprofile: %s\nexpiry: %s\n",
				feature, i, formatProfile(longTTLProfile), today.AddDate(0, 0, days(i)).Format(time.DateOnly))
		}
		return license.Sign([]byte(document), key)
	}
	first, err := sign(0)
	if err != nil {
		t.Fatal(err)
	}
	s.mustSucceed(t, "license", "apply", writeTempFile(t, "first.lic", string(first)), "--trust", s.Vendor.VerifierKey)
	var group errgroup.Group
	group.SetLimit(4)
	for i := 1; i < n; i++ {
		group.Go(func() error {
			file, err := sign(i)
			if err == nil {
				_, err = s.conn.Cluster.LicenseApply(t.Context(), &pb.LicenseApplyRequest{File: file})
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		t.Fatal(err)
	}
}

// The test logs the size and the load time of the vendor's first page.
func TestVendorFindsTenantsAndTheirAlarmsWithoutLoadingAll(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withNodes(1))
	defer p.leave()
	n := *dashboardTenants
	urgent := customerName(n - 1)
	expiring := max(150, n/12)
	s.licenseCustomers(t, n, func(i int) int {
		switch {
		case i == n-1:
			return 2
		case i < expiring:
			return 20
		}
		return 300
	})
	shop := s.newToken(t, "--role", "manager")
	ui := s.url(s.Nodes[0]) + "/ui/"
	p.do(chromedp.Navigate(ui))
	p.signIn(shop, "manager")

	p.run("the first page has the most urgent alarms and no pools", func(t *testing.T) {
		p.leave()
		p.do(chromedp.Navigate(ui))
		p.waitForText(".card > .findings", "of tenant "+urgent)
		loaded := eval[float64](p, `performance.now()`)
		started := time.Now()
		frame := s.get(t, s.Nodes[0], "/ui/events?once=true")
		polled := time.Since(started)
		files := eval[int](p, `performance.getEntries().reduce((n, e) => n + (e.transferSize ?? 0), 0)`)
		t.Logf("%d tenants: the page shows the alarms after %.0f ms; its frame has %d bytes and takes %s; its other requests have %d bytes", n, loaded, len(frame), polled, files)
		if len(frame) > 100<<10 {
			t.Errorf("the frame has %d bytes", len(frame))
		}
		p.waitForText(".tile .value", "1 critical")
		p.waitForText("#unlisted", fmt.Sprint(expiring+1-100, " more alarms"))
		p.checkLightAndDark("vendor-overview")
	})
	p.run("no section loads all tenants", func(t *testing.T) {
		for _, section := range strings.Fields("leases queue denials usage renewal user licenses mirrors policy") {
			p.open(section)
			p.waitForText("main .empty", "Type the name of a tenant")
		}
		if paths := eval[string](p, `performance.getEntriesByType('resource').map((e) => new URL(e.name).pathname)
			.filter((path) => path.startsWith('/v1/') && path !== '/v1/notes').join(' ')`); paths != "" {
			t.Errorf("the page requested %s", paths)
		}
	})
	p.run("an alarm leads to its tenant", func(*testing.T) {
		p.open("overview")
		p.press("License from " + s.Vendor.Name + " of tenant " + urgent)
		p.waitForText("#source", "tenant "+urgent)
		p.waitForCount("tbody tr", urgent, 3)
	})
	p.run("a part of a name finds the tenant", func(*testing.T) {
		p.waitFor("the search field", `document.querySelector('input#tenants')`)
		p.do(typeInto("tenants", "nobody"+kb.Enter))
		p.waitForText("#said", "No tenant has")
		p.do(typeInto("tenants", "R-0025"))
		p.waitFor("ten suggestions", `document.getElementById('tenants').list.options.length === 10`)
		p.do(chromedp.KeyEvent("7" + kb.Enter))
		p.waitForText("#source", "tenant customer-00257")
		p.waitForCount("tbody tr", "customer-00257", 3)
		p.waitFor("the search field", `document.querySelector('input#tenants')`)
		p.do(typeInto("tenants", kb.Backspace+kb.Enter))
		p.waitForText("main .empty", "Type the name of a tenant")
	})
	t.Run("status lists all alarms, the most urgent first", func(t *testing.T) {
		out, _ := runExpecting(t, cli.ExitOK, s.envWithToken(shop), "status", "--all-tenants")
		_, table, _ := strings.Cut(out, "ALARM\n")
		if got := strings.Count(table, "a license from"); got != expiring+1 || !strings.HasPrefix(strings.Join(strings.Fields(table), " "), "critical "+urgent) {
			t.Errorf("%d expiring licenses, want %d with that of %s first:\n%.1000s", got, expiring+1, urgent, out)
		}
		s.expect(t, cli.ExitUsage, "status --all-tenants --tenant "+urgent, "--all-tenants")
	})
	t.Run("doctor counts the alarms of other tenants", func(t *testing.T) {
		counted := fmt.Sprintf("other tenants have 1 critical alarm and %d warnings", expiring)
		for role, env := range map[string]map[string]string{"admin": s.adminEnv(), "manager": s.envWithToken(shop)} {
			if _, out, _ := run(t, env, "doctor"); !strings.Contains(out, counted) || strings.Contains(out, "has no license") {
				t.Errorf("doctor with the role %s:\n%s", role, out)
			}
		}
		// A client's checkouts use the default tenant, so it needs that warning.
		if _, out, _ := run(t, s.clientEnv(), "doctor"); strings.Contains(out, "other tenants") || !strings.Contains(out, "tenant default has no license") {
			t.Errorf("doctor with the role client:\n%s", out)
		}
	})
}

func TestOneCustomersTabsAndReportsDoNotLockOutOthers(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withNodes(1))
	defer p.leave()
	s.licenseCustomers(t, 2, func(int) int { return 300 })
	busy, quiet := customerName(0), customerName(1)
	node := s.url(s.Nodes[0])

	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	busyClient := s.httpClient(s.newToken(t, "--role", "manager", "--tenant", busy), nil)
	var reports atomic.Int64
	open := func(path string) (*http.Response, error) {
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, node+path, nil)
		return busyClient.Do(req)
	}
	for range 70 { // more than the node has streams
		resp, err := open("/ui/events")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
	}
	chart := "/v1/usage/concurrency?step_ms=900000&from=" + time.Now().UTC().AddDate(0, 0, -30).Format(time.RFC3339)
	for range 8 {
		running.Go(func() {
			for ctx.Err() == nil {
				resp, err := open(chart)
				if err != nil {
					continue
				}
				_, _ = io.Copy(io.Discard, resp.Body)
				resp.Body.Close()
				if resp.StatusCode == http.StatusOK {
					reports.Add(1)
				}
			}
		})
	}
	eventually(t, "the busy customer's reports", func() error {
		if reports.Load() == 0 {
			return fmt.Errorf("no request for %s has succeeded", chart)
		}
		return nil
	})

	manager := s.newToken(t, "--role", "manager", "--tenant", quiet)
	p.do(chromedp.Navigate(node + "/ui/"))
	p.signIn(manager, "manager")
	p.waitForText("#link", "Live")
	p.script(`const link = document.getElementById('link'); window.states = '';
		new MutationObserver(() => { states += link.textContent; }).observe(link, { childList: true })`)
	for i, user := range []string{"ann", "bob"} {
		s.mustSucceed(t, "checkout", "cad", "--tenant", quiet, "--user", user)
		p.waitForText(".tile", cli.Plural(i+1, "lease")+" in total")
	}
	p.open("usage")
	p.waitForText("tbody tr", "cad")
	if states := eval[string](p, `states`); states != "" {
		t.Errorf("the page's connection changed its state: %s", states)
	}
	out, _ := runExpecting(t, cli.ExitOK, s.envWithToken(manager), "usage", "--by", "user")
	wantWords(t, "the report", out, "ann")

	p.script(`history.replaceState(null, '', location.pathname)`)
	p.press("Sign out")
	p.signIn(s.adminToken, "admin")
	p.waitForText("#link", "Live")
	p.waitForText("tbody tr", busy)
	p.waitForText("tbody tr", quiet)
}
