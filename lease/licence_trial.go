package lease

// TryLicence previews the installation of a license, which replaces any installed license with the same ID. The results
// are the pools that the tenant would have, and the status of each entitlement in the license. The preview uses a
// temporary ledger that contains only the licenses. TryLicence therefore refuses the same licenses as InstallLicence,
// but changes nothing.
func (b *Book) TryLicence(x Licence) ([]PoolStatus, []Standing, *Refusal) {
	if r := b.checkLicenceSize(&x); r != nil {
		return nil, nil, r
	}
	trial := NewBook()
	trial.Header, trial.licences, trial.cutoffs = b.Header, b.licences, b.cutoffs
	trial.indexSerials()
	for _, l := range b.licencesOf(x.Tenant) {
		l.eachLine(func(e *Entitlement, _ string) { trial.ensurePool(l.poolKey(e)) })
	}
	if r := trial.installLicence(InstallLicence{Licence: x, Replace: true}).Refusal; r != nil {
		return nil, nil, r
	}
	return trial.Pools(x.Tenant), trial.Standings(&x), nil
}
