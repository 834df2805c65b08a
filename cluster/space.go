package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Limits of disk space.
const (
	// DefaultLowPercent and DefaultLowMiB: a disk is nearly full while less than both is free. On a
	// small disk the share says that early enough; 4 GiB are several times what the largest state
	// takes with its snapshots and log, and last for weeks of heartbeats and check-ins.
	DefaultLowPercent = 10
	DefaultLowMiB     = 4096
	// MinLowMiB is well above spaceToStart: a node is to hand over while it can still write.
	MinLowMiB = 16
	// MaxLowMiB is more than any disk has: the share alone counts then.
	MaxLowMiB = 1 << 30
	// spaceLast is the part of the above that is kept for heartbeats and check-ins.
	spaceLast = 0.25
	// spaceClear times as much must be free for a disk to have space again, so that alarms do not
	// come and go.
	spaceClear = 1.2
	// spaceInterval is how often the disk is looked at.
	spaceInterval = time.Second
	// spaceRest is the least between two times that a node hands leadership over for want of space:
	// by then all have heard how full the other disks are, and it does not come back at once.
	spaceRest = 30 * time.Second
	// spaceToStart is the least a node starts with: an entry of 512 KiB is copied a few
	// times on its way to the disk. Starting with less would only end at the first write.
	spaceToStart = 8 << 20
)

// LowSpace is when the disk of the data directory counts as nearly full: while a smaller share of
// it and fewer bytes are free.
type LowSpace struct{ Percent, MiB int }

// fullness is how near a disk is to its end.
type fullness int32

const (
	hasSpace   fullness = iota
	nearlyFull          // below LowSpace
	full                // below spaceLast of it
)

// classify returns how full a disk is. It leaves the level that it was at only with spaceClear to
// spare.
func (l LowSpace) classify(was fullness, free, total uint64) fullness {
	below := func(level fullness, part float64) bool {
		if was >= level {
			part *= spaceClear
		}
		return float64(free) < part*float64(l.MiB)*(1<<20) && float64(free) < part*float64(l.Percent)/100*float64(total)
	}
	switch {
	case below(full, spaceLast):
		return full
	case below(nearlyFull, 1):
		return nearlyFull
	}
	return hasSpace
}

// Lacks reports whether a disk is nearly full.
func (l LowSpace) Lacks(free, total uint64) bool {
	return l.classify(hasSpace, free, total) != hasSpace
}

// fullError is returned for what takes seats while disks are nearly full. It is an
// ErrOverloaded to callers.
type fullError struct{ why string }

func (e *fullError) Error() string {
	return e.why + ": no new checkouts, borrowed seats or bookings until there is space; heartbeats and check-ins go on"
}

func (e *fullError) Is(target error) bool { return target == ErrOverloaded }

// checkSpaceToStart refuses a disk that could not take the first entries.
func checkSpaceToStart(dir string, measure func(dir string) (free, total uint64, err error)) error {
	free, _, err := measure(dir)
	if err != nil {
		return fmt.Errorf("free space of data directory %s cannot be read: %w", dir, err)
	}
	if free < spaceToStart {
		return fmt.Errorf("disk of data directory %s is full: %d KiB free, at least %d KiB are needed; free space, then start again", dir, free>>10, spaceToStart>>10)
	}
	return nil
}

