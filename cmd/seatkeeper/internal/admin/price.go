package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func PriceCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "price",
		Short: "Set the prices that the renewal report uses",
		Long: `A price is what one seat or license token costs for one year. Use the same
currency for all prices. Prices have no effect on licensing, and a price remains
when its license is removed.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(priceSetCommand(a), priceListCommand(a), priceRemoveCommand(a))
	return cmd
}

// addPriceFlags adds the flags that select one price of a feature.
func addPriceFlags(cmd *cobra.Command, key *lease.PriceKey) {
	cmd.Flags().StringVar(&key.Vendor, "vendor", "", "vendor of the feature; needed only if several vendors have a feature of this name")
	cmd.Flags().StringVar(&key.Version, "version", "", "the price of only this licensed version; default: the price of all other versions")
}

func priceSetCommand(a *cli.App) *cobra.Command {
	var key lease.PriceKey
	cmd := &cobra.Command{
		Use:   "set FEATURE PRICE",
		Short: "Set the yearly price of one seat",
		Example: `  seatkeeper price set cad 4000
  seatkeeper price set solver 1299.50 --vendor acme --version 2026.0`,
		Annotations:       cli.Traits(cli.PerTenant),
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: a.CompleteFeatures,
		RunE: func(cmd *cobra.Command, args []string) error {
			price, err := parsePrice(args[1])
			if err != nil {
				return err
			}
			if err := lease.CheckVersion(key.Version); err != nil {
				return cli.Usagef("invalid --version %.80q: %v", key.Version, err)
			}
			c, err := a.Dial(0)
			if err != nil {
				return err
			}
			defer c.Close()
			key.Feature = args[0]
			if key.Vendor, err = vendorToPrice(cmd.Context(), a, c, key); err != nil {
				return err
			}
			return changePrice(cmd.Context(), a, c, key, &price, fmt.Sprintf("set to %v per seat and year", money(price)))
		},
	}
	addPriceFlags(cmd, &key)
	return cmd
}

// plainPrice has no separators, because "1,200" and "1.200" each mean different numbers in different countries.
var plainPrice = lazyregexp.New(`^\d+(\.\d\d?)?$`)

func parsePrice(text string) (float64, error) {
	if !plainPrice.MatchString(text) {
		return 0, cli.Usagef("invalid price %.80q: write a number such as 4000 or 1299.50, with a decimal point, at most two decimal places, no thousands separator and no currency", text)
	}
	price, err := strconv.ParseFloat(text, 64)
	if err != nil || price > lease.MaxPrice {
		return 0, cli.Usagef("the price %.80s is too high: the limit is %d", text, int64(lease.MaxPrice))
	}
	return price, nil
}

// vendorToPrice returns the vendor of a new price. It warns if no installed license matches the price.
func vendorToPrice(ctx context.Context, a *cli.App, c *cli.Conn, key lease.PriceKey) (string, error) {
	status, err := c.Cluster.Status(ctx, &pb.StatusRequest{Tenant: tenantOfPrice(a)})
	if err != nil {
		return "", cli.APIError(err)
	}
	pools := slices.DeleteFunc(status.Pools, func(p *pb.PoolStatus) bool { return p.Feature != key.Feature })
	if key.Vendor == "" && len(pools) == 0 {
		unknown := cmp.Or(a.UnknownName(ctx, c, key.Feature), fmt.Errorf("no license has the feature %q", key.Feature))
		return "", fmt.Errorf("%w (to price a feature that has no license, add --vendor)", unknown)
	}
	if key.Vendor == "" {
		if key.Vendor, err = onlyVendor(pools, key.Feature); err != nil {
			return "", err
		}
	}
	if !slices.ContainsFunc(pools, func(p *pb.PoolStatus) bool {
		return p.Vendor == key.Vendor && (key.Version == "" || lease.CompareVersions(p.Version, key.Version) == 0)
	}) {
		a.Warnf("%v", cmp.Or(a.UnknownName(ctx, c, key.Feature), fmt.Errorf("no installed license has %s", priceName(key))))
	}
	if i := slices.IndexFunc(pools, func(p *pb.PoolStatus) bool { return p.Vendor == key.Vendor && p.Draw != nil }); i >= 0 {
		a.Warnf("reports ignore this price where %s pays for %s: set the price of %[1]s", pools[i].Draw.Feature, key.Feature)
	}
	return key.Vendor, nil
}

// onlyVendor returns the vendor of a non-empty list, or an error if the list has several vendors.
func onlyVendor[T owned](items []T, feature string) (string, error) {
	var vendors []string
	for _, x := range items {
		vendors = append(vendors, x.GetVendor())
	}
	slices.Sort(vendors)
	if vendors = slices.Compact(vendors); len(vendors) > 1 {
		return "", cli.Usagef("several vendors have a feature named %s: set --vendor to %s", feature, strings.Join(vendors, " or "))
	}
	return vendors[0], nil
}

func priceName(key lease.PriceKey) string {
	name := strings.TrimSpace(key.Feature + " " + key.Version)
	if key.Vendor != "" {
		name += " from " + key.Vendor
	}
	return name
}

// changePrice sets a price, or removes it if the price is nil.
func changePrice(ctx context.Context, a *cli.App, c *cli.Conn, key lease.PriceKey, price *float64, done string) error {
	change := &pb.Price{Vendor: key.Vendor, Feature: key.Feature, Version: key.Version, Price: price}
	if _, err := pb.NewPricesClient(c.Client).PriceSet(ctx, &pb.PriceSetRequest{Tenant: tenantOfPrice(a), Prices: []*pb.Price{change}}); err != nil {
		return cli.APIError(err)
	}
	change.Tenant = tenantOfPrice(a)
	return a.Print(change, func(t *cli.Table) { t.Text("price of %s %s", priceName(key), done) })
}

// tenantOfPrice returns the tenant whose price a command changes. An empty name would match all tenants in a lookup.
func tenantOfPrice(a *cli.App) string { return cmp.Or(a.Cfg.Client.Tenant, lease.DefaultTenant) }

func listPrices(ctx context.Context, c *cli.Conn, tenant string) (*pb.PriceListResponse, error) {
	list, err := pb.NewPricesClient(c.Client).PriceList(ctx, &pb.PriceListRequest{Tenant: tenant})
	return list, cli.APIError(err)
}

func priceListCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:         "list",
		Aliases:     []string{"ls"},
		Short:       "List the prices",
		Example:     `  seatkeeper price list`,
		Annotations: cli.Traits(cli.PerTenant, cli.Query),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.Dial(0)
			if err != nil {
				return err
			}
			defer c.Close()
			list, err := listPrices(cmd.Context(), c, a.Cfg.Client.Tenant)
			if err != nil {
				return err
			}
			if len(list.Prices) == 0 {
				a.WarnOfUnknownName(cmd.Context(), c, "")
			}
			rows := [][]any{{"FEATURE", "VERSION", "VENDOR", "PRICE", "TENANT"}}
			for _, p := range list.Prices {
				rows = append(rows, []any{p.Feature, p.Version, p.Vendor, money(p.GetPrice()), p.Tenant})
			}
			return printRows(a, list, rows)
		},
	}
}

func priceRemoveCommand(a *cli.App) *cobra.Command {
	var key lease.PriceKey
	cmd := &cobra.Command{
		Use:               "remove FEATURE",
		Short:             "Remove a price",
		Example:           `  seatkeeper price remove cad`,
		Annotations:       cli.Traits(cli.PerTenant),
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: a.CompleteFeatures,
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.Dial(0)
			if err != nil {
				return err
			}
			defer c.Close()
			list, err := listPrices(cmd.Context(), c, tenantOfPrice(a))
			if err != nil {
				return err
			}
			key.Feature = args[0]
			if key.Vendor, err = vendorOfPrice(list.Prices, key); err != nil {
				return err
			}
			return changePrice(cmd.Context(), a, c, key, nil, "removed")
		},
	}
	addPriceFlags(cmd, &key)
	return cmd
}

// vendorOfPrice returns the vendor of the one existing price that matches the key, whose vendor may be empty.
func vendorOfPrice(prices []*pb.Price, key lease.PriceKey) (string, error) {
	var matching []*pb.Price
	var features []string
	for _, p := range prices {
		features = append(features, p.Feature)
		if key.Compare(lease.PriceKey{Vendor: key.Vendor, Feature: p.Feature, Version: p.Version}) == 0 && cmp.Or(key.Vendor, p.Vendor) == p.Vendor {
			matching = append(matching, p)
		}
	}
	if len(matching) > 0 {
		return onlyVendor(matching, key.Feature)
	}
	advice := ": run `seatkeeper price list` to see the prices, and select one with --vendor and --version"
	if !slices.Contains(features, key.Feature) {
		slices.Sort(features)
		advice = cmp.Or(cli.DidYouMean(cli.Similar(key.Feature, slices.Compact(features))), advice)
	}
	return "", fmt.Errorf("there is no price for %s%s", priceName(key), advice)
}
