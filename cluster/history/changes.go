package history

import (
	"google.golang.org/protobuf/proto"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Change is the record of an administrative change.
type Change = hv1.Change

// changesTable has the columns of a Change, and the record's share of state.ChangeBytes. It has row IDs, because a long
// row would otherwise take several times its size.
const changesTable = `CREATE TABLE IF NOT EXISTS changes (
  date INTEGER, log_index INTEGER, command INTEGER, person TEXT, token_id TEXT, address TEXT, tenant TEXT, kind TEXT, action TEXT,
  subject TEXT, details TEXT, count INTEGER, summary INTEGER, size INTEGER, UNIQUE (date, log_index, command)
);
CREATE INDEX IF NOT EXISTS summarized_changes ON changes (summary) WHERE summary != 0`

// addChange stores a record. Of the records of one summary it keeps the fullest, so the order in which they arrive does not matter.
func (u *update) addChange(c *Change) error {
	size := int64(rowBytes + 2*c.SizeVT())
	if c.Summary != 0 {
		size = 0
		const same = " FROM changes WHERE summary != 0 AND summary = ? AND (count, date, log_index, command)"
		key := []any{c.Summary, c.Count, c.Date, c.Index, c.Command}
		if outdated, err := u.number("SELECT 1"+same+" >= (?,?,?,?)", key...); err != nil || outdated != 0 {
			return err
		}
		if err := u.run("DELETE"+same+" < (?,?,?,?)", key...); err != nil {
			return err
		}
	}

	added, err := u.exec("INSERT OR IGNORE INTO changes VALUES (?,?,?,?,?,?,?,?,?,?,?,?,?,?)", c.Date, c.Index, c.Command, c.Person, c.TokenId,
		c.Address, c.Tenant, c.Kind, c.Action, c.Subject, c.Details, c.Count, c.Summary, size)
	u.ChangeBytes += added * size
	return err
}

func (u *update) addChangesOf(e *entry, _ *converter) error {
	for _, c := range e.changes {
		c = proto.CloneOf(c)
		c.Date, c.Index = int64(e.covers.Through.Date), e.covers.Through.Index
		if err := u.addChange(c); err != nil {
			return err
		}
	}
	return nil
}

func (u *update) deleteChanges(w where) error {
	freed, err := u.number("SELECT sum(size) FROM changes WHERE "+w.text, w.args...)
	if err != nil {
		return err
	}
	u.ChangeBytes -= freed
	return u.run("DELETE FROM changes WHERE "+w.text, w.args...)
}

func (s *scanner) changes(w where, backward bool, visit func(*Change) error) error {
	order := " ORDER BY date, log_index, command"
	if backward {
		order = " ORDER BY date DESC, log_index DESC, command DESC"
	}
	if err := s.canceled(); err != nil {
		return err
	}
	return s.each("SELECT * FROM changes WHERE "+w.text+order, w.args, func(r row) error {
		return visit(&Change{Date: r.int(0), Index: r.int(1), Command: r.int(2), Person: r.text(3), TokenId: r.text(4), Address: r.text(5),
			Tenant: r.text(6), Kind: r.text(7), Action: r.text(8), Subject: r.text(9), Details: r.text(10), Count: r.int(11), Summary: r.int(12)})
	})
}

// ChangeFilter selects changes. An empty field matches everything.
type ChangeFilter struct {
	Tenant, Kind, TokenID string
	// Person is any part of the person, in either case.
	Person string
	// Unscoped selects the changes that have no tenant, whatever Tenant is.
	Unscoped bool
}

// ChangeKey returns the key of a change.
func ChangeKey(c *Change) Key { return Key{Position{lease.Date(c.Date), c.Index}, c.Command} }

// Changes visits the changes of a period, until visit returns false. The listing's own filter must be empty.
func (r *Reader) Changes(l Listing, f ChangeFilter, visit func(*Change) bool) error {
	more := true
	for _, w := range r.days(&l, Changes, "command") {
		w = w.and("iif(tenant = '', ?, ? IN ('', tenant)) AND ? IN ('', kind) AND ? IN ('', token_id) AND instr(lower(person), lower(?))",
			f.Unscoped, f.Tenant, f.Kind, f.TokenID, f.Person)
		err := r.changes(w, !l.OldestFirst, func(c *Change) error {
			if more = visit(c); !more {
				return errStop
			}
			return nil
		})
		if err != nil || !more {
			return err
		}
	}
	return nil
}

// ChangeCoverage returns the parts of a period for which changes are lacking.
func (r *Reader) ChangeCoverage(from, to lease.Date) (c Coverage, err error) {
	to = r.end(to)
	// Usage records from just before the first change show that the cluster ran with an earlier log version until then.
	began := r.oldestRecord(Changes)
	if r.Deleted[Changes] != 0 || began > r.Started && !r.Covered[Usage].contains(Position{Date: began - 1}) {
		began = r.Started
	}
	if from < began {
		c.Add(Gap{From: from, To: min(to, began), Reason: NotStarted})
	}

	gaps, err := r.recordGaps(&Filter{}, max(from, began), max(to, began), Changes)
	for _, g := range gaps {
		if g.Reason != Outage && g.To > began {
			c.Add(g)
		}
	}
	return c, err
}