// watchSpace looks at the disk until ctx ends. A hung disk leaves one waiter behind and
// costs nothing else.
func (n *Node) watchSpace(ctx context.Context) {
	type result struct {
		free, total uint64
		err         error
	}
	ticker := time.NewTicker(spaceInterval)
	defer ticker.Stop()
	answers := make(chan result, 1)
	asked := false
	var handed time.Time // when leadership was last handed over
	for {
		if !asked {
			asked = true
			n.waiters.Go(func() {
				free, total, err := n.cfg.DiskSpace(n.cfg.DataDir)
				answers <- result{free, total, err}
			})
		}
		select {
		case r := <-answers:
			asked = false
			if r.err == nil && r.total > 0 {
				n.updateDiskAlarm(r.free, r.total)
			}
			disks := n.disks()
			n.full.Store(spaceRefusal(n.configuration().Servers, disks))
			if to := n.voterWithSpace(disks); to != "" && time.Since(handed) >= spaceRest {
				handed = time.Now()
				n.leaveForSpace(ctx, to)
			}
			select {
			case <-ticker.C:
			case <-ctx.Done():
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// updateDiskAlarm raises or ends this node's alarm.
func (n *Node) updateDiskAlarm(free, total uint64) {
	share := float64(free) / float64(total)
	n.metrics.diskFree.Set(share)
	low := *n.lowSpace.Load()
	was := fullness(n.disk.Load())
	is := low.classify(was, free, total)
	n.disk.Store(int32(is))
	switch {
	case was == hasSpace && is != hasSpace:
		n.metrics.diskAlarm.Set(1)
		n.log.Error("disk nearly full: this node leads only where no other has space; free space or enlarge the disk",
			"data_dir", n.cfg.DataDir, "free_mib", free>>20, "free_percent", int(share*100), "low_mib", low.MiB, "low_percent", low.Percent)
	case was != hasSpace && is == hasSpace:
		n.metrics.diskAlarm.Set(0)
		n.log.Info("disk has space again", "data_dir", n.cfg.DataDir, "free_mib", free>>20, "free_percent", int(share*100))
	}
}

// SetLowSpace changes when the disk counts as nearly full, from the next look at it on.
func (n *Node) SetLowSpace(l LowSpace) { n.lowSpace.Store(&l) }

// spaceRefusal says why a leader must refuse what takes seats, nil if it need not. A nearly full disk
// still takes entries, so a leader that has one goes on until a voter with space leads in its place.
// Refused is only
//   - where no voter that lives has space, for then nobody could take over, and
//   - where so many voters are at their last reserve that the others are no majority: when those
//     disks are full nothing can be committed, and that must not come before its time.
//
// What is left is for heartbeats, check-ins and expirations, which go on.
func spaceRefusal(servers []raft.Server, disks map[string]fullness) *fullError {
	voters, space, spent := 0, 0, 0
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		switch disk, lives := disks[string(s.ID)]; {
		case lives && disk == hasSpace:
			space++
		case disk == full:
			spent++
		}
	}
	switch {
	case voters == 0:
		return nil
	case space == 0:
		return &fullError{"the disks of all nodes that could lead are nearly full"}
	case voters-spent < majority(voters):
		return &fullError{"the disks of most nodes are full"}
	}
	return nil
}

// disks returns how full each living member reports its disk to be.
func (n *Node) disks() map[string]fullness {
	disks := map[string]fullness{}
	if n.gossip == nil { // without gossip all count as alive
		for id := range n.servers() {
			disks[id] = hasSpace
		}
	}
	for _, m := range n.gossiped() {
		switch {
		case m.DiskFull:
			disks[m.ID] = full
		case m.DiskLow:
			disks[m.ID] = nearlyFull
		default:
			disks[m.ID] = hasSpace
		}
	}
	disks[n.id] = fullness(n.disk.Load())
	return disks
}

// voterWithSpace returns the voter with space that has most of the log, if this node leads on a nearly
// full disk.
func (n *Node) voterWithSpace(disks map[string]fullness) (id string) {
	if !n.Leading() || disks[n.id] == hasSpace || n.restoring.Load() {
		return ""
	}
	var most uint64
	for _, s := range n.configuration().Servers {
		disk, lives := disks[string(s.ID)]
		if s.Suffrage != raft.Voter || !lives || disk != hasSpace || !n.inContact(string(s.ID)) {
			continue
		}
		if has := n.acks.Index(s.ID, n.raft.CurrentTerm()); id == "" || has > most {
			id, most = string(s.ID), has
		}
	}
	return id
}

// leaveForSpace hands leadership to a voter with space.
func (n *Node) leaveForSpace(ctx context.Context, to string) {
	n.log.Warn("the disk of this leader is nearly full: handing leadership to a node with space", "to", to)
	if err := n.TransferLeadership(ctx, to); err != nil && ctx.Err() == nil {
		n.log.Warn("this node may still lead, on a nearly full disk", "error", err, "again_in", spaceRest)
	}
}

// takesSeats reports whether a command must wait for disk space.
func takesSeats(cmd lease.Command) bool {
	switch c := cmd.(type) {
	case lease.Checkout, lease.Borrow, lease.MakeBooking:
		return true
	case lease.HoldBooking:
		return len(c.Items) > 0 // without them it is the heartbeat of a job
	}
	return false
}
