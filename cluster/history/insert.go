package history

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"slices"
	"strings"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	// maxAhead limits how far the used_until column of a pool or holder runs ahead of its last record.
	maxAhead = Day
	// maxCached limits each in-memory cache of pools and holders.
	maxCached = 1 << 15
	// A denial, pool or holder is estimated to take rowBytes and twice the length of its text. The rest of the database
	// counts as usage, so the estimate is high enough for half-empty pages. Otherwise denials could displace usage records.
	rowBytes = 128
)

// Inserting a record that the database already has changes nothing.

func (u *update) addLease(l *hv1.Lease) error {
	pool, holder, err := u.labels(Usage, l.Date, l.Pool, l.Holder)
	if err != nil {
		return err
	}
	if err := u.addBooked(l); err != nil {
		return err
	}
	u.leases = append(u.leases, l.Date, l.Index, int64(l.Id), int64(l.Ending), pool, holder, l.Start, l.Duration, int64(l.Reason), int64(l.Count),
		int64(l.SharedSeat), int64(l.SharedPayment), int64(l.Drawn), l.Overdraft, l.Wait, slices.Clone(l.Session), orNull(l.InstanceId))
	if len(u.leases) < leasesPerInsert*leaseValues {
		return nil
	}
	values := u.leases
	u.leases = u.leases[:0]
	return u.run(insertLeases, values...)
}

// Leases are inserted several at a time, because every statement has a fixed cost.
const (
	leasesPerInsert = 64
	leaseValues     = 17
	leaseRow        = "(?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?)"
	insertLease     = "INSERT OR IGNORE INTO leases VALUES " + leaseRow
)

var insertLeases = insertLease + strings.Repeat(","+leaseRow, leasesPerInsert-1)

// flushLeases inserts the leases that addLease has held back.
func (u *update) flushLeases() error {
	for values := range slices.Chunk(u.leases, leaseValues) {
		if err := u.run(insertLease, values...); err != nil {
			return err
		}
	}
	return nil
}

// orNull stores an empty text as NULL, which is cheaper to pass to SQLite.
func orNull(s string) any {
	if s == "" {
		return nil
	}
	return s
}

func (u *update) addDenial(d *hv1.Denial) error {
	pool, holder, err := u.labels(Denials, d.Date, d.Pool, d.Holder)
	if err != nil {
		return err
	}
	added, err := u.exec("INSERT OR IGNORE INTO denials VALUES (?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?)",
		d.Date, d.Index, d.Event, pool, holder, int64(d.Count), int64(d.Drawn), d.Reason, d.Final, d.Queued, d.Wait, d.Session,
		orNull(d.InstanceId), decidedColumn(d), d.Retry, d.Served, d.Capped)
	u.DenialBytes += added * int64(rowBytes+2*(len(d.Reason)+len(d.InstanceId)))
	if err != nil || d.Rule == "" {
		return err
	}
	added, err = u.exec("INSERT OR IGNORE INTO denial_rules VALUES (?,?,?,?)", d.Date, d.Index, d.Event, d.Rule)
	u.DenialBytes += added * int64(2*len(d.Rule))
	return err
}

func (u *update) addCapacity(c *hv1.Capacity) error {
	pool, err := u.poolID(Usage, c.Date, c.Pool)
	if err != nil {
		return err
	}
	return u.run("INSERT OR IGNORE INTO capacities VALUES (?,?,?,?)", c.Date, c.Index, pool, c.Seats)
}

func (u *update) addPolling(p *hv1.Polling) error {
	pool, err := u.poolID(Usage, p.Date, p.Source)
	if err != nil {
		return err
	}
	return u.run("INSERT OR IGNORE INTO pollings VALUES (?,?,?,?)", p.Date, p.Index, pool, int64(p.State))
}

func (u *update) addOutage(o *hv1.Outage) error {
	return u.run("INSERT OR IGNORE INTO outages VALUES (?,?,?)", o.Date, o.Index, o.End)
}

// addSummary stores all parts of a day's summary, unless the database has a summary that is at least as complete.
func (u *update) addSummary(parts []*hv1.Summary) error {
	day, lacking := parts[0].Day, parts[0].Lacking
	if better, err := u.number("SELECT 1 FROM summaries WHERE day = ? AND lacking <= ?", day, lacking); err != nil || better != 0 {
		return err
	}
	if err := u.deleteSummaries(lease.Date(day), lease.Date(day)+Day); err != nil {
		return err
	}
	if lease.Date(day) < u.Nameless {
		removeNames(parts)
	}
	for _, s := range parts {
		data, err := s.MarshalVTStrict()
		if err != nil {
			return err
		}
		if err := u.run("INSERT INTO summaries VALUES (?,?,?,?)", day, int64(s.Part), lacking, data); err != nil {
			return err
		}
		u.SummaryBytes += int64(len(data))
	}
	return nil
}

