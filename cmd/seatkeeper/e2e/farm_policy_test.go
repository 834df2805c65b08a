//go:build linux

package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/lease"
)

// secureFarm is a farm whose cluster requires TLS and access tokens. Its scripts use the scheduler role, and know only
// the address of a follower.
type secureFarm struct {
	*farm
	secure      *secureStory
	admin, user map[string]string
}

func startSecureFarm(t *testing.T) *secureFarm {
	s := startSecure(t, func(c *config.Config) { c.ACL.Required = true })
	f := &secureFarm{farm: &farm{dir: t.TempDir(), story: &story{Cluster: s.Cluster, t: t}}, secure: s, admin: s.clientEnv("ann", s.bootstrap())}
	follower := withoutNode(s.Nodes, s.waitForLeader(f.admin))[0]
	withRole := func(role string) map[string]string {
		token, _ := s.cli(0, f.admin, "token", "create", "--role", role)
		env := s.clientEnv("ann", strings.TrimSpace(token))
		env["SEATKEEPER_ADDR"] = "https://" + follower.API
		return env
	}
	solver := unsharedFeature("solver", farmSeats, lease.DefaultProfile)
	solver.Profile += "\noverdraft: 1"
	s.applyLicense(f.admin, solver, unsharedFeature("mesh", 4, lease.DefaultProfile))
	f.user = withRole("client")
	f.scriptEnv, f.userEnv = environment(withRole("scheduler")), environment(f.user)
	f.install(t)
	return f
}

func (f *secureFarm) applyPolicy(t *testing.T, policy string) {
	f.secure.cli(0, f.admin, "policy", "apply", writeTempFile(t, "policy.yaml", policy))
}

// realScheduler holds the shell commands that operate a job scheduler. They can use $SEATS and $JOB.
type realScheduler struct {
	// submit submits the script "job" for the project wing, and prints the job's ID.
	submit string
	// cycle reports the free seats to the scheduler. hurry lets a postponed job start now.
	cycle, hurry string
	// held succeeds if the job waits because the scheduler sees one free seat.
	held string
	// postponed succeeds if the job's start time has been moved. ended succeeds if the job will never run.
	postponed, ended string
	// reason prints the text in which the job's owner finds the reason for a refusal.
	reason string
}

// policyCases apply to the user root on the host localhost, in the project wing.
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
func (f *secureFarm) comparePolicies(t *testing.T, s realScheduler) {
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
