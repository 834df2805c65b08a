package dev

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/backupfile"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	sampleLicenseID = "sample-2"
	// sampleTimeout limits the wait until all nodes have the sample history.
	sampleTimeout = 3 * time.Minute
)

// sampleFeatures returns the features that the sample history needs in addition to devFeatures.
func sampleFeatures(now time.Time) []SampleFeature {
	soon, later := now.AddDate(0, 2, 0).Format(time.DateOnly), now.AddDate(0, 7, 0).Format(time.DateOnly)
	return []SampleFeature{
		{Name: "units", Version: "1.0", Count: 100, Profile: "default", Expiry: later},
		{Name: "cfd", Version: "2026.0", Profile: "default", Expiry: later, Tokens: "20 of units"},
		{Name: "viewer", Version: "4.0", Count: 40, Profile: "default", Expiry: soon},
		{Name: "cam", Version: "11.0", Count: 8, Profile: "default", Expiry: soon},
	}
}

var samplePrices = map[string]float64{"cad": 4200, "solver": 9500, "mesh": 3100, "units": 380, "viewer": 450, "cam": 2900}

// sampleSite returns the groups and the workloads of an imaginary engineering office. It has too many seats of viewer,
// too few of solver, and never uses cam.
func sampleSite() (lease.Policy, []simulated.Workload) {
	policy := lease.Policy{Tenant: lease.DefaultTenant}
	team := func(name string, size int, projects ...string) (members []lease.Principal) {
		policy.Groups = append(policy.Groups, lease.PolicyGroup{Name: name, Members: []string{name + "-*"}})
		for i := range size {
			user := fmt.Sprintf("%s-%02d", name, i+1)
			members = append(members, lease.Principal{User: user, Host: "ws-" + user, Project: projects[i%len(projects)]})
		}
		return members
	}
	design, analysis := team("design", 24, "turbine", "pump", "valve"), team("analysis", 12, "turbine", "research")
	everybody := slices.Concat(team("sales", 10, "bids"), design, analysis)
	var farm []lease.Principal
	for i := range 8 {
		farm = append(farm, lease.Principal{User: "ci", Host: fmt.Sprint("farm-", i+1), Project: "regression"})
	}
	office := func(perDay float64) func(time.Time) float64 {
		rate := simulated.OfficeHours(perDay, time.Local)
		return func(t time.Time) float64 { // the workload varies with the seasons
			return rate(t) * (1 + 0.2*math.Sin(4*math.Pi*float64(t.YearDay())/365))
		}
	}
	nightly := func(t time.Time) float64 {
		if t.Local().Hour() < 4 {
			return 9
		}
		return 0
	}
	return policy, []simulated.Workload{
		{Feature: "cad", Clients: design, Rate: office(22), Length: 2 * time.Hour, Retries: 3},
		{Feature: "viewer", Clients: everybody, Rate: office(70), Length: 40 * time.Minute},
		{Feature: "mesh", Clients: analysis, Rate: office(4), Length: 25 * time.Minute, Retries: 2},
		{Feature: "cfd", Clients: analysis, Rate: office(7), Length: 2 * time.Hour, Retries: 2},
		{Feature: "solver", Clients: analysis, Rate: office(12), Length: 90 * time.Minute, Retries: 3},
		{Feature: "solver", Clients: farm, Rate: nightly, Length: 25 * time.Minute, Jobs: true},
	}
}

