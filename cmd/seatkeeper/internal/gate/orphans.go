package gate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	"github.com/seatkeeper/seatkeeper/internal/sleep"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// sweepInterval is how often the gate looks for orphaned bookings in the namespaces that it does not watch.
const sweepInterval = time.Minute

// An orphanFinder finds the bookings of one gate name whose pods or Jobs have finished or are gone.
type orphanFinder struct {
	kube         *kubernetes
	queue        pb.QueueClient
	name, tenant string
}

// The bookings method returns all bookings of the gate name by namespace, sorted by ID.
func (f orphanFinder) bookings(ctx context.Context) (map[string][]*pb.Booking, error) {
	all, _, err := listSeats(ctx, f.queue, f.tenant)
	byNamespace := map[string][]*pb.Booking{}
	for _, b := range slices.SortedFunc(maps.Values(all), func(a, b *pb.Booking) int { return cmp.Compare(a.Id, b.Id) }) {
		if id, ok := parseBookingID(b.Id); ok && id.gate == f.name {
			byNamespace[id.namespace] = append(byNamespace[id.namespace], b)
		}
	}
	return byNamespace, err
}

// The orphans method returns those of a namespace's bookings that no pod can use. It lists the Jobs before the pods, so
// that it does not miss the last pods of a Job that stops meanwhile.
func (f orphanFinder) orphans(ctx context.Context, namespace string, bookings []*pb.Booking) ([]*pb.Booking, error) {
	live := map[string]bool{} // by UID
	if slices.ContainsFunc(bookings, func(b *pb.Booking) bool { return strings.HasPrefix(b.Id, jobPrefix) }) {
		_, err := list(ctx, f.kube, jobKind, namespace, func(j *job) { live[j.Metadata.UID] = !j.stopped() })
		if err != nil {
			return nil, fmt.Errorf("cannot list the Jobs of the namespace %s: %w", namespace, err)
		}
	}
	_, err := list(ctx, f.kube, podKind, namespace, func(p *pod) {
		if p.ended() {
			return
		}
		live[p.Metadata.UID] = true
		if shared, ok := parseBookingID(p.Metadata.Annotations[bookingKey]); ok {
			live[shared.uid] = true
		}
	})
	if err != nil {
		return nil, fmt.Errorf("cannot list the pods of the namespace %s: %w", namespace, err)
	}
	return slices.DeleteFunc(slices.Clone(bookings), func(b *pb.Booking) bool {
		id, _ := parseBookingID(b.Id)
		return live[id.uid]
	}), nil
}

// The cancel method revokes no leases, so that no program loses its seats if the name is another Kubernetes cluster's.
func (f orphanFinder) cancel(ctx context.Context, orphans []*pb.Booking) error {
	for _, b := range orphans {
		_, err := f.queue.BookingCancel(ctx, &pb.BookingCancelRequest{Tenant: b.Tenant, Id: b.Id})
		if ignoreUnknownBooking(err) != nil {
			return err
		}
	}
	return nil
}

// The sweep method cancels orphaned bookings in the namespaces that are not in the gate's list, until ctx is canceled.
func (c *controller) sweep(ctx context.Context) {
	finder := orphanFinder{c.kube, c.queue, c.name, c.tenant}
	warned := map[string]bool{}
	for sleep.For(ctx, sweepInterval) == nil {
		byNamespace, _ := finder.bookings(ctx) // the gates of the listed namespaces report a failure of Seatkeeper
		for namespace, bookings := range byNamespace {
			if slices.Contains(c.namespaces, namespace) {
				continue
			}
			orphans, err := finder.orphans(ctx, namespace, bookings)
			if err == nil {
				err = finder.cancel(ctx, orphans)
			}
			switch {
			case err == nil && len(orphans) > 0:
				c.log.Info("orphaned bookings canceled", "namespace", namespace, "bookings", len(orphans))
			case err != nil && ctx.Err() == nil && !warned[namespace]:
				warned[namespace] = true
				c.log.Warn("cannot release the seats of a namespace that is not listed; unless another gate watches it, run `seatkeeper gate orphans --cancel`",
					"namespace", namespace, "error", err)
			}
		}
	}
}

func orphansCommand(a *cli.App) *cobra.Command {
	var o options
	var cancel bool
	cmd := &cobra.Command{
		Use:   "orphans --name NAME [--cancel]",
		Short: "List or cancel the bookings of pods and Jobs that have finished or are gone",
		Long: `Compares the bookings of a gate with the pods and Jobs of its Kubernetes cluster,
and lists the bookings that no pod can use. Run it after you have removed a gate,
or changed its name, tenant or namespaces. Set --name and --tenant to the values
that the bookings were made with.

The command needs Kubernetes permissions to list pods and Jobs. Make sure that
--server is the gate's Kubernetes cluster, or all of its bookings seem orphaned.
Canceling a booking does not revoke any leases.`,
		Example: `  seatkeeper gate orphans --name farm --server http://127.0.0.1:8001
  seatkeeper gate orphans --name farm --server http://127.0.0.1:8001 --cancel`,
		Annotations: cli.Traits(cli.PerTenant),
		Args:        cobra.NoArgs,
		RunE:        func(cmd *cobra.Command, _ []string) error { return o.listOrphans(cmd.Context(), a, cancel) },
	}
	cmd.Flags().StringVar(&o.name, "name", "", "name of the gate that made the bookings")
	cmd.Flags().StringSliceVar(&o.namespaces, "namespace", nil, "namespaces to check, comma separated (default all)")
	cmd.Flags().BoolVar(&cancel, "cancel", false, "cancel the listed bookings")
	o.addServerFlags(cmd)
	return cmd
}

// listOrphans prints the orphaned bookings, and cancels them if asked to. A namespace that it cannot read is an error,
// but does not stop the others.
func (o options) listOrphans(ctx context.Context, a *cli.App, cancel bool) error {
	if err := o.checkName(); err != nil {
		return err
	}
	kube, err := o.apiServer(a)
	if err != nil {
		return err
	}
	return a.WithConn(func(conn *cli.Conn) error {
		tenant, err := cli.OwnTenant(ctx, a, conn)
		if err != nil {
			return err
		}
		finder := orphanFinder{kube, conn.Client.Queue(), o.name, tenant}
		byNamespace, err := finder.bookings(ctx)
		if err != nil {
			return cli.APIError(err)
		}
		if len(byNamespace) == 0 {
			a.Warnf("no booking belongs to a gate named %s", o.name)
		}
		var all []*pb.Booking
		var unreadable error
		for _, namespace := range slices.Sorted(maps.Keys(byNamespace)) {
			if len(o.namespaces) > 0 && !slices.Contains(o.namespaces, namespace) {
				continue
			}
			orphans, err := finder.orphans(ctx, namespace, byNamespace[namespace])
			all, unreadable = append(all, orphans...), errors.Join(unreadable, err)
		}
		if cancel {
			if err := finder.cancel(ctx, all); err != nil {
				return cli.APIError(err)
			}
		}
		err = a.Print(&pb.BookingListResponse{Bookings: all}, func(t *cli.Table) { view.DrawBookings(t, all) })
		return cmp.Or(err, unreadable)
	})
}
