//go:build linux

package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

var benchTenants = flag.Int("tenants", 100, "tenants of the large cluster in BenchmarkHosting")

const (
	// fewTenants is the size of the small cluster.
	fewTenants = 10
	// activeEvery selects the tenants that have recorded usage.
	activeEvery = 10
	// shopWorkers is how many requests the shop sends at once while it fills a cluster.
	shopWorkers = 48
)

// A benchHost is a cluster that a vendor runs for its customers.
type benchHost struct {
	*testCluster
	tenants   int
	signerKey string
	shop      *cli.Conn // has a manager token without a tenant
	// managerToken and programToken belong to the first customer.
	managerToken, programToken string
	took                       map[string][]time.Duration // by operation
}

// BenchmarkHosting compares a cluster of many tenants with one of ten. The two clusters take turns, so that a change in the
// machine's load affects both.
func BenchmarkHosting(b *testing.B) {
	if *benchTenants < fewTenants {
		b.Fatalf("-tenants must be at least %d", fewTenants)
	}
	small, large := startBenchHost(b, fewTenants), startBenchHost(b, *benchTenants)
	hosts := []*benchHost{small, large}
	began := time.Now()
	inParallel(b, large.tenants-fewTenants, func(n int) error { return large.addTenant(b.Context(), n) })
	fmt.Printf("Added %d tenants in %.0f s.\n", large.tenants-fewTenants, time.Since(began).Seconds())
	for n := range fewTenants {
		for _, h := range hosts {
			h.measure(b, "Add a tenant", func() error { return h.addTenant(b.Context(), h.tenants-fewTenants+n) })
		}
	}
	var rounds []func()
	for _, h := range hosts {
		h.checkBill(b)
		rounds = append(rounds, h.customerRound(b))
	}
	for b.Loop() {
		for _, round := range rounds {
			round()
		}
	}

	fmt.Printf("\n| Measurement | %d tenants | %d tenants | Ratio |\n|---|---:|---:|---:|\n", small.tenants, large.tenants)
	row := func(name string, measure func(h *benchHost) float64) (ratio float64) {
		few, many := measure(small), measure(large)
		fmt.Printf("| %s | %.2f | %.2f | %.2f |\n", name, few, many, many/few)
		return many / few
	}
	for _, name := range []string{"Add a tenant", "Checkout", "Status", "Monthly report", "Bill for all tenants"} {
		ratio := row(name+" (ms)", func(h *benchHost) float64 { return h.medianMillis(name) })
		if ratio > 2 && (name == "Checkout" || name == "Status") {
			b.Errorf("%s takes %.1f times as long as with %d tenants, but the limit is 2", name, ratio, fewTenants)
		}
	}
	row("Memory of the largest node (MB)", func(h *benchHost) float64 { return h.mostMemoryMB(b, "VmRSS") })
	row("Peak memory of the largest node (MB)", func(h *benchHost) float64 { return h.mostMemoryMB(b, "VmHWM") })
	row("Restart of all nodes (s)", func(h *benchHost) float64 { return h.restart(b).Seconds() })
}

func startBenchHost(b *testing.B, tenants int) *benchHost {
	s := startCluster(b, withFeatures(sampleFeature("draw", 1, lease.DefaultProfile))) // the cluster now trusts the vendor
	h := &benchHost{testCluster: s, tenants: tenants, signerKey: string(readAll(b, s.Vendor.SignerFile)), took: map[string][]time.Duration{}}
	h.shop = h.connectWith(b, s.newToken(b, "--role", "manager"))
	return h
}

func (h *benchHost) connectWith(b *testing.B, token string) *cli.Conn {
	c, err := cli.DialCluster(h.clientSettings(token), waitTimeout)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { c.Close() })
	return c
}

func benchTenant(n int) string { return fmt.Sprint("customer-", n) }

