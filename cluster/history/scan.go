package history

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/names"
)

// Filter selects records. An empty field matches everything. The user, host and project match in all their spellings.
type Filter struct {
	Tenant, Vendor, Feature, Version string
	User, Host, Project              string
	// Keep, unless nil, restricts the records of User further.
	Keep func(lease.Principal) bool
	// ExceptUsers lists users whose records are left out. Only Summarize and MatchesHolder apply it.
	ExceptUsers []string
	// Excepted, unless nil, receives the names in ExceptUsers for which a record was left out.
	Excepted map[string]bool
	features []string      // unless nil, only these features match
	holders  string        // see Reader.findHolders
	recent   *recentLeases // nil unless there are features
}

func (f *Filter) selectsHolders() bool { return f.User+f.Host+f.Project != "" }

func (f *Filter) matchesFeature(tenant, vendor, feature string) bool {
	listed := f.features == nil || slices.Contains(f.features, feature)
	return listed && f.matchesVendor(tenant, vendor) && (f.Feature == "" || f.Feature == feature)
}

func (f *Filter) matchesVendor(tenant, vendor string) bool {
	return (f.Tenant == "" || f.Tenant == tenant) && (f.Vendor == "" || f.Vendor == vendor)
}

// MatchesHolder reports whether the filter selects the records of a holder.
func (f *Filter) MatchesHolder(h *hv1.Holder) bool {
	excepted := false
	for _, user := range f.ExceptUsers {
		if sameUser(user, h.User) {
			excepted = true
			if f.Excepted != nil {
				f.Excepted[user] = true
			}
		}
	}
	return !excepted && f.selectsHolder(h)
}

// selectsHolder is MatchesHolder without ExceptUsers.
func (f *Filter) selectsHolder(h *hv1.Holder) bool {
	return (f.User == "" || sameUser(f.User, h.User)) &&
		(f.Host == "" || names.Host(f.Host).Matches(names.Host(h.Host))) &&
		(f.Project == "" || names.Project(f.Project).Matches(names.Project(h.Project))) &&
		(f.Keep == nil || f.Keep(PrincipalOf(h)))
}

func sameUser(x, y string) bool { return names.User(x).Matches(names.User(y)) }

// where is the condition of a query.
type where struct {
	text string
	args []any
}

func (w where) and(text string, args ...any) where {
	return where{w.text + " AND " + text, append(w.args[:len(w.args):len(w.args)], args...)}
}

func inRange(r Range) where {
	return where{"(date, log_index) > (?, ?) AND (date, log_index) <= (?, ?)", []any{r.After.Date, r.After.Index, r.Through.Date, r.Through.Index}}
}

// ofPools adds the filter's conditions on the pool. If payers is true, the feature also matches the leases that it pays
// for.
func (w where) ofPools(f *Filter, payers bool) where {
	if f.features != nil {
		const listed = "(SELECT value FROM json_each(?))"
		names := listText(f.features)
		w = w.and("+pool IN (SELECT id FROM pools WHERE feature IN "+listed+" OR paid_by IN "+listed+")", names, names)
	}
	if f.Tenant+f.Vendor+f.Feature+f.Version == "" {
		return w
	}
	return w.and(`+pool IN (SELECT id FROM pools WHERE ? IN ('', tenant) AND ? IN ('', vendor) AND ? IN ('', version)
		AND (? IN ('', feature) OR ? AND paid_by = ?))`, f.Tenant, f.Vendor, f.Version, f.Feature, payers, f.Feature)
}

// ofHolders adds the filter's conditions on the holder. Records for which the condition "unless" is true are kept too.
// The query fails unless Reader.findHolders has prepared the filter.
func (w where) ofHolders(f *Filter, unless string) where {
	if !f.selectsHolders() {
		return w
	}
	return w.and("("+unless+" OR +holder IN (SELECT value FROM json_each(?)))", f.holders)
}

// scanner reads the records of a database within one transaction, so they are consistent with its state.
type scanner struct {
	*conn
	state
	ctx     context.Context
	rows    int
	pools   map[int64]*hv1.Pool
	holders map[int64]*hv1.Holder
}

// scan runs a function in a read transaction on its own connection.
func scan(ctx context.Context, path string, fn func(*scanner) error) error {
	c, err := openConn(path, "rw")
	if err != nil {
		return err
	}
	defer c.close()
	s := &scanner{conn: c, ctx: ctx, pools: map[int64]*hv1.Pool{}, holders: map[int64]*hv1.Holder{}}
	if err := c.run("PRAGMA query_only = 1; BEGIN"); err != nil {
		return err
	}
	if s.state, err = loadState(c); err != nil {
		return err
	}
	return fn(s)
}

// scan is like the function scan, but also stops when the database is closed.
func (d *database) scan(ctx context.Context, fn func(*scanner) error) error {
	both, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(d.ctx, func() { cancel(ErrUnavailable) })()
	return scan(both, d.path, fn)
}

