package lease

// This file holds the limits of the tables that all tenants share.

// TableUse says how full a table is that all tenants share.
type TableUse struct {
	// Name is a plural, such as "licenses".
	Name        string
	Used, Limit int
}

// SharedTables returns the use of every table that all tenants share, in constant time. An expired note counts until any
// note is set or removed.
func (ld *Ledger) SharedTables() []TableUse {
	return []TableUse{
		{"licenses", len(ld.licenses), MaxLicenses},
		{"policies", len(ld.policies), MaxPolicies},
		{"final or revoked licenses", len(ld.cutoffs), MaxAllCutoffs},
		{"prices", len(ld.prices), MaxAllPrices},
		{"products", len(ld.products), MaxAllProducts},
		{"notes", len(ld.notes), MaxAllNotes},
		{"mirrors", len(ld.mirrors), MaxMirrors},
	}
}
