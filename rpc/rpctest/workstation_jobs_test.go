package rpctest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// This file has the programs of the workstation test.

const (
	firstFeature  = "cad"
	secondFeature = "cam" // for a process's second checkout
)

// via is how a job gets its seat. Any other value than these constants names a further state file.
type via string

const (
	viaApplication via = "the application's state file"
	viaNamedFile   via = "a named state file"
	viaAgent       via = "the agent"
)

type bookingKind int

const (
	noBooking bookingKind = iota
	requiredBooking
	optionalBooking
	missingBooking // optional, and does not exist
)

// request has the settings with which a job starts.
type request struct {
	user, project, vendorDefined string
	booking                      bookingKind
	waits                        bool // ignored by jobs that use the agent
}

// identity is what a program sends. An empty value is omitted.
type identity struct {
	user, project, vendorDefined string
	booking                      string
	optional                     bool
}

const missingBookingID = "missing"

// waitTime is how long a job waits in the queue.
const waitTime = time.Minute

type job struct {
	number, pid int
	host        *host
	via         via
	request     request
	sends       identity
	wants       charge

	file    *stateFile // nil if the job uses the agent, or if another job had locked the file
	session string
	wait    *wait // nil if the job has never been queued

	first    seat // from the job's first checkout
	borrowed bool
	// believes returns the seats that the program considers valid.
	believes func() []seat
	end      func(crash bool)
	// mayLose is true if the user has moved the job's agent to another cluster or tenant, or has overwritten its record.
	mayLose bool
	// keptUntil is set by a crash. The program believed that its seat was valid until then.
	keptUntil time.Time
}

// wait is a job's time in the queue.
type wait struct {
	since entry
	until time.Time
	done  <-chan checkedOut
}

// checkedOut is the result of a checkout.
type checkedOut struct {
	session *client.Session
	leases  []*client.Lease
	err     error
}

// alive returns the jobs that run or wait.
func (o *office) alive() []*job { return slices.Concat(o.running, o.waiting) }

// agentJobs returns the running jobs that must have a seat from an agent.
func (o *office) agentJobs() []*job {
	return slices.DeleteFunc(slices.Clone(o.running), func(j *job) bool { return j.via != viaAgent || j.mayLose })
}

// submit plays the scheduler. It makes a request's booking, and returns what the program sends and whom its seat must be
// charged to. Only the booking knows a booked job's project, so the usage record shows which booking was used.
func submit(r request, h *host, p *process) (identity, charge) {
	sends := identity{user: r.user, project: r.project, vendorDefined: r.vendorDefined, optional: r.booking != requiredBooking}
	wants := charge{cluster: p.site.id, tenant: p.given.Tenant, host: h.id, user: r.user, project: r.project, vendorDefined: r.vendorDefined}

	switch r.booking {
	case missingBooking:
		sends.booking = missingBookingID
	case requiredBooking, optionalBooking:
		sends.booking = fmt.Sprintf("%s-%s-%s", h.id, r.user, r.project)
		sends.project = ""
		wants.project = "booked-" + r.project
		p.site.administer(lease.MakeBooking{
			Tenant: wants.tenant,
			ID:     sends.booking,
			Items:  []lease.Item{{Feature: firstFeature, Count: 50}, {Feature: secondFeature, Count: 50}},
			For:    time.Hour,
			Job:    lease.Job{Identity: lease.Principal{User: r.user, Host: h.id, Project: wants.project}},
		})
	}
	return sends, wants
}

func (o *office) start(h *host, how via, r request) *job {
	o.moveTo(h)
	if how == viaAgent && h.agent == nil && !o.startAgent(h) {
		return nil
	}

	h.lastPID++
	j := o.newJob(h, h.lastPID, how, r)
	if how == viaAgent {
		h.processes.Store(j.pid, fmt.Sprint("start of job ", j.number))
		o.startWithAgent(j)
	} else {
		o.startWithSDK(j)
	}
	return j
}

