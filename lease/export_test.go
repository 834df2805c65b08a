package lease

// PriceOf returns the current price of one seat for one year.
func (ld *Ledger) PriceOf(tenant, vendor, feature, version string) (cents int64, ok bool) {
	return ld.PriceBefore(tenant, PriceKey{Vendor: vendor, Feature: feature, Version: version}, ld.Calendar()+1)
}

// QueueCounts returns the number of waiting requests.
func (ld *Ledger) QueueCounts() int { return ld.queue.n - ld.queue.cancelled }

// BookingCounts returns the number of bookings.
func (ld *Ledger) BookingCounts() int { return len(ld.booking.byID) }

// LastIndex returns the index of the last entry that was applied.
func (ld *Ledger) LastIndex() uint64 { return ld.entryWork.index }
