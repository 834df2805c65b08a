package manage

import (
	"fmt"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/changes"
)

// This file describes each kind of setting as a list of statements, which compare turns into differences.

// licenseStatements has the header, each signature and each entry of a license, in the words of its file.
func licenseStatements(l *lease.License) (list []string) {
	if l == nil {
		return nil
	}
	_, document, _ := strings.Cut(string(license.Format(*l)), "\n") // the first line names the format
	for block := range strings.SplitSeq(strings.TrimSpace(document), "\n\n") {
		list = append(list, strings.ReplaceAll(block, "\n", ", "))
	}
	return append(list, signatureStatements(strings.Fields(l.Provenance().Keys))...)
}

func signatureStatements(keys []string) (list []string) {
	for _, key := range keys {
		list = append(list, "signed with the key "+key)
	}
	return list
}

func policyStatements(p *lease.Policy) (list []string) {
	if p.FoldCase {
		list = append(list, "names are case-insensitive")
	}
	for _, vendor := range p.FoldCaseOf {
		list = append(list, "names are case-insensitive for vendor "+vendor)
	}
	for _, g := range p.Groups {
		name := "group " + g.Name + changes.Labeled(" of vendor ", g.Vendor)
		if g.Hosts {
			name = "host " + name
		}
		list = append(list, fmt.Sprintf("%s has priority %d", name, g.Priority))
		for _, member := range g.Members {
			list = append(list, member+" is in "+name)
		}
	}
	for i := range p.Rules {
		list = append(list, p.Rules[i].Explain())
	}
	return list
}

func priceName(k lease.PriceKey) string {
	return k.Feature + changes.Labeled(" ", k.Version) + changes.Labeled(" edition ", k.Variant) + " from " + k.Vendor
}

func priceStatements(k lease.PriceKey, history lease.Timeline) (list []string) {
	name := priceName(k)
	if k.Version == "" {
		name += " (all versions without a price of their own)"
	}
	for _, d := range history {
		if d.Value == lease.NoPrice {
			list = append(list, name+" has no price"+startOf(d))
		} else {
			list = append(list, name+" costs "+money(d.Value)+startOf(d))
		}
	}
	return list
}

func productStatements(p lease.Product) []string {
	if p.Name == "" {
		return nil
	}
	name := fmt.Sprintf("product %q from %s%s", p.Name, p.Vendor, changes.Labeled(" on ", p.Server))
	list := []string{name + " includes " + strings.Join(p.Features, ", ")}
	if p.Renewal != 0 {
		list = append(list, name+" is renewed on "+p.Renewal.Time().Format("2006-01-02"))
	}
	if p.Named {
		list = append(list, name+" has seats for named users")
	}
	for i, d := range p.Ended {
		switch {
		case i == 0:
		case d == p.Start():
			list = append(list, name+" is included in reports"+startOf(d))
		case d.Value != 0:
			list = append(list, name+" is left out of reports"+startOf(d))
		default:
			list = append(list, name+" is included in reports again"+startOf(d))
		}
	}
	for _, d := range p.Seats {
		list = append(list, name+" has "+lease.Plural(int(d.Value), "seat")+startOf(d))
	}
	for _, d := range p.Price {
		list = append(list, name+" costs "+money(d.Value)+startOf(d))
	}
	return list
}

func money(cents int64) string { return fmt.Sprintf("%d.%02d", cents/100, cents%100) }

func startOf(d lease.Dated) string {
	if d.From == 0 {
		return ""
	}
	return d.From.Time().UTC().Format(" from 2006-01-02 15:04 UTC")
}
