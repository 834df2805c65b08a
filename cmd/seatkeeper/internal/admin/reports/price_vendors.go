package reports

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/productfile"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// knows reports whether a license, a mirror or a usage record has a vendor.
func (c *catalog) knows(vendor string) bool {
	return slices.ContainsFunc(c.status.Pools, func(p *pb.PoolStatus) bool { return p.Vendor == vendor }) ||
		slices.ContainsFunc(c.used(), func(sum *pb.UsageSum) bool { return sum.Vendor == vendor })
}

// mayBeCompany reports whether a vendor is unknown, and is not written like the name of a typical vendor daemon.
func (c *catalog) mayBeCompany(vendor string) bool {
	return (vendor != strings.ToLower(vendor) || strings.Contains(vendor, " ")) && !c.knows(vendor)
}

// resolveCompanies replaces each company in the vendor column with the vendor daemon that has the row's features, or else
// with the only daemon of the company's other rows. The vendor from --vendor takes precedence over those daemons.
func (c *catalog) resolveCompanies(file *productfile.File, products []*pb.Product, vendor string) {
	namesDaemons := slices.ContainsFunc(file.Rows, func(row productfile.Row) bool { return row.Vendor != "" && c.knows(row.Vendor) })
	byCompany := map[string][]*pb.Product{}
	var companies []string
	for i, row := range file.Rows {
		if c.mayBeCompany(row.Vendor) && (!namesDaemons || strings.Contains(row.Vendor, " ")) {
			if byCompany[row.Vendor] == nil {
				companies = append(companies, row.Vendor)
			}
			byCompany[row.Vendor] = append(byCompany[row.Vendor], products[i])
		}
	}
	for _, company := range companies {
		var daemons []string
		var undecided []*pb.Product
		for _, p := range byCompany[company] {
			if daemon, err := c.vendorOfProduct(p); err == nil && c.knows(daemon) {
				p.Vendor = cmp.Or(vendor, daemon)
				daemons = append(daemons, p.Vendor)
			} else {
				undecided = append(undecided, p)
			}
		}
		daemons = slices.Compact(slices.Sorted(slices.Values(daemons)))
		if len(daemons) > 0 {
			file.Notes = append(file.Notes, fmt.Sprintf(`%q was read as a company, and its products were given the vendor %s. `+
				`If it is a vendor daemon, name the column "Daemon"`, company, strings.Join(daemons, " and ")))
		}
		if len(daemons) == 1 {
			for _, p := range undecided {
				p.Vendor = daemons[0]
			}
		} else if len(undecided) > 0 {
			file.Warnings = append(file.Warnings, fmt.Sprintf(`%q was read as the vendor daemon of %q. `+
				`If it is a company, name the column "Company", and import the file again with --vendor DAEMON`, company, undecided[0].Name))
		}
	}
}

// replacedBy returns the stored products that an earlier import put under a wrong vendor, or stored without their servers.
// Their successors inherit what the file leaves empty. It warns of other stored products that the file seems to repeat.
//
// A vendor is wrong if no license, mirror or usage record has it. A row with the right vendor, the same name and server, and a
// common feature replaces such a product, together with its history. If the wrong vendor is a single lowercase word, the seats
// must be the same too.
func (c *catalog) replacedBy(products []*pb.Product) (replaced []*pb.Product) {
	for _, old := range slices.Concat(c.products, c.ended) {
		sameName := func(p *pb.Product) bool { return p.Name == old.Name && p.Server == old.Server }
		if slices.ContainsFunc(products, func(p *pb.Product) bool { return sameName(p) && p.Vendor == old.Vendor }) {
			continue
		}
		if parts := dividedAmongServers(old, products); parts != nil && old.Ended == "" {
			for _, p := range parts {
				inherit(p, old)
			}
			replaced = append(replaced, old)
			continue
		}
		for _, p := range products {
			inOld := func(feature string) bool { return slices.Contains(old.Features, feature) }
			if !slices.ContainsFunc(p.Features, inOld) {
				continue
			}
			wrongVendor := sameName(p) && !c.knows(old.Vendor) && c.knows(p.Vendor)
			if wrongVendor && old.Ended == "" && (c.mayBeCompany(old.Vendor) || old.Seats != nil && old.GetSeats() == p.GetSeats()) {
				p.Seats = cmp.Or(p.Seats, old.Seats)
				inherit(p, old)
				replaced = append(replaced, old)
				break
			}
			samePlace := p.Vendor == old.Vendor && (p.Server == old.Server || p.Server == "" || old.Server == "")
			if wrongVendor || samePlace && old.Ended == "" && slices.Equal(slices.Sorted(slices.Values(p.Features)), old.Features) {
				c.a.Warnf("%q may repeat the stored product %s; if so, remove that with `seatkeeper price remove-product PRODUCT --vendor VENDOR --server SERVER --erase`",
					p.Name, identify(old))
				break
			}
		}
	}
	return replaced
}

// dividedAmongServers returns the rows that give each seat of a stored product a server. It returns nil if the product has
// a server, or if the seats differ, because the rows may then be a further purchase.
func dividedAmongServers(old *pb.Product, products []*pb.Product) (parts []*pb.Product) {
	var seats int64
	for _, p := range products {
		if p.Name == old.Name && p.Vendor == old.Vendor {
			parts = append(parts, p)
			seats += int64(p.GetSeats())
		}
	}
	if old.Server != "" || seats != int64(old.GetSeats()) {
		return nil
	}
	return parts
}

func inherit(p, old *pb.Product) {
	p.Price = cmp.Or(p.Price, old.Price)
	p.Named = cmp.Or(p.Named, old.Named)
	p.Renewal = cmp.Or(p.Renewal, old.Renewal)
}

func identify(p *pb.Product) string {
	return fmt.Sprintf("%q (vendor %s, server %s)", p.Name, p.Vendor, cmp.Or(p.Server, noServer))
}

// removeReplaced runs after the successors have been stored, so that a failure loses nothing. It erases the old products,
// because their successors also apply to the closed months.
func (c *catalog) removeReplaced(ctx context.Context, plan *cli.Plan, replaced []*pb.Product) error {
	for _, p := range replaced {
		preview, err := c.eraseProduct(ctx, plan, p)
		if err != nil {
			return fmt.Errorf("failed to remove the replaced product %s; import the file again: %w", identify(p), err)
		}
		plan.Note(preview)
		printNotes(c.a, []string{"the file replaces the product " + identify(p)})
	}
	return nil
}
