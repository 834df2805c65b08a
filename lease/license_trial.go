package lease

// TryLicense previews the installation of a license, which replaces any installed license with the same ID. The results
// are the pools that the tenant would have, and the status of each entitlement in the license. The preview uses a
// temporary ledger that contains only the licenses. TryLicense therefore refuses the same licenses as InstallLicense,
// but changes nothing.
func (ld *Ledger) TryLicense(x License) ([]PoolStatus, []Standing, *Refusal) {
	if r := ld.checkLicenseSize(&x); r != nil {
		return nil, nil, r
	}
	trial := NewLedger()
	trial.Header, trial.licenses, trial.cutoffs = ld.Header, ld.licenses, ld.cutoffs
	trial.indexSerials()
	for _, l := range ld.licensesOf(x.Tenant) {
		l.eachLine(func(e *Entitlement, _ string) { trial.ensurePool(l.poolKey(e)) })
	}
	if r := trial.installLicense(InstallLicense{Licence: x, Replace: true}).Refusal; r != nil {
		return nil, nil, r
	}
	return trial.Pools(x.Tenant), trial.Standings(&x), nil
}
