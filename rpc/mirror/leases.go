package mirror

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/mirrors"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// releaseDeparted checks in the leases of external checkouts that have ended. It also releases the leases and
// reservations of features that are no longer mirrored. The sessions of those leases are left open, because a closed
// session ID cannot be used again.
func (m *Mirror) releaseDeparted(ctx context.Context, v *view) error {
	mirrored, wanted := m.mirrored(v), m.sessions()
	for session, l := range v.held {
		if f := mirrored[l.Feature]; f != nil && (f.listed == nil || wanted[session]) {
			continue
		}
		_, err := m.cfg.Client.Seats().Checkin(ctx, &pb.CheckinRequest{Tenant: m.tenant, SessionId: session, SessionSecret: m.sessionSecret()})
		if client.ReasonOf(err) == lease.Forbidden { // a process with a different secret created the session
			_, err = m.cfg.Client.Cluster().Kill(ctx, &pb.KillRequest{Tenant: m.tenant, LeaseIds: []uint64{l.Id}})
		}
		if reason := client.ReasonOf(err); err != nil && reason != lease.SessionUnknown && reason != lease.TooSoon {
			return err
		}
		delete(v.held, session)
	}
	ended := map[string]int32{}
	for name := range v.reserved {
		if mirrored[name] == nil && v.licensed[name] == 0 {
			ended[name] = 0
		}
	}
	return m.reserve(ctx, v, ended)
}

// renew sends a heartbeat for all the mirror's leases. renew ignores the result for each session, because the next sync
// detects any lease that was lost.
func (m *Mirror) renew(ctx context.Context, v *view) error {
	for sessions := range slices.Chunk(slices.Collect(maps.Keys(v.held)), lease.MaxRenewMany) {
		ids, err := hex.DecodeString(strings.Join(sessions, ""))
		if err != nil {
			return err
		}
		secrets := []byte(strings.Repeat(m.sessionSecret(), len(sessions)))
		if _, err := m.cfg.Client.Seats().RenewBatch(ctx, &pb.RenewBatchRequest{Tenant: m.tenant, SessionIds: ids, SessionSecrets: secrets}); err != nil {
			return err
		}
	}
	return nil
}

// checkOutMissing creates a Seatkeeper lease for each external checkout that does not have one yet. If the work takes
// longer than syncInterval, the rest is left to the next sync, so that the mirror publishes its status on time. Until
// their leases exist, the seats of external checkouts are protected by a reservation.
func (m *Mirror) checkOutMissing(ctx context.Context, v *view, problems map[string]string) error {
	begun := time.Now()
	for name, f := range m.mirrored(v) {
		var seatless []string
		for _, o := range f.external {
			if v.held[o.session] != nil || v.total[name] == 0 || time.Since(begun) > syncInterval {
				continue
			}
			err := m.checkout(ctx, name, o)
			refusal, _ := errors.AsType[*client.Error](err)
			switch client.ReasonOf(err) {
			case lease.NoSeats, lease.ReservedForOthers, lease.TooManyRequested:
				seatless = append(seatless, fmt.Sprintf("%s (%d)", o.Name(), o.Count))
			case lease.Excluded, lease.NotIncluded, lease.MaxReached, lease.SessionsExceeded:
				problems["refused/"+name] = fmt.Sprintf("the seats that %s holds on the third-party server are reserved, but no lease could be checked out for them: %s", o.Name(), refusal.Message)
			default:
				if err != nil {
					return err
				}
			}
		}
		if len(seatless) > 0 {
			problems["outsider/"+name] = fmt.Sprintf("feature %s: no more seats are granted until some are released, because seats granted to jobs were checked out on the third-party server by %s", name, strings.Join(seatless, ", "))
		}
	}
	return nil
}

// checkout creates the Seatkeeper lease that represents an external checkout. A preview is sent first, because a
// refused checkout would be recorded as a denial although the user has a seat on the third-party server.
func (m *Mirror) checkout(ctx context.Context, feature string, o externalHolder) error {
	items, project := []*pb.Item{{Feature: feature, Count: int32(o.Count)}}, mirrors.Project(m.cfg.Name)
	preview, err := m.cfg.Client.Seats().Preview(ctx, &pb.PreviewRequest{Tenant: m.tenant, Items: items,
		User: o.User, Host: o.Host, Display: o.Display, Project: project})
	if err != nil {
		return err
	}
	for _, it := range preview.Items {
		if !it.Granted {
			return &client.Error{Reason: lease.Reason(it.Reason), Message: it.Message}
		}
	}
	_, err = m.cfg.Client.Seats().Checkout(ctx, &pb.CheckoutRequest{Tenant: m.tenant, Items: items,
		User: o.User, Host: o.Host, Display: o.Display, Project: project, InstanceId: project, SessionId: o.session, SessionSecret: m.sessionSecret()})
	return err
}
