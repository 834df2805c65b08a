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
	local        []string // the gate IDs that are known to belong to this Kubernetes cluster
}

// The bookings method returns all bookings of the gate name by namespace, sorted by ID.
func (f orphanFinder) bookings(ctx context.Context) (map[string][]*pb.Booking, error) {
	all, _, err := listSeats(ctx, f.queue, f.tenant)
	byNamespace := map[string][]*pb.Booking{}
	for _, b := range slices.SortedFunc(maps.Values(all), func(a, b *pb.Booking) int { return cmp.Compare(a.Id, b.Id) }) {
		if id, ok := parseBookingID(b.Id); ok && hasName(id.gate, f.name) {
			byNamespace[id.namespace] = append(byNamespace[id.namespace], b)
		}
	}
	return byNamespace, err
}

// addLeases adds the ID that the gate would have with each Lease, because the command does not know which one it used.
func (f *orphanFinder) addLeases(ctx context.Context) error {
	_, err := list(ctx, f.kube, leaseKind, "", func(l *kubeLease) { f.local = append(f.local, gateID(f.name, l.Metadata.UID)) })
	return err
}

// The orphans method returns those of a namespace's bookings that no pod can use, and those of which nothing shows that they
// belong to this Kubernetes cluster. It lists the Jobs before the pods, so that it does not miss the last pods of a Job that
// stops meanwhile.
func (f orphanFinder) orphans(ctx context.Context, namespace string, bookings []*pb.Booking) (orphans, foreign []*pb.Booking, err error) {
	live := map[string]bool{} // by UID; false for a pod or Job that has finished
	if slices.ContainsFunc(bookings, func(b *pb.Booking) bool { return strings.HasPrefix(b.Id, jobPrefix) }) {
		_, err := list(ctx, f.kube, jobKind, namespace, func(j *job) { live[j.Metadata.UID] = !j.stopped() })
		if err != nil {
			return nil, nil, fmt.Errorf("cannot list the Jobs of the namespace %s: %w", namespace, err)
		}
	}
	_, err = list(ctx, f.kube, anyPodKind, namespace, func(p *pod) {
		live[p.Metadata.UID] = !p.ended()
		if shared, ok := parseBookingID(p.Metadata.Annotations[bookingKey]); ok && !p.ended() {
			live[shared.uid] = true
		}
	})
	if err != nil {
		return nil, nil, fmt.Errorf("cannot list the pods of the namespace %s: %w", namespace, err)
	}
	for _, b := range bookings {
		id, _ := parseBookingID(b.Id)
		switch running, here := live[id.uid]; {
		case running:
		case here || slices.Contains(f.local, id.gate):
			orphans = append(orphans, b)
		default:
			foreign = append(foreign, b)
		}
	}
	return orphans, foreign, nil
}

// The cancel method revokes no leases, so that no program loses its seats if --include names a gate that is still in use.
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
	finder := orphanFinder{c.kube, c.queue, c.name, c.tenant, []string{c.id}}
	warned := map[string]bool{}
	for sleep.For(ctx, sweepInterval) == nil {
		byNamespace, _ := finder.bookings(ctx) // the gates of the listed namespaces report a failure of Seatkeeper
		for namespace, bookings := range byNamespace {
			if slices.Contains(c.namespaces, namespace) || !slices.ContainsFunc(bookings, c.booked) {
				continue
			}
			orphans, _, err := finder.orphans(ctx, namespace, bookings)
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

// The booked method reports whether a booking has this gate's ID.
func (c *controller) booked(b *pb.Booking) bool {
	id, _ := parseBookingID(b.Id)
	return id.gate == c.id
}

func orphansCommand(a *cli.App) *cobra.Command {
	var o options
	var cancel bool
	var include []string
	cmd := &cobra.Command{
		Use:   "orphans --name NAME [--cancel]",
		Short: "List or cancel the bookings of pods and Jobs that have finished or are gone",
		Long: `Compares the bookings of a gate with the pods and Jobs of its Kubernetes cluster,
and lists the bookings that no pod can use. Run it after you have removed a gate,
or changed its name, tenant, namespaces or Lease. Set --name and --tenant to the
values that the bookings were made with.

The command needs Kubernetes permissions to list pods, Jobs and Leases. A
booking belongs to this Kubernetes cluster if its pod, its Job or its gate's
Lease is there. The command only warns about other bookings, unless you pass
their gate ID, the second part of the booking's ID, to --include.
Canceling a booking does not revoke any leases.`,
		Example: `  seatkeeper gate orphans --name farm --server http://127.0.0.1:8001
  seatkeeper gate orphans --name farm --server http://127.0.0.1:8001 --cancel`,
		Annotations: cli.Traits(cli.PerTenant),
		Args:        cobra.NoArgs,
		RunE:        func(cmd *cobra.Command, _ []string) error { return o.listOrphans(cmd.Context(), a, include, cancel) },
	}
	cmd.Flags().StringVar(&o.name, "name", "", "name of the gate that made the bookings")
	cmd.Flags().StringSliceVar(&o.namespaces, "namespace", nil, "namespaces to check, comma separated (default all)")
	cmd.Flags().StringSliceVar(&include, "include", nil, "gate IDs to treat as this Kubernetes cluster's, comma separated, such as farm.1f0c9a2e")
	cmd.Flags().BoolVar(&cancel, "cancel", false, "cancel the listed bookings")
	o.addServerFlags(cmd)
	return cmd
}

// listOrphans prints the orphaned bookings, and cancels them if asked to. A namespace that it cannot read is an error,
// but does not stop the others.
func (o options) listOrphans(ctx context.Context, a *cli.App, include []string, cancel bool) error {
	if err := o.checkName(); err != nil {
		return err
	}
	for _, id := range include {
		if !hasName(id, o.name) {
			return cli.Usagef("invalid --include %.80q: use the ID of a gate named %s, such as %s", id, o.name, gateID(o.name, "1f0c9a2e"))
		}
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
		finder := orphanFinder{kube, conn.Client.Queue(), o.name, tenant, include}
		byNamespace, err := finder.bookings(ctx)
		if err != nil {
			return cli.APIError(err)
		}
		if len(byNamespace) == 0 {
			a.Warnf("no booking belongs to a gate named %s", o.name)
		} else if err := finder.addLeases(ctx); err != nil {
			a.Warnf("cannot list the Leases, so the bookings of deleted pods and Jobs need --include: %v", err)
		}
		var all []*pb.Booking
		var unreadable error
		for _, namespace := range slices.Sorted(maps.Keys(byNamespace)) {
			if len(o.namespaces) > 0 && !slices.Contains(o.namespaces, namespace) {
				continue
			}
			orphans, foreign, err := finder.orphans(ctx, namespace, byNamespace[namespace])
			for _, b := range foreign {
				id, _ := parseBookingID(b.Id)
				a.Warnf("skipped %s because it may belong to another Kubernetes cluster; if no other cluster uses it, add --include %s", b.Id, id.gate)
			}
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
