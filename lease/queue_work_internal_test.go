package lease

// EntryWorkLimit lets the external tests compare with entryWorkLimit.
const EntryWorkLimit = entryWorkLimit

// EndEntry lets the next command begin a log entry, whatever its index is.
func (ld *Ledger) EndEntry() { ld.entryWork = entryWork{} }

// PlanningWorkOfEntry returns the work that the requests of the current log entry have caused.
func (ld *Ledger) PlanningWorkOfEntry() int { return ld.entryWork.planned }

// QueueWorkOfEntry returns the work that the commands of the last log entry have spent on the wait queue.
func (ld *Ledger) QueueWorkOfEntry() int { return ld.entryWork.spent }
