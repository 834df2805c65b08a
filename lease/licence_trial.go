package lease

// TryLicence returns the pools that the tenant's licenses would make with x installed, in place of one
// with its id, and the standings of its lines. It installs x in a ledger that has only the licenses, so
// it refuses what InstallLicence would. b does not change.
func (b *Book) TryLicence(x Licence) ([]PoolStatus, []Standing, *Refusal) {
	if r := b.checkLicenceSize(&x); r != nil {
		return nil, nil, r
	}
	trial := NewBook()
	trial.Header, trial.licences = b.Header, b.licences
	trial.indexSerials()
	for _, l := range b.licencesOf(x.Tenant) {
		l.eachLine(func(e *Entitlement, _ string) { trial.ensurePool(l.poolKey(e)) })
	}
	if r := trial.installLicence(InstallLicence{Licence: x, Replace: true}).Refusal; r != nil {
		return nil, nil, r
	}
	return trial.Pools(x.Tenant), trial.Standings(&x), nil
}
