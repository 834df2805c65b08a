package lease

// TryLicence returns the pools that the tenant's licences would make with x installed, in the place
// of one with its id, and the standings of its lines. It installs x in a ledger that has the
// licences and nothing else, so it refuses what InstallLicence would. b stays as it is.
func (b *Book) TryLicence(x Licence) ([]PoolStatus, []Standing, *Refusal) {
	trial := NewBook()
	trial.Header, trial.licences = b.Header, b.licences
	for _, l := range b.licences {
		l.eachLine(func(e *Entitlement, _ string) { trial.ensurePool(l.poolKey(e)) })
	}
	if r := trial.installLicence(InstallLicence{Licence: x, Replace: true}).Refusal; r != nil {
		return nil, nil, r
	}
	return trial.Pools(x.Tenant), trial.Standings(&x), nil
}
