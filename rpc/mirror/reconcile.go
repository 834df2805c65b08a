package mirror

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/mirror/report"
	"github.com/seatkeeper/seatkeeper/rpc/mirrors"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// forgetAfter is how long a feature keeps its pool and wait queue after the third-party server stops listing the
// feature. The delay is long because a vendor daemon may be down overnight.
const forgetAfter = 24 * time.Hour

// feature is the state of one mirrored feature.
type feature struct {
	seen time.Time
	// listed is the feature's entry in the latest usage report, or nil if this process has not seen one yet. While
	// listed is nil, the mirror keeps the leases and reservations that the previous process made.
	listed    *report.Feature
	external  []externalHolder
	explained map[match]bool
}

// view is the mirror's copy of the cluster's state. All maps except held are keyed by feature.
type view struct {
	total    map[string]int
	licensed map[string]int  // seats in the mirror's license
	native   map[string]bool // features that another license provides
	reserved map[string]int32
	held     map[string]*pb.LeaseEntry // the mirror's leases, by session ID
}

func (m *Mirror) readView(ctx context.Context) (v *view, err error) {
	v = &view{held: map[string]*pb.LeaseEntry{}}
	if v.total, _, err = m.pools(ctx); err != nil {
		return nil, err
	}
	if v.licensed, v.native, err = m.licences(ctx); err != nil {
		return nil, err
	}
	if err = m.reserve(ctx, v, nil); err != nil {
		return nil, err
	}
	leases, err := m.leases(ctx, &pb.LeasesRequest{Search: mirrors.Project(m.cfg.Name)})
	for _, l := range leases {
		if l.InstanceId == mirrors.Project(m.cfg.Name) && l.State != "lingering" {
			v.held[l.SessionId] = l
		}
	}
	return v, err
}

// reconcile updates the cluster to match the latest report. reconcile updates the reservations before it adds seats to
// the license or releases leases. In the opposite order, a job could take a seat that is in use on the third-party
// server.
func (m *Mirror) reconcile(ctx context.Context, o *observation, problems map[string]string) error {
	v, err := m.readView(ctx)
	if err != nil {
		return err
	}
	m.updateFeatures(v, o)
	m.diagnose(v, problems)
	if err := m.reserve(ctx, v, m.reservations(v)); err != nil {
		return err
	}
	if counts := m.counts(v); m.cfg.SignerKey != "" && !maps.Equal(counts, v.licensed) {
		if err := m.license(ctx, v, counts); err != nil {
			problems["licence"] = "failed to install the mirror's license: " + err.Error()
		} else if err := m.reserve(ctx, v, m.reservations(v)); err != nil {
			return err
		}
	}
	if err := m.releaseDeparted(ctx, v); err != nil {
		return err
	}
	if err := m.renew(ctx, v); err != nil {
		return err
	}
	return m.checkOutMissing(ctx, v, problems)
}

func (m *Mirror) selects(name string) bool {
	foreign, ok := strings.CutPrefix(name, m.cfg.Prefix)
	return ok && (len(m.cfg.Features) == 0 || slices.Contains(m.cfg.Features, foreign))
}

// updateFeatures updates the set of mirrored features from the cluster, the configuration and the new usage report, if
// there is one.
func (m *Mirror) updateFeatures(v *view, o *observation) {
	expected := slices.Collect(maps.Keys(v.licensed))
	for _, name := range m.cfg.Features {
		expected = append(expected, m.cfg.Prefix+name)
	}
	for _, name := range expected {
		if m.features[name] == nil && m.selects(name) {
			m.features[name] = &feature{seen: m.reported}
		}
	}
	if o == nil {
		return
	}
	m.reported = time.Now()
	before := m.sessions()
	known := func(session string) bool { return before[session] || v.held[session] != nil }
	for name, listed := range o.features {
		f := cmp.Or(m.features[name], &feature{})
		m.features[name], f.seen, f.listed = f, m.reported, listed
		f.external = m.findExternal(name, f, o.grants[name], known)
	}
	if len(m.cfg.Features) == 0 {
		maps.DeleteFunc(m.features, func(_ string, f *feature) bool { return time.Since(f.seen) > forgetAfter })
	}
}

// sessions returns the session IDs of all external checkouts.
func (m *Mirror) sessions() map[string]bool {
	all := map[string]bool{}
	for _, f := range m.features {
		for _, o := range f.external {
			all[o.session] = true
		}
	}
	return all
}