// LoadSampleHistory gives the cluster a generated year of usage that ends when the cluster started, unless it already has
// one. It also installs the licenses and prices that belong to that year.
func (d *Cluster) LoadSampleHistory(ctx context.Context) error {
	c, err := d.dial(0)
	if err != nil {
		return err
	}
	defer c.Close()
	status, err := d.StatusNow(ctx, c)
	if err != nil {
		return cli.APIError(err)
	}
	// A report of all time begins when the cluster started.
	report, err := c.History.Renewal(ctx, &pb.RenewalRequest{From: time.Unix(1, 0).Format(time.RFC3339)})
	if err != nil || report.Coverage.GetSampleUntil() != "" {
		return cli.APIError(err)
	}
	started, err := time.Parse(time.RFC3339, report.From)
	if err != nil {
		return err
	}
	extra := sampleFeatures(time.Now())
	signed, err := d.sign(sampleLicenseID, extra)
	if err != nil {
		return err
	}
	if err := applyOwnLicense(ctx, c.Cluster, signed); err != nil {
		return err
	}
	prices := &pb.PriceSetRequest{}
	for feature, price := range samplePrices {
		prices.Prices = append(prices.Prices, &pb.Price{Vendor: d.Vendor.Name, Feature: feature, Price: &price})
	}
	if _, err := pb.NewPricesClient(c.Client).PriceSet(ctx, prices); err != nil {
		return cli.APIError(err)
	}
	file, err := sampleHistory(ctx, status.ClusterId, d.Vendor.Name, slices.Concat(devFeatures, extra), started.Add(time.Second))
	if err != nil {
		return fmt.Errorf("cannot generate the sample history: %w", err)
	}
	if err := c.Client.RestoreHistory(ctx, bytes.NewReader(file)); err != nil {
		return cli.APIError(err)
	}
	return d.awaitSampleHistory(ctx)
}

// sampleHistory returns a backup file with a generated year of usage.
func sampleHistory(ctx context.Context, cluster, vendor string, features []SampleFeature, until time.Time) ([]byte, error) {
	dir, err := os.MkdirTemp("", "seatkeeper-sample-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	from := until.AddDate(-1, 0, 0)
	site := simulated.NewSite(cluster, from)
	store := site.Open(history.Config{Dir: dir})
	defer store.Close()
	license, err := license.Parse(SampleLicense(sampleLicenseID, vendor, features, from))
	if err != nil {
		return nil, err
	}
	policy, workloads := sampleSite()
	if refusal := cmp.Or(site.Install(license), site.Apply(lease.ApplyPolicy{Policy: policy, Expected: lease.AnyVersion}).Refusal); refusal != nil {
		return nil, refusal
	}
	if err := site.Run(ctx, until, 1, workloads); err != nil {
		return nil, err
	}
	if err := cmp.Or(store.Maintain(ctx), store.NewImport().Add(ctx, &history.Chunk{ClusterId: cluster, SampleUntil: until.UnixMilli()})); err != nil {
		return nil, err
	}
	source, err := backupfile.OfHistory(ctx, store, 0)
	if err != nil {
		return nil, err
	}
	var file bytes.Buffer
	err = source.Write(ctx, &file)
	return file.Bytes(), cmp.Or(err, source.HistoryError())
}

// awaitSampleHistory waits until every node has fetched the sample history from the leader.
func (d *Cluster) awaitSampleHistory(ctx context.Context) error {
	for _, n := range d.Nodes {
		node, err := client.New(client.Config{Addresses: []string{n.API}})
		if err != nil {
			return err
		}
		defer node.Close(ctx)
		if err := cli.WaitFor(ctx, "the sample history on "+n.Name, sampleTimeout, func(ctx context.Context) error {
			c := cli.ConnOf(node)
			usage, err := c.Cluster.Usage(ctx, &pb.UsageRequest{PageSize: 1})
			if err != nil {
				return err
			}
			denials, err := c.History.Denials(ctx, &pb.DenialsRequest{PageSize: 1})
			if err == nil && (usage.Coverage.GetSampleUntil() == "" || lacksRecords(usage.Coverage) || lacksRecords(denials.Coverage)) {
				return errors.New("the node is still fetching it")
			}
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

func lacksRecords(c *pb.Coverage) bool {
	return slices.ContainsFunc(c.GetGaps(), func(g *pb.HistoryGap) bool { return g.Reason != string(history.Outage) })
}