// inParallel calls do for the numbers from 0 to count-1.
func inParallel(b *testing.B, count int, do func(n int) error) {
	var next atomic.Int64
	var workers sync.WaitGroup
	for range shopWorkers {
		workers.Go(func() {
			for n := int(next.Add(1) - 1); n < count && !b.Failed(); n = int(next.Add(1) - 1) {
				if err := do(n); err != nil {
					b.Error(err)
				}
			}
		})
	}
	workers.Wait()
	if b.Failed() {
		b.FailNow()
	}
}

// addTenant installs a final license with three features, applies a policy and creates ten access tokens.
func (h *benchHost) addTenant(ctx context.Context, n int) error {
	tenant := benchTenant(n)
	today := time.Now().UTC()
	document := fmt.Sprintf("seatkeeper-license/1\nlicense: order-%d\nvendor: %s\ntenant: %s\ncluster: any\nissued: %s\nfinal: yes\n",
		n, h.Vendor.Name, tenant, today.AddDate(0, 0, -1).Format(time.DateOnly))
	for _, feature := range []string{"draw", "render", "export"} {
		document += fmt.Sprintf("\nfeature: %s\nversion: 1.0\ncount: 5\nexpiry: %s\nserial: %d-%[1]s\nend-at-expiry: yes\n",
			feature, today.AddDate(0, 0, 1+(n+180)%365).Format(time.DateOnly), n)
	}
	file, err := license.Sign([]byte(document), h.signerKey)
	if err != nil {
		return err
	}
	if _, err := h.shop.Cluster.LicenseApply(ctx, &pb.LicenseApplyRequest{File: file, Replace: true}); err != nil {
		return err
	}
	policy := &pb.Policy{
		Groups: []*pb.PolicyGroup{{Name: "designers", Members: []string{"ann", "bob", "cy"}}},
		Rules: []*pb.PolicyRule{
			{Kind: "reserve", Feature: "draw", WhoType: "group", Who: "designers", Seats: 1},
			{Kind: "max", Feature: "render", Per: "user", Seats: 2},
		},
	}
	if _, err := pb.NewPoliciesClient(h.shop.Client).PolicyApply(ctx, &pb.PolicyApplyRequest{Tenant: tenant, Policy: policy}); err != nil {
		return err
	}
	const year = 365 * 24 * 60 * 60
	var secrets []string
	for _, role := range append([]string{"manager"}, slices.Repeat([]string{"client"}, 9)...) {
		created, err := h.shop.Client.Access().TokenCreate(ctx, &pb.TokenCreateRequest{Role: role, Tenant: tenant, ExpiresInS: year})
		if err != nil {
			return err
		}
		secrets = append(secrets, created.Secret)
	}
	if n == 0 {
		h.managerToken = secrets[0]
		h.programToken = secrets[1]
	}
	return nil
}

// monthlySums returns the usage of the last 30 days. An empty tenant means all tenants that the connection may read.
func monthlySums(ctx context.Context, c *cli.Conn, tenant string) ([]*pb.UsageSum, error) {
	from := time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, -30)
	report, err := c.History.UsageSums(ctx, &pb.UsageSumsRequest{Tenant: tenant, From: from.Format(time.RFC3339)})
	return report.GetSums(), err
}

