package rpctest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/lease"
)

// This file has the state of one history, and the steps that change clusters and connection strings.

var (
	// profile has the shortest leases, so that a fault shows soon.
	profile   = lease.Profiles["ci"]
	leaseTime = profile.Lifespan + profile.Grace
)

const (
	// longestOutage, in seconds, leaves time for a heartbeat's interval and a retry within leaseTime.
	longestOutage = 12
	// recoveryTime is enough for every client to renew its leases after an outage.
	recoveryTime = 15 * time.Second
)

// office is one home directory, two hosts and two clusters.
type office struct {
	home string
	// localLocks makes a file lock invisible to the other host, as on GPFS.
	localLocks bool
	// sharedTokens is true if cluster B was restored from a backup of cluster A.
	sharedTokens bool
	terms        terms // of both clusters

	net   network
	usage usage
	hosts []*host
	here  *host // see office.moveTo
	saved connection.String

	jobs       int // the number of jobs so far
	running    []*job
	waiting    []*job
	stateFiles map[string]*stateFile // by path
	newFiles   int
	// places has the number of each session's first job. A job that resumes a session keeps its position in the queue.
	places map[string]int
	// expiring has the time by which each seat that was left to expire must be free.
	expiring map[seat]time.Time

	log       []string
	violation *violation
	note      func(name string, occurred bool)
}

func (o *office) open() {
	near := &site{id: "A", subnet: "192.0.2", terms: o.terms, dequeued: make(chan struct{}, 1)}
	// A client looks for other addresses after 250 ms, so it does that while it connects to this site.
	far := &site{id: "B", subnet: "198.51.100", dialTime: 300 * time.Millisecond, terms: o.terms, dequeued: make(chan struct{}, 1)}
	near.serve(1, &o.usage)
	if o.sharedTokens {
		far.serve(1, &o.usage)
	} else {
		far.serve(2, &o.usage)
	}
	o.net.sites = []*site{near, far}
	o.net.named = near

	o.hosts = []*host{{id: "node-a", name: "node-a"}, {id: "node-b", name: "node-b"}}
	o.here = o.hosts[0]
	o.stateFiles = map[string]*stateFile{}
	o.places = map[string]int{}
	o.expiring = map[seat]time.Time{}
	o.say("locks are local: %v; B accepts the token of A: %v", o.localLocks, o.sharedTokens)
	o.say("%v", o.terms)
}

func (o *office) close() {
	history := o.log
	for _, h := range o.hosts {
		o.reboot(h)
	}
	o.log = history

	for _, s := range o.net.sites {
		_ = s.server.Shutdown(noWait())
	}
	time.Sleep(time.Minute) // the remaining timers fire
}

func (o *office) say(format string, args ...any) {
	o.log = append(o.log, time.Now().UTC().Format("04:05.0 ")+fmt.Sprintf(format, args...))
}

type stringKind int

const (
	currentString  stringKind = iota
	releasedString            // names no cluster
	oldString                 // has the ID that its cluster had before a restore
)

type stringChoice struct {
	kind   stringKind
	byName bool // applies only to the site that has the DNS name
	tenant string
}

// connect saves a string, as "seatkeeper connect" does.
func (o *office) connect(to *site, choice stringChoice) {
	addresses := to.addresses()
	if choice.byName && to == o.net.named {
		addresses = []string{licenseName}
	}
	_, ca := companyCA()
	o.saved = connection.To(addresses, [][]byte{ca[:]}, connection.DefaultNodeName)
	o.saved.Token = to.token
	o.saved.Tenant = choice.tenant
	switch choice.kind {
	case currentString:
		o.saved.Cluster = to.id
	case oldString:
		o.saved.Cluster = to.id + " before a restore"
	}
	o.say("connect to %s at %v, tenant %s, cluster ID %q", to.id, addresses, choice.tenant, o.saved.Cluster)

	path := connection.UserFile(os.LookupEnv)
	check(os.MkdirAll(filepath.Dir(path), 0o700))
	check(os.WriteFile(path, []byte(o.saved.Encode()), 0o600))
	check(os.Chtimes(path, time.Now(), time.Now())) // clients compare the file's time with their virtual clock
}

// isCalm reports whether all clients have recovered from the last outage. Two outages in a row could outlast a lease.
func (o *office) isCalm() bool {
	return !slices.ContainsFunc(o.net.sites, func(s *site) bool { return time.Since(s.downUntil) <= recoveryTime })
}

// isRecoverySite reports whether the DNS name has moved to a site. While such a site is down, the remembered members
// rightly lead to the old nodes, which is why the manual says to keep those off.
func (o *office) isRecoverySite(s *site) bool { return s == o.net.named && s != o.net.sites[0] }

func (o *office) takeDown(s *site, length time.Duration) {
	if o.isCalm() && !o.isRecoverySite(s) {
		o.say("%s is down for %v", s.id, length)
		o.net.disconnect(s, length)
	}
}

// replaceNodes gives a cluster new addresses, and saves its new string. Running programs must follow that string, even if
// their own has the ID from before a restore.
func (o *office) replaceNodes(s *site, choice stringChoice) {
	if !o.isCalm() {
		return
	}

	// An agent reads the string only when it needs the cluster. By then, the user may have saved another one.
	for _, h := range o.hosts {
		if h.agent != nil && !slices.ContainsFunc(o.agentJobs(), h.runs) {
			o.retireAgent(h)
		}
	}

	o.say("the nodes of %s are replaced", s.id)
	s.firstNode.Add(2)
	o.net.disconnect(s, 0)
	choice.kind = currentString
	o.connect(s, choice)

	o.pass(leaseTime)
	o.note(caseFollowedNodes, slices.ContainsFunc(o.running, func(j *job) bool { return j.wants.cluster == s.id }))
}

// recoverElsewhere restores cluster A as B after a power failure, and moves the DNS name. The old nodes start again.
func (o *office) recoverElsewhere() {
	far := o.net.sites[1]
	if !o.sharedTokens || !o.isCalm() || o.net.named == far {
		return
	}

	for _, h := range o.hosts {
		o.reboot(h)
	}
	o.say("the DNS name now points at %s", far.id)
	o.net.pointNameAt(far)
}
