package invariants

import (
	"fmt"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/internal/proptest"
)

// A property generates one random program for each seed and checks it. See proptest.Property for the fields.
type property struct {
	name     string
	program  func(*run)
	seeds    int
	cases    []string
	minCount int
	weight   int
	// failsAt is an earlier log version with a known bug that the property must detect, or 0 if there is none.
	failsAt uint32
}

var properties = []property{
	// These properties get their commands from package generator, which exercises all licensing rules together.
	{name: "mixture", program: mixture, seeds: 60, cases: mixtureCases, weight: 6, failsAt: 4},
	{name: "tenants", program: tenantIsolation, seeds: 30, cases: tenantCases, weight: 2, failsAt: 4},
	{name: "listings", program: listings, seeds: 40, cases: listingCases, weight: 6},
	{name: "replicas", program: replicas, seeds: 150, cases: replicaCases, weight: 6},
	{name: "purchases", program: purchases, seeds: 60, cases: purchaseCases, weight: 6, failsAt: 6},
	{name: "change-previews", program: changePreviews, seeds: 100, cases: changePreviewCases, weight: 3},
	{name: "letter-case", program: letterCase, seeds: 50, cases: spellingCases, weight: 2, failsAt: 9},
	{name: "one-domain", program: oneDomain, seeds: 50, cases: spellingCases, weight: 2, failsAt: 9},
	{name: "namesakes", program: namesakes, seeds: 40, cases: namesakeCases, weight: 2},
	{name: "raise", program: raiseKeepsLeases, seeds: 100, cases: raiseCases, weight: 2},

	// These properties generate their own, more limited command sequences, so they can predict the results more precisely.
	// Most of them license the same seats in several forms: as a plain feature, a package, a suite, or for license tokens.
	{name: "allocation", program: allocation, seeds: 400, cases: allocationCases, failsAt: 4},
	{name: "forms", program: equivalentForms, seeds: 300, cases: formCases, failsAt: 4},
	{name: "book-then-checkout", program: bookThenCheckout, seeds: 300, cases: bookingCases, failsAt: 4},
	{name: "jobs", program: bookedJobs, seeds: 300, cases: jobCases, failsAt: 4},
	{name: "job-rights", program: jobRights, seeds: 60, cases: jobRightsCases},
	{name: "mirrored-jobs", program: mirroredJobs, seeds: 40, cases: mirroredJobCases, failsAt: 5},
	{name: "borrowing", program: borrowing, seeds: 400, cases: borrowCases, failsAt: 4},
	{name: "vendor-terms", program: vendorTerms, seeds: 300, cases: termCases, failsAt: 4},
	{name: "lingering", program: lingering, seeds: 100, cases: lingerCases, failsAt: 4},
	{name: "queue-order", program: queueOrder, seeds: 250, cases: queueCases, failsAt: 4},
	{name: "queue-progress", program: queueProgress, seeds: 300, cases: progressCases, failsAt: 4},
	{name: "pool-access", program: poolAccess, seeds: 100, cases: poolAccessCases, failsAt: 5},
	{name: "pool-choice", program: poolChoice, seeds: 100, cases: poolChoiceCases, failsAt: 5},
	{name: "fences", program: fences, seeds: 200, cases: fenceCases, failsAt: 4},
	{name: "license-changes", program: licenseChanges, seeds: 60, cases: licenseChangeCases, minCount: 20, weight: 3, failsAt: 5},
	{name: "unrelated", program: unrelatedAdditions, seeds: 150, cases: unrelatedCases, failsAt: 5},
	{name: "shared-seats", program: sharedSeats, seeds: 2, cases: sharedSeatCases},
	{name: "mirrors", program: mirrors, seeds: 30, cases: mirrorCases},
	{name: "prices", program: datedPrices, seeds: 100, cases: priceCases},
}

func TestMain(m *testing.M) {
	// The tests allocate much short-lived memory, so with the default setting garbage collection takes a third of the time.
	debug.SetGCPercent(800)
	m.Run()
}

// TestProperties runs fixed seeds. The environment variables that proptest.Test describes select other seeds, and
// SEATKEEPER_LOG_VERSION=4 selects the rules of an earlier log version.
func TestProperties(t *testing.T) {
	command := "make quick PKG=./fsm/invariants"
	version := uint64(fsm.LatestVersion)
	if text := os.Getenv("SEATKEEPER_LOG_VERSION"); text != "" {
		var err error
		version, err = strconv.ParseUint(text, 10, 32)
		if err != nil {
			t.Fatal("SEATKEEPER_LOG_VERSION: ", err)
		}
		command = "SEATKEEPER_LOG_VERSION=" + text + " " + command
	}
	var list []proptest.Property
	for _, p := range properties {
		list = append(list, p.at(uint32(version)))
	}
	proptest.Test(t, command, list)
}

// Earlier log versions have known bugs. The property-based tests must find those bugs when they run at such a version.
func TestPropertiesDetectTheFaultsOfEarlierLogVersions(t *testing.T) {
	for _, p := range properties {
		if p.failsAt == 0 {
			continue
		}
		var failure *proptest.Failure
		for seed := 0; seed < p.seeds && failure == nil; seed++ {
			failure = p.at(p.failsAt).Try(uint64(seed))
		}
		switch {
		case failure == nil:
			t.Errorf("%s found no violation", p.name)
		case failure.Panicked:
			t.Errorf("%s: %v", p.name, failure)
		default:
			t.Logf("%s: %s", p.name, failure.Message)
		}
	}
}

// at returns a runnable proptest.Property whose clusters use the given log version.
func (p property) at(version uint32) proptest.Property {
	return proptest.Property{Name: p.name, Seeds: p.seeds, Cases: p.cases, MinCount: p.minCount, Weight: p.weight, Run: func(choices *proptest.Run) {
		r := &run{Run: choices, version: version, backups: map[[32]byte]backup{}}
		r.DescribeWith(r.history)
		p.program(r)
		for _, c := range r.clusters {
			c.finish()
		}
	}}
}

// A run is one execution of a randomly generated test program.
type run struct {
	*proptest.Run
	version  uint32
	clusters []*cluster
	backups  map[[32]byte]backup // keyed by the backup's checksum
}

func (r *run) history() string {
	if len(r.clusters) == 1 {
		return r.clusters[0].history.String()
	}
	var out strings.Builder
	for i, c := range r.clusters {
		fmt.Fprintf(&out, "cluster %d:\n%v", i+1, c.history)
	}
	return out.String()
}

// require fails the current random test program if an invariant does not hold.
func require(holds bool, format string, args ...any) { proptest.Require(holds, format, args...) }

// pick returns a random element, or the zero value if there are none.
func pick[T any](r *run, list ...T) T { return proptest.Pick(r, list...) }