// obstacle explains why a feature cannot be mirrored and how to fix that. It returns "" if the feature can be mirrored.
func (m *Mirror) obstacle(v *view, name string) string {
	f := m.features[name]
	_, _, _, keyed := lease.SplitSelector(name)
	switch signs := m.cfg.SignerKey != ""; {
	case keyed:
		return "a reservation would misread its name as a NAME:KEY selector; exclude it from mirror.features"
	case !signs && v.total[name] == 0:
		return "it has no pool; install a license for it, or set mirror.key"
	case signs && v.native[name]:
		return "another installed license also provides it; set mirror.prefix, or exclude it from mirror.features"
	case signs && v.licensed[name] == 0 && !licensable(name):
		return "its name is not valid in a license; exclude it from mirror.features"
	case signs && v.licensed[name] == 0 && f.listed != nil && f.listed.Total == report.NoTotal:
		return "the list has no total for it; add the line `total FEATURE COUNT`"
	}
	return ""
}

// mirrored returns the features that can be mirrored.
func (m *Mirror) mirrored(v *view) map[string]*feature {
	all := maps.Clone(m.features)
	maps.DeleteFunc(all, func(name string, _ *feature) bool { return m.obstacle(v, name) != "" })
	return all
}

func (m *Mirror) diagnose(v *view, problems map[string]string) {
	var missing []string
	for _, name := range slices.Sorted(maps.Keys(m.features)) {
		if why := m.obstacle(v, name); why != "" {
			problems["unmirrored/"+name] = fmt.Sprintf("feature %s is not mirrored, because %s", name, why)
		} else if time.Since(m.features[name].seen) >= m.cfg.Stale {
			missing = append(missing, name)
		}
	}
	if time.Since(m.reported) >= m.cfg.Stale {
		problems["closed"] = fmt.Sprintf("no new seats are granted, because the third-party server has not reported for at least %v", m.cfg.Stale)
		if m.failure != nil {
			problems["closed"] += ": " + m.failure.Error()
		}
	} else if len(missing) > 0 {
		problems["closed"] = "no new seats are granted for features that the third-party server does not list: " + strings.Join(missing, ", ")
	}
}

// capacity returns how many seats the feature has on the third-party server, including any overdraft seats in use. If
// the server has reported no total, capacity returns the seat count that Seatkeeper already has.
func (f *feature) capacity(ours int) int {
	if f.listed == nil || f.listed.Total == report.NoTotal {
		return ours
	}
	return max(f.listed.Total, f.listed.InUse)
}

// counts returns the seat counts that the mirror's license should have.
func (m *Mirror) counts(v *view) map[string]int {
	counts := map[string]int{}
	for name, f := range m.mirrored(v) {
		if n := f.capacity(v.licensed[name]); n > 0 {
			counts[name] = n
		}
	}
	return counts
}

// reservations returns how many seats of each feature must be withheld from jobs.
func (m *Mirror) reservations(v *view) map[string]int32 {
	seats := map[string]int32{}
	for name, f := range m.mirrored(v) {
		ours := v.total[name]
		theirs := f.capacity(ours)
		all := min(max(ours, theirs), lease.MaxCount)
		if time.Since(f.seen) >= m.cfg.Stale {
			seats[name] = int32(all)
		} else if f.listed != nil {
			n := max(0, ours-theirs) + f.listed.Reserved + theirs*m.cfg.Headroom/100
			for _, o := range f.external {
				n += o.Count
			}
			seats[name] = int32(min(n, all))
		}
	}
	return seats
}

// reserve sends changed reservations to the cluster, and updates the mirror's copy of the cluster state. If no seat
// counts are given, it only fetches the current reservations.
func (m *Mirror) reserve(ctx context.Context, v *view, seats map[string]int32) error {
	maps.DeleteFunc(seats, func(name string, n int32) bool { return v.reserved[name] == n })
	if seats != nil && len(seats) == 0 {
		return nil
	}
	answer, err := pb.NewPoliciesClient(m.cfg.Client).PolicyReserve(ctx, &pb.PolicyReserveRequest{Tenant: m.tenant, Mirror: m.cfg.Name, Seats: seats})
	v.reserved = answer.GetSeats()
	return err
}