func (o *office) newJob(h *host, pid int, how via, r request) *job {
	o.jobs++
	return &job{number: o.jobs, pid: pid, host: h, via: how, request: r}
}

func (o *office) stop(j *job, crash bool) {
	o.say("job %d ends; crash: %v", j.number, crash)
	o.running = slices.DeleteFunc(o.running, j.is)
	o.waiting = slices.DeleteFunc(o.waiting, j.is)
	j.end(crash)
	if crash && j.file != nil && !j.borrowed {
		j.file.crashed = append(j.file.crashed, j)
	}
}

func (j *job) is(other *job) bool { return j == other }

func (o *office) startWithSDK(j *job) {
	p := o.net.newProcess(o.saved, false)
	j.sends, j.wants = submit(j.request, j.host, p)
	o.say("job %d starts on %s with %s as %+v; waits: %v", j.number, j.host.id, j.via, j.sends, j.request.waits)

	cfg := client.SessionConfig{
		Principal:       lease.Principal{User: j.sends.user, Host: j.host.name, Project: j.sends.project, VendorDefined: j.sends.vendorDefined},
		Booking:         j.sends.booking,
		BookingOptional: j.sends.optional,
		Application:     "cad",
		FreshIfInUse:    true,
		BorrowFolder:    must(client.BorrowFolder()),
	}
	path := must(client.StatePath(cfg.Application))
	if j.via != viaApplication {
		path = o.pathOf(j.host, j.via)
		cfg.StateFile = path
	}
	j.file = o.lockFile(path, j)

	wasDown := p.site.isDown()
	began := o.usage.now()
	result := o.checkOut(j, p, cfg)
	switch {
	case j.wait != nil:
		o.say("job %d waits", j.number)
		o.waiting = append(o.waiting, j)
		o.judgeDenial(j, began)
	case result.err == nil:
		o.run(j, result)
		o.note(caseOldString, !j.borrowed && p.given.Cluster != "" && p.given.Cluster != p.site.id)
	case isDenial(result.err):
		o.say("job %d is denied: %v", j.number, client.ReasonOf(result.err))
		o.judgeDenial(j, began)
		j.end(false)
	default:
		o.say("job %d fails to start", j.number)
		o.require(wasDown, "job %d gets no seat: %v", j.number, result.err)
		_ = p.Close(noWait())
		j.file.forget() // its checkout may or may not have arrived
	}
}

func isDenial(err error) bool {
	return slices.Contains([]lease.Reason{lease.NoSeats, lease.MaxReached, lease.BorrowNoneLeft}, client.ReasonOf(err))
}

// checkOut asks for a job's seat as a vendor's program does. If the job is queued, it sets j.wait and returns no result.
func (o *office) checkOut(j *job, p *process, cfg client.SessionConfig) checkedOut {
	var patience time.Duration
	if j.request.waits {
		patience = waitTime
	}
	queued := make(chan struct{})
	noteQueued := sync.OnceFunc(func() { close(queued) })
	cfg.OnQueued = func(int) { noteQueued() }

	ctx, cancel := context.WithTimeout(context.Background(), patience+client.DefaultCallTimeout)
	session, err := p.OpenSession(ctx, cfg)
	if err != nil {
		cancel()
		return checkedOut{err: err}
	}
	j.end = func(crash bool) {
		if crash {
			o.net.kill(p)
			session.Suspend()
		}
		_ = p.Close(context.Background())
	}

	until := time.Now().Add(patience)
	done := make(chan checkedOut, 1)
	go func() {
		defer cancel()
		leases, err := session.CheckoutWait(ctx, patience, client.Item{Feature: firstFeature, Count: 1})
		done <- checkedOut{session, leases, err}
	}()

	var result checkedOut
	select {
	case result = <-done:
	case <-queued:
		j.wait = &wait{since: o.usage.now(), until: until, done: done}
		synctest.Wait() // the SDK may still be releasing another tenant's session
	}
	o.setSession(j, session.ID().String())
	return result
}

