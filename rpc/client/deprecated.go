package client

// This file keeps the names of earlier releases, so that programs which use them still compile.

// Deprecated: Use [License].
type Licence = License

// Deprecated: Use [Lease.License].
func (l *Lease) Licence() License { return l.License() }

// Deprecated: Use [BorrowedSeat.License].
func (s *BorrowedSeat) Licence() License { return s.License() }
