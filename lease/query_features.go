package lease

// OfferedFeatures returns the features of a tenant that have a license which a request accepts, even if that license is not
// valid now. A feature appears once for each of its pools, and the order is unspecified.
func (ld *Ledger) OfferedFeatures(tenant string, a Accept) (names []string) {
	for _, pool := range ld.poolsOf(tenant) {
		if ld.licenseFit(pool, Item{Accept: a}) == fitting {
			names = append(names, ld.pools.At(pool).Feature)
		}
	}
	return names
}