func (o *office) setSession(j *job, id string) {
	j.session = id
	if o.places[id] == 0 {
		o.places[id] = j.number
	}
}

// run starts the work of a job that has received its seat from the SDK.
func (o *office) run(j *job, result checkedOut) {
	held := result.leases[0]
	o.setSession(j, result.session.ID().String())
	j.first = seat{j.session, held.ID()}
	if borrowed := held.Borrowed(); borrowed != nil {
		o.say("job %d uses a borrowed seat", j.number)
		o.note(caseBorrowedSeat, true)
		j.borrowed = true
		j.first = borrowedSeat(borrowed)
	}

	j.believes = func() []seat {
		if !held.Valid() {
			return nil
		}
		return []seat{j.first}
	}
	end := j.end
	j.end = func(crash bool) {
		if crash {
			j.keptUntil = time.Now().Add(held.Remaining())
		}
		end(crash)
	}
	o.running = append(o.running, j)

	if !j.borrowed {
		o.judgeGrant(j)
	}
	j.file.forget()
}

// collectWaiters handles the jobs whose wait has ended.
func (o *office) collectWaiters() {
	for _, j := range slices.Clone(o.waiting) {
		select {
		case result := <-j.wait.done:
			o.waiting = slices.DeleteFunc(o.waiting, j.is)
			if result.err == nil {
				o.say("job %d gets its seat", j.number)
				o.note(caseServedWaiter, true)
				o.run(j, result)
			} else {
				o.say("job %d gives up", j.number)
				o.require(!time.Now().Before(j.wait.until), "job %d stops waiting too early: %v", j.number, result.err)
				j.end(false)
			}
		default:
		}
	}
}

func (o *office) startWithAgent(j *job) {
	h := j.host
	a := h.agent
	j.sends, j.wants = submit(j.request, h, a.process)
	j.believes = func() []seat { return h.agent.seatsOf(j.pid) }
	j.end = func(bool) { h.processes.Delete(j.pid) }
	o.say("job %d starts on %s with %s as %+v", j.number, h.id, j.via, j.sends)

	wasDown := a.site.isDown()
	began := o.usage.now()
	seats, err := a.checkOut(j.pid, firstFeature, j.sends)
	if len(seats) == 0 {
		o.say("job %d fails to start", j.number)
		o.require(wasDown || o.mayDeny(j.wants, began), "job %d gets no seat: %v", j.number, err)
		j.end(false)
		return
	}
	j.first = seats[0]
	o.setSession(j, j.first.scope)
	o.running = append(o.running, j)
	o.judgeGrant(j)
}

func (a *hostAgent) checkOut(pid int, feature string, sends identity) ([]seat, error) {
	return a.ask("checkout", map[string]any{"pid": pid, "feature": feature, "user": sends.user, "project": sends.project,
		"vendor_defined": sends.vendorDefined, "booking": sends.booking, "booking_optional": sends.optional && sends.booking != ""})
}

// checkOutAgain asks the agent for a second seat for a job's process. A seat that is granted is checked like the first.
func (o *office) checkOutAgain(j *job, r request, omitUser bool) {
	a := j.host.agent
	if a.site.isDown() {
		return // a failure would say nothing about the owner
	}
	sends, _ := submit(r, j.host, a.process)
	sends.vendorDefined = ""
	if omitUser {
		sends.user = ""
	}
	o.say("job %d checks out again as %+v", j.number, sends)

	otherUser := sends.user != "" && sends.user != j.sends.user
	otherProject := sends.project != "" && sends.project != j.sends.project
	otherBooking := sends.booking != "" && sends.booking != missingBookingID && sends.booking != j.sends.booking

	seats, err := a.checkOut(j.pid, secondFeature, sends)
	if otherUser || otherProject || otherBooking {
		o.require(err != nil, "the session of job %d accepts another owner", j.number)
		o.note(caseRefused, true)
	} else {
		o.require(len(seats) == 2, "job %d gets no second seat: %v", j.number, err)
		o.note(caseInherited, sends != j.sends)
	}
}

