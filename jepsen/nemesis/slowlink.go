//go:build linux

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/network"
	"github.com/seatkeeper/seatkeeper/jepsen/node"
	"github.com/seatkeeper/seatkeeper/jepsen/workload"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// slowLink writes large log entries while one follower is down, and then restarts the follower behind a slow network
// link. The follower must catch up over the slow link. The fault then kills the leader, so in a three-node cluster the
// quorum depends on the slow follower.
func slowLink(_ context.Context, a *attempt) (*active, error) {
	const (
		rate  = 25_000_000 / 8 // bytes per second
		large = 120            // writes of 250 KB; a batch of 64 such entries would time out on this link
	)
	leader := a.Probe.LeaderNode()
	var slow *node.Node
	for _, x := range a.free {
		if x != leader {
			slow = x
		}
	}
	if leader == nil || slow == nil || len(a.free) < len(a.Cluster.Nodes) {
		return nil, errNotNow
	}
	in, out, r := &network.Line{Rate: rate}, &network.Line{Rate: rate}, rules{}
	for _, x := range a.Cluster.Nodes {
		if x != slow {
			r[network.Link{From: x.Name, To: slow.Name}] = network.Rule{Line: in}
			r[network.Link{From: slow.Name, To: x.Name}] = network.Rule{Line: out}
		}
	}
	f := a.apply(r)
	put, off := f.make, f.end
	var caughtUp bool
	var summary string
	f.make = func(ctx context.Context) error {
		had := a.Probe.Applied(leader)
		err := errors.Join(slow.Kill(), a.installLarge(ctx, large))
		goal := a.Probe.Applied(leader)
		if err = errors.Join(err, put(ctx), slow.Start()); err != nil {
			return err
		}
		began := time.Now()
		caughtUp = a.catchesUp(ctx, slow, goal)
		summary = fmt.Sprintf("%s missed %d entries; caught up: %t, after %v", slow.Name, goal-had, caughtUp, time.Since(began).Round(time.Second))
		next, err := a.serveWithoutLeader(ctx)
		summary += fmt.Sprintf("; after the leader was killed, the new leader was %q", next)
		return err
	}
	f.end = func(ctx context.Context) (bool, string, error) {
		bit, proof, err := off(ctx)
		return bit && caughtUp, summary + "; " + proof, err
	}
	one := []*node.Node{slow}
	return f.on(one, one), nil
}

// catchesUp reports whether a node steadily applies the log up to the given index. The result is false as soon as the
// node stalls, because a snapshot would eventually let the node catch up and hide the stall.
func (a *attempt) catchesUp(ctx context.Context, x *node.Node, goal uint64) bool {
	const atMost, still = 40 * time.Second, 8 * time.Second
	began, at, last := time.Now(), uint64(0), time.Now()
	for time.Since(began) < atMost && time.Since(last) < still && ctx.Err() == nil {
		now := a.Probe.Applied(x)
		if now >= goal {
			return true
		}
		if now > at {
			at, last = now, time.Now()
		}
		workload.Sleep(ctx, probeTimeout/10)
	}
	return false
}

// serveWithoutLeader kills the leader. The killed node is restarted once the other nodes serve clients, or once the
// longest allowed outage has passed.
func (a *attempt) serveWithoutLeader(ctx context.Context) (next string, err error) {
	const atMost, enough = 16 * time.Second, 100 // stop waiting after this time or this many responses
	leader := a.Probe.LeaderNode()
	if leader == nil {
		return "", errNotNow
	}
	if err := leader.Kill(); err != nil {
		return "", err
	}
	answered := a.Rec.Answered()
	for began := time.Now(); time.Since(began) < atMost && ctx.Err() == nil; workload.Sleep(ctx, probeTimeout/10) {
		if next, _ = a.Probe.Leader(); next != "" && a.Rec.Answered() > answered+enough {
			break
		}
	}
	return next, leader.Start()
}

// installLarge adds about 250 KB to the log the given number of times, by repeatedly replacing a large,
// unused license.
func (a *attempt) installLarge(ctx context.Context, times int) error {
	const tenant, lines = "bulk", 270
	id := a.name
	remarks := slices.Repeat([]string{strings.Repeat("x", 960)}, lines)
	signed, err := a.Cluster.Sign(id, tenant, []node.Pool{{Feature: id, Count: 1, Lifespan: time.Minute, Grace: time.Minute}}, remarks...)
	if err != nil {
		return err
	}
	c, err := a.admin()
	if err != nil {
		return err
	}
	defer c.Close(ctx)
	const atOnce = 8 // concurrent writers keep the large entries close together, with few client entries in between
	errs := make(chan error, atOnce)
	for range atOnce {
		go func() {
			var err error
			for range times / atOnce {
				if _, err = c.Cluster().LicenseApply(ctx, &pb.LicenseApplyRequest{File: signed, Replace: true}); err != nil {
					break
				}
			}
			errs <- err
		}()
	}
	for range atOnce {
		err = errors.Join(err, <-errs)
	}
	if err != nil {
		return err
	}
	_, err = c.Cluster().LicenseRemove(ctx, &pb.LicenseRemoveRequest{Tenant: tenant, Id: id})
	return err
}
