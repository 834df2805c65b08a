//go:build linux

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/node"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// yearsAhead is longer than the retention of usage records.
const yearsAhead = 3 * 365 * 24 * time.Hour

// datedTenant has a feature that expires in a year and a perpetual one. No worker uses it.
type datedTenant struct {
	*attempt
	client *client.Client
	leases []uint64 // the leases that have ended, each of which must have a usage record
}

// allClocksJump sets the wall clocks of all nodes years ahead, and later corrects them. The cluster must ignore the jump
// if the nodes keep running, and an administrator takes it back if they restart. Afterward, a license that would have
// expired must grant seats, and no usage record may be missing.
func allClocksJump(restart bool) func(context.Context, *attempt) (*active, error) {
	return func(_ context.Context, a *attempt) (*active, error) {
		if len(a.free) < len(a.Cluster.Nodes) {
			return nil, errNotNow
		}
		d := &datedTenant{attempt: a}
		alarm := "while the nodes were running"
		f := &active{noMajority: restart, make: func(ctx context.Context) (err error) {
			if d.client, err = a.admin(); err != nil {
				return err
			}
			if err := errors.Join(d.install(ctx), d.useSeat(ctx, "expiring"), d.moveClocks(restart)); err != nil {
				return err
			}
			if restart {
				return errors.Join(d.waitForDate(ctx, yearsAhead, ""), d.useSeat(ctx, "perpetual"))
			}
			return errors.Join(d.waitForDate(ctx, 0, alarm), d.useSeat(ctx, "expiring"))
		}, end: func(ctx context.Context) (bool, string, error) {
			var errs []error
			for _, x := range a.Cluster.Nodes {
				errs = append(errs, x.Bend(node.Clock{}))
			}
			if d.client == nil {
				return false, "", errors.Join(errs...)
			}
			defer d.client.Close(ctx)
			if restart {
				errs = append(errs, d.waitForDate(ctx, yearsAhead, "is ahead of the nodes' clocks"), d.confirmToday(ctx))
			}
			err := errors.Join(append(errs, d.waitForDate(ctx, 0, ""), d.useSeat(ctx, "expiring"), d.checkRecords(ctx))...)
			return err == nil, fmt.Sprintf("all %d leases from before, during and after the jump have usage records", len(d.leases)), err
		}}
		return f.on(a.Cluster.Nodes, nil), nil
	}
}

func (d *datedTenant) moveClocks(restart bool) (err error) {
	if restart {
		for _, x := range d.Cluster.Nodes {
			err = errors.Join(err, x.Stop())
		}
	}
	for _, x := range d.Cluster.Nodes { // a node first compares its clocks a second after it has started
		err = errors.Join(err, x.Start(), x.Bend(node.Clock{Jump: yearsAhead}))
	}
	return err
}

// retry repeats a step until it succeeds, and returns its last error if that takes too long.
func retry(ctx context.Context, step func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	for {
		err := step(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			return err
		}
	}
}

func (d *datedTenant) install(ctx context.Context) error {
	signed, err := d.Cluster.Sign(d.name, d.name, []node.Pool{
		{Feature: "expiring", Count: 9, Lifespan: 2 * time.Second, Grace: time.Second, Expiry: time.Now().AddDate(1, 0, 0).Format(time.DateOnly)},
		{Feature: "perpetual", Count: 9, Lifespan: 2 * time.Second, Grace: time.Second},
	})
	if err != nil {
		return err
	}
	return retry(ctx, func(ctx context.Context) error {
		_, err := d.client.Cluster().LicenseApply(ctx, &pb.LicenseApplyRequest{File: signed, Replace: true})
		return err
	})
}

// useSeat checks a seat out and in.
func (d *datedTenant) useSeat(ctx context.Context, feature string) error {
	return retry(ctx, func(ctx context.Context) error {
		got, err := d.client.Seats().Checkout(ctx, &pb.CheckoutRequest{Tenant: d.name, User: "admin", Host: "spare", Items: []*pb.Item{{Feature: feature}}})
		if err != nil {
			return fmt.Errorf("check out %s: %w", feature, err)
		}
		d.leases = append(d.leases, got.Leases[0].Id)
		_, err = d.client.Seats().Checkin(ctx, &pb.CheckinRequest{SessionId: got.Session.Id, SessionSecret: got.Session.Secret, Incarnation: got.Session.Incarnation, Close: true})
		return err
	})
}

// waitForDate waits until the cluster's date has the given error, and the cluster raises the given alarm about it or none.
func (d *datedTenant) waitForDate(ctx context.Context, dateError time.Duration, alarm string) error {
	return retry(ctx, func(ctx context.Context) error {
		status, err := d.client.Cluster().Status(ctx, &pb.StatusRequest{})
		if err != nil {
			return err
		}
		date, err := time.Parse(time.RFC3339, status.Calendar)
		alarms := ""
		for _, a := range status.ActiveAlarms {
			alarms += a.Text + "; "
		}
		alarmed := strings.Contains(alarms, "confirm-date")
		if (time.Until(date)-dateError).Abs() > time.Hour || !strings.Contains(alarms, alarm) || alarmed != (alarm != "") {
			return errors.Join(err, fmt.Errorf("the cluster's date is %s, with the alarms %q; want an error of %v and the alarm %q", status.Calendar, alarms, dateError, alarm))
		}
		return nil
	})
}

func (d *datedTenant) confirmToday(ctx context.Context) error {
	return retry(ctx, func(ctx context.Context) error {
		_, err := d.client.Cluster().ConfirmDate(ctx, &pb.ConfirmDateRequest{Date: time.Now().Format(time.DateOnly)})
		return err
	})
}

func (d *datedTenant) checkRecords(ctx context.Context) error {
	return retry(ctx, func(ctx context.Context) error {
		usage, err := d.client.Cluster().Usage(ctx, &pb.UsageRequest{Tenant: d.name})
		for _, id := range d.leases {
			if !slices.ContainsFunc(usage.GetRecords(), func(r *pb.UsageRecord) bool { return r.LeaseId == id }) {
				return errors.Join(err, fmt.Errorf("lease %d has no usage record", id))
			}
		}
		return nil
	})
}
