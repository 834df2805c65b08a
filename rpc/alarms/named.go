package alarms

import "fmt"

// missingNames reports the named seats that nobody can use, now or when they start.
func (f *Facts) missingNames() []Alarm {
	var all groups
	reported := map[[4]string]bool{}
	for _, p := range f.Places {
		product := [4]string{p.Tenant, p.Vendor, p.Feature, p.Variant}
		if !p.Unnamed() || reported[product] {
			continue
		}
		reported[product] = true
		a := newAlarm(NamesMissing, p.Tenant+"/"+p.Vendor, "")
		a.Tenant = p.Tenant
		a.Feature = p.Feature
		a.Variant = p.Variant
		a.Text = fmt.Sprintf("nobody can use the named seats from vendor %s for tenant %s until the policy names their users: ", p.Vendor, p.Tenant)
		a.Vendor = p.Vendor
		a.Summary = "nobody can use these named seats until the policy names their users: "
		name := p.Name()
		if p.From != "" {
			name += " from " + p.From
		}
		all.add(a, name)
	}
	return all.list()
}
