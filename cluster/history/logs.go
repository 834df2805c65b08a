package history

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/names"
)

// Source identifies a vendor daemon on a third-party license server. Mirror, Server and Host are empty if unknown.
type Source struct {
	Tenant string `json:"tenant"`
	Vendor string `json:"vendor"`
	Mirror string `json:"mirror,omitempty"`
	Server string `json:"server,omitempty"`
	// Host tells apart the logs of the three hosts of a redundant server, and the logs of servers that have no name.
	Host string `json:"host,omitempty"`
}

func sourceOf(p *hv1.Pool) Source {
	return Source{Tenant: p.GetTenant(), Vendor: p.GetVendor(), Mirror: p.GetMirror(), Server: p.GetServer(), Host: p.GetHost()}
}

// mayBe reports whether two sources can be the same daemon. If they have the same vendor, a server without a name matches any
// server, so that a doubtful case is never counted twice. An unknown vendor matches only on a server that is known to be the same.
func (s Source) mayBe(o Source) bool {
	agree := func(a, b string) bool { return a == b || a == "" || b == "" }
	unknown := s.Vendor == lease.UnknownVendor || o.Vendor == lease.UnknownVendor
	sameVendor := s.Vendor == o.Vendor || unknown
	if s.Tenant != o.Tenant || !sameVendor {
		return false
	}
	unnamed := s.Server == "" || o.Server == ""
	sameServer := SameServer(s.Server, o.Server) || unnamed && agree(s.Mirror, o.Mirror)
	if unknown && (s.Mirror == "" || s.Mirror != o.Mirror) {
		sameServer = sameServer && SameServer(cmp.Or(s.Server, s.Mirror, s.Host), cmp.Or(o.Server, o.Mirror, o.Host))
	}
	return sameServer && agree(s.Host, o.Host)
}

// SameServer reports whether two names such as "27000@lic1,27000@lic2" and "lic1.example.com" have an address in common.
func SameServer(a, b string) bool {
	if a == b || a == "" || b == "" {
		return a == b && a != ""
	}
	split := func(address string) (port string, host names.Name) {
		if i := strings.IndexByte(address, '@'); i >= 0 {
			port = address[:i]
			address = address[i+1:]
		}
		return port, names.Host(address)
	}
	for x := range strings.SplitSeq(a, ",") {
		port, host := split(x)
		for y := range strings.SplitSeq(b, ",") {
			p, h := split(y)
			samePort := port == p || port == "" || p == ""
			if samePort && host.MatchesInAnyDomain(h) {
				return true
			}
		}
	}
	return false
}

// Log is one import of a vendor daemon's debug log. Its records are stored with the others, and their index is the negated
// ID. Where imports of one daemon overlap, the highest ID wins.
type Log struct {
	ID int64 `json:"id"`
	Source
	// From and To are the period that the import covers. Held is the parts for which the database has the records.
	From lease.Date       `json:"from"`
	To   lease.Date       `json:"to"`
	Held byStream[Ranges] `json:"held"`
	// Features is what the daemon listed when it started.
	Features []string `json:"features,omitempty"`
	// Removed marks the tombstone of an import. Held is then the parts whose records have yet to be deleted.
	Removed bool `json:"removed,omitempty"`
}

func (l *Log) hasRecords() bool { return len(l.Held[Usage])+len(l.Held[Denials]) > 0 }

func (l *Log) period() Range { return Dates(l.From, l.To) }

// message describes the log up to a date.
func (l *Log) message(to lease.Date) *hv1.Log {
	return &hv1.Log{
		Id:       l.ID,
		Source:   &hv1.Pool{Tenant: l.Tenant, Vendor: l.Vendor, Mirror: l.Mirror, Server: l.Server},
		Host:     l.Host,
		From:     int64(l.From),
		To:       int64(to),
		Removed:  l.Removed,
		Features: l.Features,
	}
}

// isProbe reports whether a denial is a log's request for a feature that the server lacks. Many programs ask for such features
// whenever they start, so a probe is listed as a retry, and is not a part of any usage total.
func isProbe(d *hv1.Denial) bool { return d.Index < 0 && lease.Reason(d.Reason) == lease.NoFeature }

// logs is a list of imports, sorted by ID. Its methods return new lists, so a list can be shared.
type logs []Log

func loadLogs(c *conn) (list, removed logs, err error) {
	err = c.each("SELECT json FROM logs ORDER BY id", nil, func(r row) error {
		var l Log
		if err := json.Unmarshal([]byte(r.text(0)), &l); err != nil {
			return fmt.Errorf("%w: %w", errDamaged, err)
		}
		if l.Removed {
			removed = append(removed, l)
		} else {
			list = append(list, l)
		}
		return nil
	})
	return list, removed, err
}

func (list logs) search(id int64) (int, bool) {
	return slices.BinarySearchFunc(list, id, func(l Log, id int64) int { return cmp.Compare(l.ID, id) })
}

