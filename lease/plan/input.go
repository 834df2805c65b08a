package plan

import (
	"container/heap"
	"hash/fnv"
	"math"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/names"
	"github.com/seatkeeper/seatkeeper/lease/usage"
)

const (
	// MaxRecords limits the leases, denials and queue waits that one plan replays. Together with maxClientBytes, it
	// keeps the memory of a plan below 100 MB.
	MaxRecords = 150_000
	// maxClientBytes limits the memory for distinct clients, because every record can have different names.
	maxClientBytes = 16 << 20
	// clientOverhead is roughly the memory that a plan needs for one client in addition to its names.
	clientOverhead = 600
)

// Input has the records of one feature, which AddLease and AddDenial add. Each Input can be passed to Make or NewModel
// only once.
type Input struct {
	Feature  string
	From, To lease.Date
	// Gaps lists the periods that have no records, oldest first. They must not overlap.
	Gaps []Gap
	// DenialsUnknown is true if a third-party license server may have denied requests that have no record.
	DenialsUnknown bool
	// Shortened is true if To is before the end of the planned period, because that has too many records.
	Shortened bool
	Rules
	// Counts lists the seat counts to simulate. If the list is empty, Make picks counts near the licensed number of
	// seats.
	Counts []int
	// Recommendation is simulated in addition to the counts, and explained in the notes.
	Recommendation Recommendation

	records records
}

// Gap is a period that has no records.
type Gap struct{ From, To lease.Date }

// lacking returns how much of a period lies within the gaps.
func lacking(gaps []Gap, from, to millis) (total millis) {
	for _, g := range gaps {
		if g.From >= to {
			break
		}
		total += max(0, min(g.To, to)-max(g.From, from))
	}
	return total
}

// AddLease adds a finished or active lease. An Input accepts records in any order, and keeps the most recent ones that
// fit its limits. The result is false if the lease ended too early to be kept, so a caller that reads the newest records
// first can stop. Leases that overlap and have the same nonzero Charge share their seats.
func (in *Input) AddLease(u *lease.UsageRecord) bool { return in.addLease(u, false) }

// AddLeaseWithoutRule is like AddLease, for a lease of which it is unknown whether it shares its seats.
func (in *Input) AddLeaseWithoutRule(u *lease.UsageRecord) bool { return in.addLease(u, true) }

func (in *Input) addLease(u *lease.UsageRecord, mayShare bool) bool {
	r := record{kind: leaseRecord, start: u.StartDate, date: u.EndDate, release: u.Reason, charge: u.Charge, wait: waitOf(u.Wait), mayShare: mayShare}
	if u.Reason == 0 { // the lease is still active
		r.date = math.MaxInt64
	}
	return in.records.add(r, clientKey{u.Principal, u.Version, u.Variant, u.Count}, u.Session, u.InstanceID)
}

// AddDenial adds a denial or a queue wait. Its result has the same meaning as that of AddLease.
func (in *Input) AddDenial(d *usage.Denial) bool {
	r := record{kind: denialRecord, start: d.Date, date: d.Date, result: resultOf(d.Reason), final: d.Final, wait: waitOf(d.Wait)}
	r.unmet = !d.Retry && d.Served == 0 && d.Queued == 0
	r.oversized = d.Reason == lease.TooManyRequested
	if d.Queued != 0 {
		r.kind = waitRecord
		r.start = d.Queued
	}
	return in.records.add(r, clientKey{d.Principal, d.Version, d.Variant, d.Count}, d.Session, d.InstanceID)
}

// Truncated reports whether records were left out because of the limits.
func (in *Input) Truncated() bool { return in.Shortened || in.records.dropped != 0 }

func waitOf(d time.Duration) uint32 { return uint32(min(max(d, 0), lease.MaxWait).Milliseconds()) }

// result says whether an attempt was granted, or what caused its denial.
type result uint8

const (
	granted result = iota
	deniedForSeats
	deniedByPolicy
	deniedOtherwise // no seat count or policy would have prevented the denial
)

