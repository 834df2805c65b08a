package lease

import (
	"cmp"
	"slices"
)

const (
	// MaxLogImports is how many imports the ledger remembers. Beyond that, it forgets those that were changed least recently.
	MaxLogImports = 16384
	// MaxLogImportChanges keeps one command well below the size limit of a log entry.
	MaxLogImportChanges = 256
)

// LogImport is the period that an import of a debug log covers. The import's records are only in the usage history. The ledger
// remembers the import so that every node notices if it lacks those records, or if the import has been removed.
type LogImport struct {
	ID                                   int64
	Tenant, Vendor, Mirror, Server, Host string
	From, To                             Date
	Removed                              bool
}

// RecordLogImports adds imports, extends their periods, or marks them as removed. A period never shrinks, and a removal is
// permanent.
type RecordLogImports struct {
	Imports []LogImport
	// By is who removed the imports.
	By string
}

func (RecordLogImports) isCommand() {}

func (c RecordLogImports) check() *Refusal {
	if len(c.Imports) == 0 || len(c.Imports) > MaxLogImportChanges {
		return refuse(Invalid, "a request must name 1 to %d imports", MaxLogImportChanges)
	}
	for _, x := range c.Imports {
		if x.ID <= 0 || x.From <= 0 || x.To < x.From {
			return refuse(Invalid, "the import %d has an invalid ID or period", x.ID)
		}
		if refusal := cmp.Or(checkName("tenant", x.Tenant, false), checkName("vendor", x.Vendor, false)); refusal != nil {
			return refusal
		}
		if max(len(x.Mirror), len(x.Server), len(x.Host)) > MaxNameLen {
			return refuse(Invalid, "the import %d has a name of more than %d bytes", x.ID, MaxNameLen)
		}
	}
	return nil
}

func (ld *Ledger) recordLogImports(c RecordLogImports) Reply {
	if refusal := c.check(); refusal != nil {
		return Reply{Refusal: refusal}
	}
	changes := make([]*LogImport, len(c.Imports))
	for i, x := range c.Imports {
		changes[i] = &x
	}
	ld.mergeLogImports(changes)
	return Reply{}
}

// mergeLogImports applies changes, and moves the changed imports to the end of the list.
func (ld *Ledger) mergeLogImports(changes []*LogImport) {
	list := slices.Concat(ld.logImports, changes)
	positions := make(map[int64]int, len(list))
	for i, x := range list {
		if at, known := positions[x.ID]; known {
			merged := *list[at]
			merged.To = max(merged.To, x.To)
			merged.Removed = merged.Removed || x.Removed
			list[at] = nil
			list[i] = &merged
		}
		positions[x.ID] = i
	}
	list = slices.DeleteFunc(list, func(x *LogImport) bool { return x == nil })
	ld.logImports = list[max(len(list)-MaxLogImports, 0):]
}

// LogImports returns the imports in the order of their last changes. The caller must not modify them. Every change replaces
// the slice.
func (ld *Ledger) LogImports() []*LogImport { return ld.logImports }

// LogImports is like Ledger.LogImports.
func (v *View) LogImports() []*LogImport { return v.t.logImports }

// LogImport adds an import of a debug log.
func (l *Loader) LogImport(x LogImport) {
	l.ledger.logImports = append(l.ledger.logImports, &x)
}
