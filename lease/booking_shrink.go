package lease

import "slices"

// shrinkBooking lowers the counts of a booking to those of the items, so that a job can return the seats that it no
// longer needs without losing the others. A count never grows, and never drops below the seats that are checked out.
func (ld *Ledger) shrinkBooking(slot bookingSlot, items []Item) *Refusal {
	record := *ld.bookingAt(slot)
	record.Lines = slices.Clone(record.Lines)
	for _, it := range items {
		k := slices.IndexFunc(record.Lines, func(l BookedLine) bool { return l.Item.Feature == it.Feature })
		if k < 0 {
			return refuse(Invalid, "booking %s has no seats of %s; a booking can shrink only in its own features", record.ID, it.Feature)
		}
		l := &record.Lines[k]
		l.Item.Count = max(l.Used, min(l.Item.Count, it.Count))
	}
	ld.freeBookedSeats(ld.bookingAt(slot))
	*ld.bookings.Edit(ld.gen, slot) = &record
	for k := range record.Lines {
		ld.postBookedLine(&record, &record.Lines[k], 1)
	}
	return nil
}