func resultOf(r lease.Reason) result {
	switch {
	case r == "":
		return granted
	case usage.LacksSeats(r):
		return deniedForSeats
	case r == lease.Excluded || r == lease.NotIncluded || r == lease.MaxReached || r == lease.SessionsExceeded:
		return deniedByPolicy
	}
	return deniedOtherwise
}

type recordKind uint8

const (
	leaseRecord recordKind = iota
	waitRecord
	denialRecord
)

// record is the compact form of a lease, a queue wait or a denial.
type record struct {
	start, date       millis // date is the end of a lease or wait
	who               *client
	session, instance uint64 // hashes; 0 if there is no ID
	wait              uint32 // the requested wait in milliseconds
	charge            uint32
	kind              recordKind
	result            result
	final             bool
	oversized         bool // the request was for more seats than are licensed
	unmet             bool // a true denial
	mayShare          bool // a lease without a sharing rule
	release           lease.Release
}

type clientKey struct {
	lease.Principal
	version, variant string
	count            int
}

func (k *clientKey) size() int {
	return clientOverhead + len(k.User) + len(k.Host) + len(k.IP) + len(k.Display) + len(k.VendorDefined) + len(k.Project) + len(k.version) + len(k.variant)
}

// client says who asks for what. Many records share one client.
type client struct {
	clientKey
	requester requester // set by records.identify
	records   int
	person    int          // the index in history.people
	items     []lease.Item // always one item
	// leases counts the client's leases, and joins counts those that shared the seats of an earlier lease.
	leases, joins int
}

// records keeps the most recent records in a heap, with the oldest on top.
type records struct {
	list        []record
	clients     map[clientKey]*client
	clientBytes int
	dropped     millis // the date of the newest record that was dropped, or 0
}

// hashOf returns the same value on every node, because it decides the order of simultaneous attempts.
func hashOf(id []byte) uint64 {
	if !slices.ContainsFunc(id, func(b byte) bool { return b != 0 }) {
		return 0
	}
	h := fnv.New64a()
	h.Write(id)
	return h.Sum64() | 1
}

func (s *records) add(r record, key clientKey, session lease.SessionID, instance string) bool {
	if s.dropped != 0 && r.date < s.dropped {
		return false
	}
	if s.clients == nil {
		s.clients = map[clientKey]*client{}
	}
	key.User, key.Host, key.Project = names.Fold(key.User), names.Fold(key.Host), names.Fold(key.Project)
	r.who = s.clients[key]
	if r.who == nil {
		r.who = &client{clientKey: key}
		s.clients[key] = r.who
		s.clientBytes += key.size()
	}
	r.who.records++
	r.session = hashOf(session[:])
	r.instance = hashOf([]byte(instance))
	s.list = append(s.list, r)
	heap.Fix(s, len(s.list)-1) // Push would allocate
	for len(s.list) > MaxRecords || s.clientBytes > maxClientBytes {
		heap.Pop(s)
	}
	return s.dropped == 0 || r.date > s.dropped
}

// identify gives the spellings of one user on one machine the same requester. It needs all records.
func (s *records) identify() {
	users := names.NewRows(names.User)
	for key := range s.clients {
		users.Add("", key.User)
	}
	for key, c := range s.clients {
		c.requester = requester{users.Label("", key.User), names.Machine(key.Host)}
	}
}

func (s *records) Len() int           { return len(s.list) }
func (s *records) Less(i, j int) bool { return s.list[i].date < s.list[j].date }
func (s *records) Swap(i, j int)      { s.list[i], s.list[j] = s.list[j], s.list[i] }
func (s *records) Push(r any)         { s.list = append(s.list, r.(record)) }

// Pop drops a record, and its client if no other record has the same one.
func (s *records) Pop() any {
	r := s.list[len(s.list)-1]
	s.list = s.list[:len(s.list)-1]
	s.dropped = r.date
	r.who.records--
	if r.who.records == 0 {
		delete(s.clients, r.who.clientKey)
		s.clientBytes -= r.who.size()
	}
	return nil
}
