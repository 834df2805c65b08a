package fsm

import (
	"slices"

	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// AcceptVersion is the first log version in which an item can say which pools it accepts.
const AcceptVersion = 5

func toItem(it lease.Item) *logv1.Item {
	return &logv1.Item{Feature: it.Feature, Version: it.Version, Count: int64(it.Count), Keys: it.Accept.Keys, Bound: it.Accept.Bound, Variant: it.Accept.Variant}
}

func fromItem(x *logv1.Item) lease.Item {
	return lease.Item{Feature: x.GetFeature(), Version: x.GetVersion(), Count: int(x.GetCount()),
		Accept: lease.Accept{Keys: x.GetKeys(), Bound: x.GetBound(), Variant: x.GetVariant()}}
}

// restricted reports whether a command with these items needs the kind that AcceptVersion added.
func restricted(items ...lease.Item) bool {
	return slices.ContainsFunc(items, func(it lease.Item) bool { return it.Accept != lease.Accept{} })
}

// WithoutVerifiedAccept adapts a command to a cluster below AcceptVersion. SDKs send their vendor's keys with every request,
// and must keep working during a rolling upgrade. They check those keys in the license proof anyway, so the cluster can
// ignore them. Any other restriction remains, and the command is refused until the upgrade is complete.
func WithoutVerifiedAccept(cmd lease.Command) lease.Command {
	strip := func(items ...lease.Item) []lease.Item {
		items = slices.Clone(items)
		for i := range items {
			if a := &items[i].Accept; *a == a.Verified() {
				*a = lease.Accept{}
			}
		}
		return items
	}
	switch c := cmd.(type) {
	case lease.Checkout:
		c.Items = strip(c.Items...)
		return c
	case lease.Borrow:
		c.Item = strip(c.Item)[0]
		return c
	}
	return cmd
}
