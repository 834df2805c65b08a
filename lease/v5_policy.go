package lease

// ruleSelectorV5 parses the feature that a rule names, before rules could select variants.
func (ld *Ledger) ruleSelectorV5(feature string) selector {
	if !ld.applies(rulesSelectLines) {
		return splitAtFirstColon(feature)
	}
	return selectorOf(feature)
}