func (u *update) deleteSummaries(from, to lease.Date) error {
	size, err := u.number("SELECT sum(length(data)) FROM summaries WHERE day >= ? AND day < ?", from, to)
	if err != nil {
		return err
	}
	u.SummaryBytes -= size
	return u.run("DELETE FROM summaries WHERE day >= ? AND day < ?", from, to)
}

func (u *update) labels(stream hv1.Stream, date int64, p *hv1.Pool, h *hv1.Holder) (pool, holder int64, err error) {
	if pool, err = u.poolID(stream, date, p); err != nil {
		return 0, 0, err
	}
	holder = u.idOf(stream, h)
	return pool, holder, u.keepLabel("holders", stream, holder, date, func() []any {
		return []any{h.GetUser(), h.GetHost(), h.GetProject(), h.GetDisplay(), h.GetIp(), h.GetVendorDefined(), listText(h.GetGroups()),
			listText(h.GetHostGroups()), false, "", "", ""}
	})
}

func (u *update) poolID(stream hv1.Stream, date int64, p *hv1.Pool) (int64, error) {
	id := u.idOf(stream, p)
	if p.GetVariant() != "" && u.stored[id].until <= lease.Date(date) {
		if err := u.run("INSERT OR IGNORE INTO pool_variants VALUES (?,?)", id, p.Variant); err != nil {
			return 0, err
		}
	}
	return id, u.keepLabel("pools", stream, id, date, func() []any {
		return []any{p.GetTenant(), p.GetVendor(), p.GetFeature(), p.GetVersion(), p.GetLicense(), p.GetPaidBy(), p.GetPaidByVersion(),
			p.GetMirror(), p.GetServer(), p.GetPolled()}
	})
}

func listText(list []string) string {
	if len(list) == 0 {
		return "[]"
	}
	text, _ := json.Marshal(list) // cannot fail for strings
	return string(text)
}

// idOf returns the ID of a pool or holder. The hash is cryptographic because clients choose their names, and must not be
// able to take another holder's ID. The two lowest bits keep the streams and the two tables apart.
func (u *update) idOf(stream hv1.Stream, label interface{ MarshalVTStrict() ([]byte, error) }) int64 {
	id, known := u.ids[label]
	if !known {
		data, _ := label.MarshalVTStrict() // cannot fail for plain data
		sum := sha256.Sum256(data)
		id = int64(binary.BigEndian.Uint64(sum[:])) &^ 3
		if _, isPool := label.(*hv1.Pool); isPool {
			id |= 2
		}
		if len(u.ids) >= maxCached {
			clear(u.ids)
		}
		u.ids[label] = id
	}
	return id | int64(stream-Usage)
}

// lifetime is when a pool or holder was first seen recently, and its used_until column.
type lifetime struct{ since, until lease.Date }

// keepLabel makes sure that a pool or holder is stored for as long as a record with the given date. The longer it has been
// in use, the further ahead it is kept. A regular client then causes few updates, and a name that is used only briefly is
// deleted along with its records.
func (u *update) keepLabel(table string, stream hv1.Stream, id, date int64, columns func() []any) error {
	now := lease.Date(date)
	known := u.stored[id]
	if known.until > now {
		return nil
	}
	since := cmp.Or(known.since, now)
	until := now + 1 + min(4*(now-since), maxAhead)
	found, err := u.exec("UPDATE "+table+" SET used_until = max(used_until, ?) WHERE id = ?", until, id)
	if err != nil {
		return err
	}
	if found == 0 {
		values := columns()
		size := int64(rowBytes)
		for _, v := range values {
			if text, ok := v.(string); ok {
				size += 2 * int64(len(text))
			}
		}
		query := "INSERT INTO " + table + " VALUES (?,?,?,?" + strings.Repeat(",?", len(values)) + ")"
		if err := u.run(query, append([]any{id, int64(stream), until, size}, values...)...); err != nil {
			return err
		}
		if stream == Denials {
			u.DenialBytes += size
		}
	}
	if len(u.stored) >= maxCached {
		clear(u.stored)
	}
	u.stored[id] = lifetime{since, until}
	return nil
}
