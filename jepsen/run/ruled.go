//go:build linux

package run

import (
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/checker"
	"github.com/seatkeeper/seatkeeper/jepsen/node"
	"github.com/seatkeeper/seatkeeper/jepsen/workload"
)

// The licensed features that the "rules" workload uses.
const (
	queuedPool   = "cad"
	bookedPool   = "solver"
	borrowedPool = "van"
	editionPool  = "cam"
)

func ruledPools() []node.Pool {
	return []node.Pool{
		{Feature: queuedPool, Count: 6, Lifespan: lifespan, Grace: grace},
		{Feature: bookedPool, Count: 4, Lifespan: lifespan, Grace: grace},
		{Feature: borrowedPool, Count: 3, Lifespan: lifespan, Grace: grace, Borrow: 24 * time.Hour},
	}
}

// signEditions signs the licenses of a feature with two editions. Each renewal has fewer seats of one edition, and some
// have another version. See checker.CheckEditions for the versions and serials.
func (w *world) signEditions() (workload.Editions, error) {
	e := workload.Editions{Feature: editionPool, Variants: []string{"basic", "pro"}}
	for n := range 4 {
		var pools []node.Pool
		for i, name := range e.Variants {
			version := fmt.Sprintf("%d.%d", 1+n/2, 1+i)
			pools = append(pools, node.Pool{Feature: e.Feature, Variant: name, Version: version, Count: 1 + (n+i)%2, Lifespan: lifespan, Grace: grace})
		}
		signed, err := w.cluster.Sign("L-editions", "default", pools)
		if err != nil {
			return e, err
		}
		e.Renewals = append(e.Renewals, signed)
	}
	return e, nil
}

// ruledCrew has more clients than there are seats, so that some clients are always waiting in the queue.
var ruledCrew = workload.Crew{Waiters: 8, HTTPWaiters: 4, SDKWaiters: 2, Crashers: 3, Leavers: 24, Jobs: 3, Borrowers: 3, Operators: 1, Readers: 2, EditionUsers: 4, Renewers: 1}

// describeRuled fills in the test.json parameters for a run of the "rules" workload.
func describeRuled(t *checker.Test, load workload.Config) {
	t.Ruled = true
	if load.EditionUsers > 0 {
		t.Editions = load.Editions.Feature
	}
	t.Workload = fmt.Sprintf("rules: %d gRPC waiters, %d HTTP waiters, %d SDK waiters, crashers %d, a crowd of %d, jobs %d, borrowers %d, edition users %d, operators %d, readers %d at %.1f/s each",
		load.Waiters, load.HTTPWaiters, load.SDKWaiters, load.Crashers, load.Leavers, load.Jobs, load.Borrowers, load.EditionUsers, load.Operators, load.Readers, load.Rate)
	t.Require = checker.Require{
		PerPool: map[string]int{"checkout/granted": 10, "checkin/done": 5},
		Overall: map[string]int{"checkout/queued": 20, "book/done": 5, "book/queued": 1, "cancel/done": 1, "borrow/granted": 5, "return/done": 1, "revoke/done": 1,
			"policy/done": 4, "status/done": 20,
			"crowd checkout/queued": load.Leavers, "crowd checkin/done": load.Leavers, "crowd leave/done": load.Leavers / 4},
		PerFault: 5, Healthy: 20, Replacements: 3,
	}
}
