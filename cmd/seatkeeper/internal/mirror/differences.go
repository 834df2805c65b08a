package mirror

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/mirror/report"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// forgetAfter is how long a pool keeps its queue after the third-party server stops listing it. The delay is long
// because a vendor daemon may be down overnight.
const forgetAfter = 24 * time.Hour

// selection says which features are mirrored, and how.
type selection struct {
	// features has the names on the third-party server. If it is empty, all features are mirrored.
	features map[string]bool
	// prefix is prepended to each feature's name to form its name in Seatkeeper.
	prefix string
	// useLicense lets an installed license for a feature describe its seats.
	useLicense                     bool
	headroomSeats, headroomPercent int
}

// selects reports whether a feature, named as in Seatkeeper, is mirrored.
func (s *selection) selects(feature string) bool {
	name, ok := strings.CutPrefix(feature, s.prefix)
	return ok && len(feature) <= lease.MaxNameLen && (len(s.features) == 0 || s.features[name])
}

// headroom returns how many seats of a pool are left free. A percentage is rounded up, so that it also protects a small
// pool. One seat always remains for jobs.
func (s *selection) headroom(total int) int32 {
	return int32(max(0, min(total-1, max(s.headroomSeats, (total*s.headroomPercent+99)/100))))
}

// unlisted returns the configured features, named as in Seatkeeper, for which none of the keys has a pool.
func (s *selection) unlisted(keys []lease.ExternalKey) (features []string) {
	missing := maps.Clone(s.features)
	for _, k := range keys {
		if name, ok := strings.CutPrefix(k.Feature, s.prefix); ok {
			delete(missing, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(missing)) {
		features = append(features, s.prefix+name)
	}
	return features
}

// placeholders creates a pool for each configured feature that has none yet. Otherwise an installed license for the
// feature would grant its seats before any report has said which of them are free.
func (s *selection) placeholders(stored storedPools) (changes []*pb.ExternalChange) {
	if len(s.features) == 0 {
		return nil
	}
	for _, feature := range s.unlisted(slices.Collect(maps.Keys(stored))) {
		changes = append(changes, &pb.ExternalChange{Key: &pb.ExternalKey{Vendor: lease.UnknownVendor, Feature: feature}, State: wire.PoolLoading, Facts: &pb.ExternalFacts{UseLicense: s.useLicense}})
	}
	return changes
}

// listedPools returns the mirrored pools of a report by their keys. The licensed argument is set if the report is a list
// without totals, which need not mention unused features.
func (s *selection) listedPools(stored map[string][]lease.ExternalKey, pools []report.Pool, licensed map[string]int) map[lease.ExternalKey]*report.Pool {
	listed := map[lease.ExternalKey]*report.Pool{}
	for i := range pools {
		p := &pools[i]
		key := lease.ExternalKey{Server: p.Server, Vendor: cmp.Or(p.Vendor, lease.UnknownVendor), Feature: s.prefix + p.Feature, Version: p.Version}
		if !s.selects(key.Feature) {
			continue
		}
		// Some reports name the vendor only while the feature is in use.
		if known := stored[key.Feature]; p.Vendor == "" && len(known) == 1 && known[0].Server == key.Server && listed[known[0]] == nil {
			key.Vendor = known[0].Vendor
		}
		listed[key] = p
	}
	for _, feature := range s.unlisted(slices.Collect(maps.Keys(listed))) {
		if licensed[feature] > 0 {
			listed[lease.ExternalKey{Vendor: lease.UnknownVendor, Feature: feature}] = &report.Pool{Total: report.NoTotal}
		}
	}
	return listed
}

// differences returns the changes that turn the stored pools into those of a report.
func (s *selection) differences(stored storedPools, pools []report.Pool, licensed map[string]int) (changes []*pb.ExternalChange) {
	storedKeys, ofFeature := slices.SortedFunc(maps.Keys(stored), lease.ExternalKey.Compare), map[string][]lease.ExternalKey{}
	for _, key := range storedKeys {
		ofFeature[key.Feature] = append(ofFeature[key.Feature], key)
	}
	listed := s.listedPools(ofFeature, pools, licensed)
	renamed, served := map[lease.ExternalKey]bool{}, map[lease.ExternalKey]bool{}
	for _, key := range slices.SortedFunc(maps.Keys(listed), lease.ExternalKey.Compare) {
		served[anyVersion(key)] = true
		c, old := &pb.ExternalChange{Key: keyPB(key)}, stored[key]
		for _, was := range ofFeature[key.Feature] {
			if old == nil && listed[was] == nil && !renamed[was] && mayBecome(was, key) {
				c.Was = keyPB(was)
				old = stored[was]
				renamed[was] = true
			}
		}
		if s.compare(c, cmp.Or(old, &storedPool{}), listed[key], licensed[key.Feature]) {
			changes = append(changes, c)
		}
	}
	for _, key := range storedKeys {
		missing := stored[key].missingSince
		switch {
		case listed[key] != nil || renamed[key]:
		case !s.selects(key.Feature), served[anyVersion(key)], !missing.IsZero() && time.Since(missing) > forgetAfter && !s.keeps(key, ofFeature):
			changes = append(changes, &pb.ExternalChange{Key: keyPB(key), State: wire.PoolRemoved})
		case missing.IsZero():
			changes = append(changes, &pb.ExternalChange{Key: keyPB(key), State: wire.PoolMissing})
		}
	}
	return changes
}

// keeps reports whether a pool stays although it has long been missing, because it is all that a configured feature has.
func (s *selection) keeps(key lease.ExternalKey, ofFeature map[string][]lease.ExternalKey) bool {
	return len(s.features) > 0 && len(ofFeature[key.Feature]) == 1
}

func anyVersion(k lease.ExternalKey) lease.ExternalKey {
	k.Version = ""
	return k
}

// mayBecome reports whether a pool that is no longer listed can be the same as a new pool of the feature.
func mayBecome(was, key lease.ExternalKey) bool {
	return (was.Server == key.Server || was.Server == "") && (was.Vendor == key.Vendor || was.Vendor == lease.UnknownVendor)
}

// compare fills in a change from a stored pool to a listed one, and reports whether anything has changed.
func (s *selection) compare(c *pb.ExternalChange, old *storedPool, p *report.Pool, licensed int) bool {
	c.Facts = &pb.ExternalFacts{HighestVersion: p.Highest, Headroom: s.headroom(licensed), UseLicense: s.useLicense,
		Ends: endsOf(p), Reservations: reservationsOf(p, old.facts.GetReservations()), Queue: queueOf(p)}
	if p.Total != report.NoTotal {
		c.Facts.Total, c.Facts.Headroom = new(int32(p.Total)), s.headroom(p.Total)
	}
	current := make(map[uint64]bool, len(p.Holders))
	for i := range p.Holders {
		h := &p.Holders[i]
		sum := sha256.Sum256(fmt.Appendf(nil, "%t %s", h.Linger, h.ID))
		id := binary.BigEndian.Uint64(sum[:])
		current[id] = true
		if !old.checkouts[id] {
			c.Begun = append(c.Begun, &pb.ExternalCheckout{Id: id, User: h.User, Host: h.Host, Display: h.Display,
				Version: h.Version, PoolVersion: h.PoolVersion, Count: int32(h.Count), Start: dateOf(h.Start), Linger: h.Linger})
		}
	}
	for id := range old.checkouts {
		if !current[id] {
			c.Ended = append(c.Ended, id)
		}
	}
	return c.Was != nil || len(c.Begun)+len(c.Ended) > 0 || !old.missingSince.IsZero() || !proto.Equal(c.Facts, old.facts)
}

// dateOf formats a time as the API does, so that stored facts can be compared with new ones.
func dateOf(t time.Time) string {
	if t.Unix() <= 0 {
		return ""
	}
	return t.UTC().Format(time.RFC3339)
}

func endsOf(p *report.Pool) (ends []*pb.PoolEnd) {
	for _, e := range p.Ends {
		end := &pb.PoolEnd{Seats: int32(e.Seats), At: dateOf(e.At)}
		if _, offset := e.At.Zone(); end.At != "" {
			end.Tz = license.FormatZone(offset / 60)
		}
		ends = append(ends, end)
	}
	if n := len(ends); n > lease.MaxExternalEnds { // the last date is the pool's expiry
		return slices.Delete(ends, lease.MaxExternalEnds-1, n-1)
	}
	return ends
}

// reservationsOf returns a pool's reservations. A report does not show a reservation while its owner uses all of it, so
// the owners that earlier reports showed are kept without seats. The ledger then knows whom a released seat returns to.
func reservationsOf(p *report.Pool, earlier []*pb.ExternalReservation) (list []*pb.ExternalReservation) {
	type owner struct{ kind, name string }
	seats := map[owner]int{}
	for _, r := range earlier {
		if len(p.Holders) > 0 && r.WhoType != "" && len(seats)+len(p.Reservations) < lease.MaxReservations {
			seats[owner{r.WhoType, r.Who}] = 0
		}
	}
	for n, r := range p.Reservations {
		if _, known := lease.SubjectTypeOf(r.Type); !known || n >= lease.MaxReservations-1 {
			r.Type, r.Name = "", ""
		}
		seats[owner{r.Type, r.Name}] += r.Seats
	}
	for _, o := range slices.SortedFunc(maps.Keys(seats), func(x, y owner) int { return cmp.Or(cmp.Compare(x.kind, y.kind), cmp.Compare(x.name, y.name)) }) {
		list = append(list, &pb.ExternalReservation{WhoType: o.kind, Who: o.name, Seats: int32(min(seats[o], lease.MaxCount))})
	}
	return list
}

// queueOf returns a pool's queue. If the queue is too long, its last entry stands for all remaining requests.
func queueOf(p *report.Pool) (queue []*pb.ExternalWaiter) {
	for _, w := range p.Queue {
		if len(queue) < lease.MaxExternalWaiters {
			queue = append(queue, &pb.ExternalWaiter{User: w.User, Host: w.Host, Version: w.Version, Count: int32(w.Count)})
		} else {
			queue[len(queue)-1] = &pb.ExternalWaiter{Count: min(queue[len(queue)-1].Count+int32(w.Count), lease.MaxCount)}
		}
	}
	return queue
}
