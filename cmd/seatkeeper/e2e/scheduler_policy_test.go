//go:build linux

package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

// policyFarm is a fixture for comparing the results of scheduler jobs with those of "seatkeeper run". Its users have the client
// role, and its scripts know only the address of a follower.
type policyFarm struct {
	*farm
	user map[string]string
}

func startPolicyFarm(t *testing.T) *policyFarm {
	solver := unsharedFeature("solver", farmSeats, lease.DefaultProfile)
	solver.Profile += "\noverdraft: 1"
	s := startCluster(t, withManualTLS(), withFeatures(solver, unsharedFeature("mesh", 4, lease.DefaultProfile)))
	follower := s.follower(t)
	user := s.clientEnv(follower)
	return &policyFarm{newFarm(t, s, s.envWithRole(t, "scheduler", follower), user), user}
}

func (f *policyFarm) applyPolicy(t *testing.T, policy string) {
	f.mustSucceed(t, "policy", "apply", writeTempFile(t, "policy.yaml", policy))
}

// realScheduler holds the shell commands that operate a job scheduler. They can use $SEATS and $JOB.
type realScheduler struct {
	// submit submits the script "job" for the project wing, and prints the job's ID.
	submit string
	// cycle is a shell command that reports the free seats to the scheduler. hurry is one that lets a postponed job start now.
	cycle, hurry string
	// held is a shell command that succeeds if the job is pending because the scheduler sees only one free seat.
	held string
	// postponed is a shell command that succeeds if the job's start was postponed. ended succeeds if the job will never run.
	postponed, ended string
	// reason is a shell command that prints the scheduler's explanation of why the job got no seats.
	reason string
}

// policyCases lists policies and the expected result of a checkout by the user root on localhost, in the project "wing".
var policyCases = []struct {
	policy string
	// inUse is how many seats the user already holds.
	inUse, seats int
	want         lease.Reason
}{
	{"reserve: [{feature: solver, user: root, seats: 4}]", 0, 3, ""},
	{"groups: [{name: farm, members: [root]}]\nreserve: [{feature: solver, group: farm, seats: 4}]", 0, 3, ""},
	{"reserve: [{feature: solver, host: localhost, seats: 4}]", 0, 3, ""},
	{"host_groups: [{name: farm, members: [127.0.0.0/8]}]\nreserve: [{feature: solver, host_group: farm, seats: 4}]", 0, 3, ""},
	{"reserve: [{feature: solver, project: wing, seats: 4}]", 0, 3, ""},
	{"reserve: [{feature: solver, project: tail, seats: 4}]", 0, 3, lease.ReservedForOthers},
	{"max: [{feature: solver, host: localhost, seats: 2}]", 0, 2, ""},
	{"max: [{feature: solver, host: localhost, seats: 2}]", 2, 2, lease.MaxReached},
	{"max: [{feature: solver, per: user, seats: 2}]", 1, 2, lease.MaxReached},
	{"max: [{feature: solver, project: wing, seats: 2}]", 0, 3, lease.MaxReached},
	{"exclude: [{feature: solver, user: root}]", 0, 1, lease.Excluded},
	{"exclude: [{feature: solver, host: 'local*'}]", 0, 1, lease.Excluded},
	{"exclude: [{feature: solver, internet: 127.0.0.0/8}]", 0, 1, lease.Excluded},
	{"exclude: [{feature: solver, project: wing}]", 0, 1, lease.Excluded},
	{"include: [{feature: solver, project: wing}]", 0, 1, ""},
	{"include: [{feature: solver, host: elsewhere}]", 0, 1, lease.NotIncluded},
	{"soft_limit: [{feature: solver, seats: 1}]", 0, 2, ""},
	{"max_overdraft: [{feature: solver, seats: 1}]", 0, 6, ""},
}

// comparePolicies expects a job to get the same result as "seatkeeper run" under each policy.
func (f *policyFarm) comparePolicies(t *testing.T, s realScheduler) {
	const identity = " --user root --host localhost --project wing"
	for i, c := range policyCases {
		t.Run(c.policy, func(t *testing.T) {
			f.applyPolicy(t, c.policy)
			if c.inUse > 0 {
				f.sh(t, 0, fmt.Sprint("seatkeeper checkout --state held solver=", c.inUse, identity))
			}
			code, _, stderr := run(t, f.user, strings.Fields(fmt.Sprint("run solver=", c.seats, identity, " -- true"))...)
			if (code == 0) != (c.want == "") || !strings.Contains(stderr, string(c.want)) {
				t.Fatalf("seatkeeper run exits with %d, want the reason %q: %s", code, c.want, stderr)
			}
			result := fmt.Sprint(f.dir, "/result", i)
			f.writeScript("job", fmt.Sprintf("#!/bin/sh\nPATH='%s'\nseatkeeper run solver=%d --user root --booking \"$SEATKEEPER_BOOKING\" -- true; echo $? >%s\n",
				strings.TrimSpace(f.sh(t, 0, "echo $PATH")), c.seats, result))
			job := "JOB=" + strings.TrimSpace(f.sh(t, 0, fmt.Sprintf("SEATS=%d; %s", c.seats, s.submit))) + "; "
			switch {
			case c.want == lease.ReservedForOthers:
				f.until(t, job+s.held)
				f.sh(t, 1, "test -e "+result)
				f.applyPolicy(t, "{}")
			case c.inUse > 0:
				f.until(t, job+s.cycle+"; "+s.reason+" | grep "+string(c.want))
				f.until(t, job+s.postponed)
				f.sh(t, 1, "test -e "+result)
				f.sh(t, 0, job+"seatkeeper checkin --state held && rm -f held && "+s.hurry)
			case c.want != "":
				f.until(t, job+s.cycle+"; "+s.ended)
				f.sh(t, 0, job+s.reason+" | grep "+string(c.want)+" && test ! -e "+result)
				return
			}
			f.until(t, s.cycle+"; test -s "+result)
			f.sh(t, 0, "grep -x 0 "+result)
			f.until(t, ". ./jobs.sh; list=$(ask booking list) && ! echo $list | grep solver")
		})
	}
	f.applyPolicy(t, "{}")
	f.sh(t, 0, s.cycle)
}
