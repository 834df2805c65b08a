package alarms

import "fmt"

// filling is the percentage of a table's limit or a tenant's share from which an alarm is raised.
const filling = 80

// fillingTables reports the tables that all tenants share and that are nearly full.
func (f *Facts) fillingTables() (list []Alarm) {
	for _, t := range f.Tables {
		if 100*t.Used < filling*t.Limit {
			continue
		}
		a := newAlarm(TableFilling, t.Name, fmt.Sprintf("the cluster has %d %s, and has room for %d", t.Used, t.Name, t.Limit))
		if t.Used >= t.Limit {
			a.Severity = Critical
			a.Text = fmt.Sprintf("the cluster has reached its limit of %d %s, and refuses further ones", t.Limit, t.Name)
		}
		list = append(list, a)
	}
	return list
}

// fillingShares reports the tenants that have used most or all of their share of checkouts.
func (f *Facts) fillingShares() (list []Alarm) {
	for _, share := range f.Shares {
		if 100*share.Used < filling {
			continue
		}
		a := newAlarm(HistoryShare, share.Tenant, share.String())
		a.Tenant = share.Tenant
		if share.UsedUp() {
			a.Severity = Critical
		}
		list = append(list, a)
	}
	return list
}