// reuseProcess checks in a job's seats. The process then runs another job, which may have any owner.
func (o *office) reuseProcess(j *job, r request) {
	j.end = func(bool) {
		_, err := j.host.agent.ask("checkin", map[string]any{"pid": j.pid})
		o.require(err == nil, "job %d cannot check in: %v", j.number, err)
	}
	o.stop(j, false)

	o.say("the process of job %d continues", j.number)
	o.startWithAgent(o.newJob(j.host, j.pid, viaAgent, r))
}

// revokeSeats plays an operator who kills a job's leases. The process notices that, and runs another user's job without a check-in.
func (o *office) revokeSeats(j *job, r request) {
	j.end = func(bool) {
		for _, s := range j.believes() {
			r, _ := o.usage.recordOf(s)
			j.host.agent.site.administer(lease.Kill{Refs: []lease.Ref{r.ref}})
		}
	}
	o.stop(j, false)
	o.say("its seats are revoked, and the process of job %d continues", j.number)
	o.pass(profile.Lifespan)

	r.user = map[string]string{"ann": "bob", "bob": "ann"}[j.request.user] // the same user would inherit the values that it omits
	o.note(caseRevoked, true)
	o.startWithAgent(o.newJob(j.host, j.pid, viaAgent, r))
}

// borrow leaves a borrowed seat in the shared home, as "seatkeeper borrow" does.
func (o *office) borrow(h *host, r request) {
	o.moveTo(h)
	p := o.net.newProcess(o.saved, false)
	defer p.Close(noWait())
	o.say("%s borrows a seat on %s", r.user, h.id)

	wasDown := p.site.isDown()
	began := o.usage.now()
	wants := charge{cluster: p.site.id, tenant: p.given.Tenant, host: h.id, user: r.user, project: r.project}
	borrowed, err := p.Borrow(context.Background(), client.BorrowConfig{Item: client.Item{Feature: firstFeature}, For: 24 * time.Hour,
		Principal: lease.Principal{User: r.user, Host: h.name, Project: r.project}})
	if err != nil {
		o.require(wasDown || isDenial(err) && o.mayDeny(wants, began), "%s cannot borrow a seat: %v", r.user, err)
		return
	}
	borrowed.Release()

	got, _ := o.usage.find(borrowedSeat(borrowed))
	o.require(got == wants, "a borrowed seat is charged to %v, not to %v", got, wants)
}

// returnBorrowed returns a seat that the SDK offers to a user on a host, if there is one.
func (o *office) returnBorrowed(h *host, user string) {
	o.moveTo(h)
	borrowed, err := client.LookForBorrowed(must(client.BorrowFolder()), client.Item{Feature: firstFeature}, offline.Holder{User: user, Host: h.name})
	if err != nil {
		return
	}
	lent, _ := o.usage.find(borrowedSeat(borrowed))
	o.require(lent.host == h.id && lent.user == user, "%s on %s is offered a seat of %v", user, h.id, lent)

	// This fails if a job uses the seat, if the cluster is down, or if the saved string is for the other cluster.
	p := o.net.newProcess(o.saved, false)
	defer p.Close(noWait())
	err = p.ReturnBorrowed(context.Background(), borrowed)
	o.say("%s returns a seat of %s on %s: %v", user, lent.cluster, h.id, err)

	_, open := o.usage.find(borrowedSeat(borrowed))
	lingers := o.terms.lingers(lent.tenant) && o.terms.linger == lingerByLicense // the policy's time applies only to a check-in
	o.require(open == (err != nil || lingers), "after a return with the error %v, the seat is in use: %v", err, open)
	o.note(caseReturnedSeat, err == nil)
}
