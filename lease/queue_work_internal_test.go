package lease

// EntryWorkLimit lets the external tests compare with entryWorkLimit.
const EntryWorkLimit = entryWorkLimit

// QueueWorkOfEntry returns the work that the commands of the last log entry have spent on the wait queue.
func (ld *Ledger) QueueWorkOfEntry() int { return ld.entryWork.spent }