// checkBill records one lease for each active tenant. It then checks that the bill for all tenants consists of the reports of
// those tenants.
func (h *benchHost) checkBill(b *testing.B) {
	ctx := b.Context()
	active := (h.tenants + activeEvery - 1) / activeEvery
	inParallel(b, active, func(n int) error {
		granted, err := h.clientConn.Seats.Checkout(ctx, &pb.CheckoutRequest{Tenant: benchTenant(n * activeEvery), Feature: "draw", Count: new(int32(1 + n%3)), User: "ann", Host: "ws"})
		if err == nil {
			_, err = h.clientConn.Seats.Checkin(ctx, &pb.CheckinRequest{SessionId: granted.Session.Id, SessionSecret: granted.Session.Secret})
		}
		return err
	})
	var bill []*pb.UsageSum
	h.measure(b, "Bill for all tenants", func() (err error) {
		bill, err = monthlySums(ctx, h.shop, "")
		return err
	})
	if len(bill) != active {
		b.Fatalf("the bill has %d rows for %d active tenants", len(bill), active)
	}
	for n := range active {
		tenant := benchTenant(n * activeEvery)
		own, err := monthlySums(ctx, h.shop, tenant)
		at := slices.IndexFunc(bill, func(row *pb.UsageSum) bool { return row.Tenant == tenant })
		if err != nil || len(own) != 1 || at < 0 {
			b.Fatalf("%s has the report %v and row %d of the bill: %v", tenant, own, at, err)
		}
		if row := bill[at]; row.Checkouts != 1 || own[0].Checkouts != 1 || math.Abs(row.ChargedSeconds-own[0].ChargedSeconds) > 1e-6 {
			b.Fatalf("the bill has %v, but the tenant's report has %v", row, own[0])
		}
	}
}

// customerRound returns a function that measures each request of the first customer once, with that customer's access tokens.
func (h *benchHost) customerRound(b *testing.B) func() {
	ctx := b.Context()
	manager := h.connectWith(b, h.managerToken)
	session, err := h.connectWith(b, h.programToken).Client.OpenSession(ctx, client.SessionConfig{})
	if err != nil {
		b.Fatal(err)
	}
	return func() {
		var held []*client.Lease
		h.measure(b, "Checkout", func() (err error) {
			held, err = session.Checkout(ctx, client.Item{Feature: "draw", Count: 1})
			return err
		})
		h.measure(b, "Status", func() error { return readCustomerStatus(ctx, manager) })
		if err := held[0].Close(); err != nil {
			b.Fatal(err)
		}
		h.measure(b, "Monthly report", func() error {
			_, err := monthlySums(ctx, manager, "")
			return err
		})
	}
}

func readCustomerStatus(ctx context.Context, c *cli.Conn) error {
	status, err := c.Cluster.Status(ctx, &pb.StatusRequest{})
	if err == nil && len(status.Pools) != 3 {
		return errors.New("the status does not list the customer's three pools")
	}
	return err
}

func (h *benchHost) measure(b *testing.B, name string, do func() error) {
	began := time.Now()
	if err := do(); err != nil {
		b.Fatalf("%s with %d tenants: %v", name, h.tenants, err)
	}
	h.took[name] = append(h.took[name], time.Since(began))
}

func (h *benchHost) medianMillis(name string) float64 {
	sorted := slices.Sorted(slices.Values(h.took[name]))
	return sorted[len(sorted)/2].Seconds() * 1000
}

// mostMemoryMB returns the highest value that a field of /proc/PID/status has on any node.
func (h *benchHost) mostMemoryMB(b *testing.B, field string) (most float64) {
	for _, n := range h.Nodes {
		status := string(readAll(b, fmt.Sprintf("/proc/%d/status", n.PID())))
		kib, err := strconv.ParseFloat(strings.TrimSpace(textBetween(status, field+":", "kB")), 64)
		if err != nil {
			b.Fatal(err)
		}
		most = max(most, kib*1024/1e6)
	}
	return most
}

// restart kills all nodes, and returns the time from their start until a customer gets its status.
func (h *benchHost) restart(b *testing.B) time.Duration {
	h.killAll()
	began := time.Now()
	for _, n := range h.Nodes {
		startNode(b, n)
	}
	eventually(b, "the customer's status", func() error {
		c := h.dial(b, h.managerToken) // an earlier connection would wait before it reconnects
		defer c.Close()
		ctx, cancel := context.WithTimeout(b.Context(), 500*time.Millisecond)
		defer cancel()
		return readCustomerStatus(ctx, c)
	})
	return time.Since(began)
}
