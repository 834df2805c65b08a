package reports

import (
	"crypto/sha256"
	"fmt"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// settingsVersion identifies the settings that a tenant's renewal report depends on. An empty tenant means all tenants.
func (s *Service) settingsVersion(tenant string) string {
	var view *lease.View
	s.node.ReadStale(func(ld *lease.Ledger) { view = fsm.Freeze(ld) })
	hash := sha256.New()
	add := func(owner string, setting any) {
		if tenant == "" || tenant == owner {
			fmt.Fprintln(hash, owner, setting)
		}
	}

	licenses, _ := view.LicensesOf(tenant)
	for _, l := range licenses {
		hash.Write(l.Text)
	}
	for _, p := range view.Policies() {
		add(p.Tenant, p.Version)
	}
	for _, p := range view.Prices() {
		add(p.Tenant, p)
	}
	for _, p := range view.Products() {
		add(p.Tenant, p)
	}
	return fmt.Sprintf("%.8x", hash.Sum(nil))
}