// canceled returns an error if the caller has given up.
func (s *scanner) canceled() error { return context.Cause(s.ctx) }

// eachRecord is like conn.each, but stops when the caller has given up.
func (s *scanner) eachRecord(query string, args []any, visit func(row) error) error {
	if err := s.canceled(); err != nil {
		return err
	}
	return s.each(query, args, func(r row) error {
		s.rows++
		if s.rows%1024 == 0 {
			if err := s.canceled(); err != nil {
				return err
			}
		}
		return visit(r)
	})
}

func label[T any](s *scanner, cache map[int64]*T, id int64, query string, decode func(row) *T) (*T, error) {
	found := cache[id]
	if found != nil {
		return found, nil
	}
	if err := s.each(query, []any{id}, func(r row) error { found = decode(r); return nil }); err != nil {
		return nil, err
	}
	if found == nil {
		return nil, fmt.Errorf("%w: a record refers to a pool or holder that is missing", errDamaged)
	}
	if len(cache) >= maxCached {
		clear(cache)
	}
	cache[id] = found
	return found, nil
}

func (s *scanner) pool(id int64) (*hv1.Pool, error) {
	return label(s, s.pools, id, `SELECT tenant, vendor, feature, version, license, paid_by, paid_by_version, mirror, server, polled, variant
		FROM pools LEFT JOIN pool_variants USING (id) WHERE id = ?`,
		func(r row) *hv1.Pool {
			return &hv1.Pool{
				Tenant:        r.text(0),
				Vendor:        r.text(1),
				Feature:       r.text(2),
				Version:       r.text(3),
				License:       r.text(4),
				PaidBy:        r.text(5),
				PaidByVersion: r.text(6),
				Mirror:        r.text(7),
				Server:        r.text(8),
				Polled:        r.bool(9),
				Variant:       r.text(10),
			}
		})
}

func (s *scanner) holder(id int64) (*hv1.Holder, error) {
	return label(s, s.holders, id, "SELECT user, host, project, display, ip, vendor_defined, groups, host_groups FROM holders WHERE id = ?",
		func(r row) *hv1.Holder {
			return &hv1.Holder{User: r.text(0), Host: r.text(1), Project: r.text(2), Display: r.text(3), Ip: r.text(4), VendorDefined: r.text(5),
				Groups: listOf(r.text(6)), HostGroups: listOf(r.text(7))}
		})
}

func listOf(text string) (list []string) {
	if text != "[]" {
		_ = json.Unmarshal([]byte(text), &list) // listText wrote it
	}
	return list
}

func (s *scanner) labelsOf(pool, holder int64) (p *hv1.Pool, h *hv1.Holder, err error) {
	if p, err = s.pool(pool); err == nil {
		h, err = s.holder(holder)
	}
	return p, h, err
}

func orderBy(last string, newestFirst bool) string {
	if newestFirst {
		return " ORDER BY date DESC, log_index DESC, " + last + " DESC"
	}
	return " ORDER BY date, log_index, " + last
}

// The columns of a lease that are needed to add up usage, and all of its columns.
const (
	usageColumns = "date, log_index, id, pool, holder, start, count, shared_seat, shared_payment, drawn, ending, " +
		"booking, deducted, deducted_drawn, deducted_until"
	leaseColumns = usageColumns + ", duration, reason, overdraft, wait, session, instance_id"
)

// leases visits lease records in order. The callback may keep them.
func (s *scanner) leases(columns string, w where, newestFirst bool, visit func(*hv1.Lease) error) error {
	return s.eachRecord("SELECT "+columns+" FROM leases LEFT JOIN booked_leases USING (date, log_index, id) WHERE "+w.text+orderBy("id", newestFirst), w.args, func(r row) (err error) {
		l := &hv1.Lease{Date: r.int(0), Index: r.int(1), Id: uint64(r.int(2)), Start: r.int(5), Count: int32(r.int(6)),
			SharedSeat: uint32(r.int(7)), SharedPayment: uint32(r.int(8)), Drawn: int32(r.int(9)), Ending: hv1.Ending(r.int(10)),
			Booking: r.bool(11), Deducted: int32(r.int(12)), DeductedDrawn: int32(r.int(13)), DeductedUntil: r.int(14)}
		if columns == leaseColumns {
			l.Duration = r.int(15)
			l.Reason = uint32(r.int(16))
			l.Overdraft = r.bool(17)
			l.Wait = r.int(18)
			l.Session = r.bytes(19)
			l.InstanceId = r.text(20)
		}
		if l.Pool, l.Holder, err = s.labelsOf(r.int(3), r.int(4)); err != nil {
			return err
		}
		return visit(l)
	})
}

