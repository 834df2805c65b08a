package history

import (
	"errors"
	"strings"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/names"
)

// copyRows gives each user, host and project one name in all views and tables of a copy.
type copyRows map[hv1.Part]*names.Rows

// namedParts are in the order of the columns of recordedNames.
var namedParts = []hv1.Part{hv1.Part_PART_USER, hv1.Part_PART_HOST, hv1.Part_PART_PROJECT}

const recordedNames = `SELECT DISTINCT user, host, project, tenant
	FROM (SELECT pool, holder FROM leases UNION SELECT pool, holder FROM denials) JOIN pools p ON p.id = pool JOIN holders h ON h.id = holder`

// partName returns the name of a part in a copy's tables.
func partName(part hv1.Part) string {
	return strings.ToLower(strings.TrimPrefix(part.String(), "PART_"))
}

// readCopyRows collects the names in the summaries since a date, and in all records.
func (r *Reader) readCopyRows(from lease.Date) (copyRows, error) {
	rows := copyRows{}
	for _, part := range allParts {
		rows[part] = RowsOf(part)
	}

	_, err := r.Summarize(Query{From: from, Parts: namedParts, Stored: true}, func(p *Piece) error {
		for part, list := range p.Series {
			for _, s := range list {
				for _, t := range s.Totals {
					rows[part].Add(s.Tenant, t.Key)
				}
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return rows, r.eachRecord(recordedNames, nil, func(x row) error {
		for i, part := range namedParts {
			rows[part].Add(x.text(len(namedParts)), x.text(i))
		}
		return nil
	})
}

// store fills the table with which the views replace the spellings of the records.
func (rows copyRows) store(u *update) error {
	return u.each(recordedNames, nil, func(x row) (err error) {
		tenant := x.text(len(namedParts))
		for i, part := range namedParts {
			if label := rows[part].Label(tenant, x.text(i)); label != x.text(i) {
				err = errors.Join(err, u.run("INSERT OR IGNORE INTO spellings VALUES (?,?,?,?)", partName(part), tenant, x.text(i), label))
			}
		}
		return err
	})
}