// find returns a copy of a log, or a zero Log.
func (list logs) find(id int64) Log {
	if i, found := list.search(id); found {
		return list[i]
	}
	return Log{}
}

func (list logs) where(keep func(*Log) bool) (kept logs) {
	for i := range list {
		if keep(&list[i]) {
			kept = append(kept, list[i])
		}
	}
	return kept
}

func (list logs) overlapping(from, to lease.Date) logs {
	return list.where(func(l *Log) bool { return l.From < to && from < l.To })
}

func (list logs) of(s Source) logs {
	return list.where(func(l *Log) bool { return l.mayBe(s) })
}

// matching returns the logs that can have records for a filter.
func (list logs) matching(f *Filter) logs {
	return list.where(func(l *Log) bool { return f.matchesVendor(l.Tenant, l.Vendor) })
}

// periods returns the time that any of the logs covers.
func (list logs) periods() (all Ranges) {
	for i := range list {
		all = all.With(list[i].period())
	}
	return all
}

// held returns the time for which the database has a stream's records of any of the logs.
func (list logs) held(stream hv1.Stream) (all Ranges) {
	for i := range list {
		all = all.Union(list[i].Held[stream])
	}
	return all
}

// lacking returns the parts of a range for which the database lacks a stream's records of any of the logs.
func (list logs) lacking(stream hv1.Stream, r Range) (all Ranges) {
	for i := range list {
		all = all.Union(list.lackingOf(&list[i], stream, r))
	}
	return all
}

// lackingOf is like lacking, for one of the logs. The records that a later import has replaced are not needed.
func (list logs) lackingOf(l *Log, stream hv1.Stream, r Range) Ranges {
	lacking := l.Held[stream].Lacking(r.within(l.period()))
	if len(lacking) == 0 {
		return nil
	}
	i, _ := list.search(l.ID)
	return lacking.Without(list[i+1:].overlapping(l.From, l.To).of(l.Source).periods())
}

// winning returns the parts of a log's period that no later import has replaced.
func (list logs) winning(id int64) Ranges {
	i, found := list.search(id)
	if !found {
		return nil
	}
	return list[i+1:].of(list[i].Source).periods().Lacking(list[i].period())
}

// with returns the list with a log added or replaced.
func (list logs) with(l Log) logs {
	i, found := list.search(l.ID)
	rest := list[i:]
	if found {
		rest = rest[1:]
	}
	return slices.Concat(list[:i], logs{l}, rest)
}

func (u *update) putLog(l Log) error {
	if l.Removed {
		u.logs = u.logs.where(func(x *Log) bool { return x.ID != l.ID })
		u.removed = u.removed.with(l)
	} else {
		u.logs = u.logs.with(l)
	}
	text, err := json.Marshal(l)
	if err != nil {
		return err
	}
	return u.run("INSERT OR REPLACE INTO logs VALUES (?,?)", l.ID, string(text))
}

// trimLogs notes that a stream's records before a date have been deleted.
func (u *update) trimLogs(stream hv1.Stream, date lease.Date) error {
	for _, l := range u.logs {
		if held := l.Held[stream]; len(held) > 0 && held[0].After.edge() < date {
			l.Held[stream] = held.Within(Range{Before(date), everything.Through})
			if err := u.putLog(l); err != nil {
				return err
			}
		}
	}
	return nil
}

// forgetLogs deletes the logs that end before a date and have no records.
func (u *update) forgetLogs(date lease.Date) error {
	keep := func(l *Log) bool { return l.To > date || l.hasRecords() }
	for _, l := range slices.Concat(u.logs, u.removed) {
		if !keep(&l) {
			if err := u.run("DELETE FROM logs WHERE id = ?", l.ID); err != nil {
				return err
			}
		}
	}
	u.logs = u.logs.where(keep)
	u.removed = u.removed.where(keep)
	return nil
}

// addLoggedLease stores a checkout of a log. A checkout that is still open has a midnight record in advance, which the record
// of its end replaces. Reports cut it off where the log ends.
func (u *update) addLoggedLease(l *hv1.Lease) error {
	if l.Ending == ended {
		if err := u.run("DELETE FROM leases WHERE (date, log_index, id) = (?, ?, ?)", DayOf(lease.Date(l.Date))+Day-1, l.Index, int64(l.Id)); err != nil {
			return err
		}
	}
	return u.addLease(l)
}

// holdLog notes that the database now has a stream's records of a log for a range.
func (u *update) holdLog(l Log, stream hv1.Stream, r Range) error {
	l.Held[stream] = l.Held[stream].With(r)
	if err := u.clearVerdicts(r.Span()); err != nil {
		return err
	}
	return u.putLog(l)
}

// clearVerdicts forgets the stored verdicts that the records of a period can affect.
func (u *update) clearVerdicts(from, to lease.Date) error {
	return u.run("UPDATE denials SET decided = 0, retry = 0, served = 0 WHERE date >= ? AND date < ? AND decided", from-verdictWindow, to+verdictWindow)
}
