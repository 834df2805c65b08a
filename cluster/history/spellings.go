package history

import (
	"encoding/json"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/names"
)

// parsers has the parts whose keys are names with several spellings. Records do not say whether a user's name was verified, so
// no user in them counts as a guest.
var parsers = map[hv1.Part]func(string) names.Name{
	hv1.Part_PART_USER: names.User, hv1.Part_PART_HOST: names.Host, hv1.Part_PART_PROJECT: names.Project,
}

// RowsOf returns empty rows for the keys of a part. Keys that are not users, hosts or projects keep their own rows.
func RowsOf(part hv1.Part) *names.Rows {
	if parse := parsers[part]; parse != nil {
		return names.NewRows(parse)
	}
	return names.NewRows(func(key string) names.Name { return names.Name{Short: key} })
}

// findHolders looks up the stored holders that a filter selects from a date on, which where.ofHolders needs.
func (r *Reader) findHolders(f *Filter, from lease.Date) (err error) {
	if !f.selectsHolders() || f.holders != "" {
		return nil
	}

	w := where{"used_until >= ?", []any{DayOf(from)}}
	for column, name := range map[string]names.Name{"user": names.User(f.User), "host": names.Host(f.Host), "project": names.Project(f.Project)} {
		if name.Short != "" { // this only saves time, and SQLite knows only the letter case of ASCII
			w = w.and("(instr(lower("+column+"), ?) OR length("+column+") < octet_length("+column+"))", name.Short)
		}
	}
	f.holders, err = r.holderIDs(w, f.selectsHolder)
	return err
}

// holdersOfDenied returns the holders of the leases since a date that can belong to the users of some denials.
func (r *Reader) holdersOfDenied(denied where, from lease.Date) (string, error) {
	users := map[string]bool{}
	query := "SELECT DISTINCT user FROM holders WHERE id IN (SELECT holder FROM denials WHERE " + denied.text + ")"
	err := r.eachRecord(query, denied.args, func(x row) error {
		users[names.User(x.text(0)).Short] = true
		return nil
	})
	if err != nil {
		return "", err
	}

	return r.holderIDs(where{"stream = ? AND used_until > ?", []any{int64(Usage), from}},
		func(h *hv1.Holder) bool { return users[names.User(h.User).Short] })
}

// holderIDs returns the IDs of some holders as a JSON array. The callback sees only the user, the host and the project.
func (r *Reader) holderIDs(w where, wanted func(*hv1.Holder) bool) (string, error) {
	ids := []int64{}
	var h hv1.Holder
	err := r.eachRecord("SELECT id, user, host, project FROM holders WHERE "+w.text, w.args, func(x row) error {
		h.User, h.Host, h.Project = x.text(1), x.text(2), x.text(3)
		if wanted(&h) {
			ids = append(ids, x.int(0))
		}
		return nil
	})
	text, _ := json.Marshal(ids) // cannot fail for numbers
	return string(text), err
}

// namesakes are the cells of a series that have the same short name. Their joint cell measures the peak that they have together,
// which a report cannot add up later.
type namesakes struct {
	joint cell
	total hv1.Total
	// short is the cell without a domain, if there is one, and inDomain has the others.
	short    *cell
	inDomain map[string]*cell
}

// appendNamed appends the targets of a user, host or project. All letter cases of a name have one cell.
func (t *tally) appendNamed(list []target, s *series, spelling string) []target {
	name := parsers[s.part](spelling)
	all := s.namesakes[name.Short]
	c := all.find(name.Domain)
	switch {
	case c == nil:
		if c = t.cellOf(s, spelling); c.total.Key != spelling { // there are too many names
			return append(list, target{c, 0, 1})
		}
		all = s.addNamesake(name, c)
	case c.total.Key != names.Preferred(c.total.Key, spelling):
		delete(s.cells, c.total.Key)
		c.total.Key = spelling
		s.cells[spelling] = c
	}
	return append(list, target{c, 0, 1}, target{&all.joint, 0, 1})
}

func (all *namesakes) find(domain string) *cell {
	switch {
	case all == nil:
		return nil
	case domain == "":
		return all.short
	}
	return all.inDomain[domain]
}

func (s *series) addNamesake(name names.Name, c *cell) *namesakes {
	all := s.namesakes[name.Short]
	if all == nil {
		all = &namesakes{}
		all.joint.total = &all.total
		s.namesakes[name.Short] = all
	}

	switch {
	case name.Domain == "":
		all.short = c
	case all.inDomain == nil:
		all.inDomain = map[string]*cell{name.Domain: c}
	default:
		all.inDomain[name.Domain] = c
	}
	return all
}

// PeakInRow returns the peak that a total contributes to its row.
func PeakInRow(rows *names.Rows, tenant string, t *hv1.Total) int64 {
	if t.JointPeak > t.Peak && rows.HasShortName(tenant, t.Key) {
		return t.JointPeak
	}
	return t.Peak
}

// joinPeaks notes the peak that a short name and its only domain have together. Their totals stay apart, because a longer period can
// have a second domain.
func (s *series) joinPeaks() {
	for _, all := range s.namesakes {
		if all.short == nil || len(all.inDomain) != 1 {
			continue
		}
		for _, c := range all.inDomain {
			if c.total.Peak > 0 && all.short.total.Peak > 0 {
				c.total.JointPeak = all.total.Peak
			}
		}
	}
}