// denials visits denial and wait records in order. The callback may keep them.
func (s *scanner) denials(w where, newestFirst bool, visit func(*hv1.Denial) error) error {
	const rule = "(SELECT rule FROM denial_rules r WHERE (r.date, r.log_index, r.event) = (denials.date, denials.log_index, denials.event))"
	return s.eachRecord("SELECT *, "+rule+" FROM denials WHERE "+w.text+orderBy("event", newestFirst), w.args, func(r row) (err error) {
		d := &hv1.Denial{
			Date:       r.int(0),
			Index:      r.int(1),
			Event:      r.int(2),
			Count:      int32(r.int(5)),
			Drawn:      int32(r.int(6)),
			Reason:     r.text(7),
			Final:      r.bool(8),
			Queued:     r.int(9),
			Wait:       r.int(10),
			Session:    r.bytes(11),
			InstanceId: r.text(12),
			Decided:    r.int(13) >= decidedHere,
			Elsewhere:  r.int(13) == decidedElsewhere,
			Retry:      r.bool(14),
			Served:     r.int(15),
			Capped:     r.bool(16),
			Rule:       r.text(17),
		}
		if d.Pool, d.Holder, err = s.labelsOf(r.int(3), r.int(4)); err != nil {
			return err
		}
		return visit(d)
	})
}

func (s *scanner) capacities(w where, visit func(*hv1.Capacity) error) error {
	return s.eachRecord("SELECT * FROM capacities WHERE "+w.text+orderBy("pool", false), w.args, func(r row) error {
		pool, err := s.pool(r.int(2))
		if err != nil {
			return err
		}
		return visit(&hv1.Capacity{Date: r.int(0), Index: r.int(1), Pool: pool, Seats: r.int(3)})
	})
}

func (s *scanner) pollings(w where, visit func(*hv1.Polling) error) error {
	return s.eachRecord("SELECT * FROM pollings WHERE "+w.text+orderBy("pool", false), w.args, func(r row) error {
		pool, err := s.pool(r.int(2))
		if err != nil {
			return err
		}
		return visit(&hv1.Polling{Date: r.int(0), Index: r.int(1), Source: pool, State: hv1.PollingState(r.int(3))})
	})
}

func (s *scanner) outages(w where, visit func(*hv1.Outage) error) error {
	return s.eachRecord("SELECT * FROM outages WHERE "+w.text+" ORDER BY date, log_index", w.args, func(r row) error {
		return visit(&hv1.Outage{Date: r.int(0), Index: r.int(1), End: r.int(2)})
	})
}

// summary returns one part of a day's summary, or nil if the day has none.
func (s *scanner) summary(day lease.Date, part hv1.Part) (found *hv1.Summary, err error) {
	err = s.eachRecord("SELECT data FROM summaries WHERE day = ? AND part = ?", []any{day, int64(part)}, func(r row) error {
		found = &hv1.Summary{}
		if err := found.UnmarshalVT(r.bytes(0)); err != nil {
			return fmt.Errorf("%w: %w", errDamaged, err)
		}
		return nil
	})
	return found, err
}

// series returns some of the series in one part of a day's summary. It does not decode the numbers of the others, which
// is a large share of a report's time. The callback sees only the names of a series.
func (s *scanner) series(day lease.Date, part hv1.Part, wanted func(*hv1.Series) bool) (list []*hv1.Series, err error) {
	err = s.eachRecord("SELECT data FROM summaries WHERE day = ? AND part = ?", []any{day, int64(part)}, func(r row) (err error) {
		if list, err = decodeSeries(r.bytes(0), wanted); err != nil {
			return fmt.Errorf("%w: %w", errDamaged, err)
		}
		return nil
	})
	return list, err
}

// decodeSeries relies on the fields of a stored summary being encoded in the order of their numbers.
func decodeSeries(summary []byte, wanted func(*hv1.Series) bool) (list []*hv1.Series, err error) {
	const summarySeries, seriesTotals = 5, 5 // field numbers
	for rest := summary[offsetOf(summary, summarySeries):]; len(rest) > 0; {
		number, _, size := protowire.ConsumeField(rest)
		if number != summarySeries {
			return list, protowire.ParseError(size)
		}
		data, _ := protowire.ConsumeBytes(rest[1:size])
		series := &hv1.Series{}
		names := offsetOf(data, seriesTotals)
		err = series.UnmarshalVT(data[:names])
		if err == nil && wanted(series) {
			list = append(list, series)
			err = series.UnmarshalVT(data[names:])
		}
		rest = rest[size:]
		if err != nil {
			return nil, err
		}
	}
	return list, nil
}

// offsetOf returns the offset of the first field of a message that has at least the given number or is invalid.
func offsetOf(message []byte, field protowire.Number) (offset int) {
	for {
		number, _, size := protowire.ConsumeField(message[offset:])
		if size < 0 || number >= field {
			return offset
		}
		offset += size
	}
}

// summarized returns the days from a date on that have a summary, with its measure of lacking records.
func (s *scanner) summarized(from lease.Date) (map[lease.Date]int64, error) {
	days := map[lease.Date]int64{}
	return days, s.each("SELECT day, lacking FROM summaries WHERE day >= ? AND part = 0",
		[]any{from}, func(r row) error { days[r.date(0)] = r.int(1); return nil })
}
