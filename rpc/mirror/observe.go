package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/seatkeeper/seatkeeper/rpc/mirror/report"
	"github.com/seatkeeper/seatkeeper/rpc/mirrors"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// observation holds a usage report from the third-party server, and the leases and bookings that Seatkeeper had granted
// at the same time. Both maps are keyed by the feature's name in Seatkeeper.
type observation struct {
	features map[string]*report.Feature
	grants   map[string]map[grant]int
	err      error
}

// observe fetches a usage report. observe lists Seatkeeper's leases and bookings both before and after it fetches the
// report. Otherwise a job that starts or finishes during the fetch could be mistaken for an external checkout. observe
// reads no mutable fields of the Mirror, so it can run in a separate goroutine.
func (m *Mirror) observe(ctx context.Context, known []string) *observation {
	o := &observation{grants: map[string]map[grant]int{}}
	if o.err = m.addGrants(ctx, o, known); o.err != nil {
		return o
	}
	if o.features, o.err = m.read(ctx); o.err == nil {
		o.err = m.addGrants(ctx, o, slices.Collect(maps.Keys(o.features)))
	}
	return o
}

func (m *Mirror) read(ctx context.Context) (map[string]*report.Feature, error) {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.Stale/2)
	defer cancel()
	data, err := m.cfg.Read(ctx)
	if err != nil {
		return nil, err
	}
	r, err := report.Parse(m.cfg.Format, data)
	if err != nil {
		return nil, err
	}
	features := map[string]*report.Feature{}
	if m.cfg.Format == report.List && m.cfg.SignerKey == "" { // a list may omit unused features
		for _, name := range m.cfg.Features {
			features[m.cfg.Prefix+name] = &report.Feature{Total: report.NoTotal}
		}
	}
	for name, f := range r.Features {
		if m.selects(m.cfg.Prefix + name) {
			features[m.cfg.Prefix+name] = f
		}
	}
	return features, nil
}

func (m *Mirror) addGrants(ctx context.Context, o *observation, features []string) error {
	add := func(feature string, g grant, seats int32) {
		if o.grants[feature] == nil {
			o.grants[feature] = map[grant]int{}
		}
		o.grants[feature][g] = max(o.grants[feature][g], int(seats))
	}
	for page := (&pb.BookingListRequest{Tenant: m.tenant}); ; {
		answer, err := m.cfg.Client.Queue().BookingList(ctx, page)
		if err != nil {
			return err
		}
		for _, b := range answer.Bookings {
			for _, it := range b.Items {
				add(it.Feature, grant{"booking " + b.Id, b.User, b.Host}, it.Count-it.Used)
			}
		}
		if page.PageToken = answer.NextPageToken; page.PageToken == "" {
			break
		}
	}
	_, inUse, err := m.pools(ctx)
	if err != nil {
		return err
	}
	for _, feature := range features {
		if inUse[feature] == 0 {
			continue
		}
		leases, err := m.leases(ctx, &pb.LeasesRequest{Feature: feature})
		if err != nil {
			return err
		}
		for _, l := range leases {
			if l.InstanceId != mirrors.Project(m.cfg.Name) {
				add(feature, grant{fmt.Sprint("charge ", l.Charge), l.User, l.Host}, l.Count)
			}
		}
	}
	return nil
}

// pools returns the total seats and the seats in use for each feature that has a seat limit.
func (m *Mirror) pools(ctx context.Context) (total, inUse map[string]int, err error) {
	status, err := m.cfg.Client.Cluster().Status(ctx, &pb.StatusRequest{Tenant: m.tenant})
	total, inUse = map[string]int{}, map[string]int{}
	for _, p := range status.GetPools() {
		if !p.Uncounted {
			total[p.Feature] += int(p.Total + p.OverdraftAllowed)
			inUse[p.Feature] += int(p.InUse)
		}
	}
	return total, inUse, err
}

func (m *Mirror) leases(ctx context.Context, filter *pb.LeasesRequest) (all []*pb.LeaseEntry, err error) {
	for filter.Tenant = m.tenant; ; {
		answer, err := m.cfg.Client.Cluster().Leases(ctx, filter)
		if err != nil {
			return nil, err
		}
		all = append(all, answer.Leases...)
		if filter.PageToken = answer.NextPageToken; filter.PageToken == "" {
			return all, nil
		}
	}
}
