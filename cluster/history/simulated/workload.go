package simulated

import (
	"container/heap"
	"context"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Workload describes how one feature is requested.
type Workload struct {
	Feature string
	Clients []lease.Principal
	// Rate returns the requests per hour at a time.
	Rate func(time.Time) float64
	// Length is the mean length of a lease.
	Length time.Duration
	// Retries is how often a denied client tries again, a few minutes apart.
	Retries int
	// Jobs gives each request an instance ID.
	Jobs bool
}

// OfficeHours returns a rate of so many requests on each working day, between 8:00 and 18:00 in a time zone.
func OfficeHours(perDay float64, zone *time.Location) func(time.Time) float64 {
	shares := [24]float64{8: 0.14, 9: 0.16, 10: 0.12, 11: 0.09, 12: 0.05, 13: 0.13, 14: 0.12, 15: 0.09, 16: 0.07, 17: 0.03}
	return func(t time.Time) float64 {
		t = t.In(zone)
		if t.Weekday() == time.Saturday || t.Weekday() == time.Sunday {
			return perDay * shares[t.Hour()] / 25
		}
		return perDay * shares[t.Hour()]
	}
}

// action is a request or a check-in that is due.
type action struct {
	at       time.Time
	workload *Workload
	request  *lease.Checkout // nil if a new client arrives
	holds    lease.Ref       // zero unless the action is a check-in
	retries  int
}

type agenda []action

func (a agenda) Len() int           { return len(a) }
func (a agenda) Less(i, j int) bool { return a[i].at.Before(a[j].at) }
func (a agenda) Swap(i, j int)      { a[i], a[j] = a[j], a[i] }
func (a *agenda) Push(x any)        { *a = append(*a, x.(action)) }

func (a *agenda) Pop() any {
	last := (*a)[len(*a)-1]
	*a = (*a)[:len(*a)-1]
	return last
}

const (
	// maxLength keeps a lease within the longest TTL, because simulated clients send no heartbeats.
	maxLength = lease.MaxTTL - time.Hour
	// One lease in revokedOneIn is revoked by an administrator instead of being checked in.
	revokedOneIn = 400
	// settleEvery is how many log entries the stores may fall behind.
	settleEvery = 20_000
)

// Install installs a license whose leases need no heartbeats.
func (s *Site) Install(l lease.License) *lease.Refusal {
	l.Entitlements = slices.Clone(l.Entitlements)
	for i := range l.Entitlements {
		l.Entitlements[i].Profile = lease.Profile{Lifespan: lease.MaxTTL}
	}
	return s.Apply(lease.InstallLicense{License: l, Replace: true}).Refusal
}

// Run serves workloads until a time, at which all of their leases have ended. The same seed gives the same requests.
func (s *Site) Run(ctx context.Context, until time.Time, seed uint64, workloads []Workload) error {
	random := rand.New(rand.NewPCG(seed, 0))
	due := &agenda{}
	entries := 0
	for s.Now().Before(until) {
		hour := s.Now()
		end := hour.Truncate(time.Hour).Add(time.Hour)
		if end.After(until) {
			end = until
		}
		for i := range workloads {
			w := &workloads[i]
			rate := w.Rate(hour)
			for hours := random.ExpFloat64() / rate; hours < end.Sub(hour).Hours(); hours += random.ExpFloat64() / rate {
				heap.Push(due, action{at: hour.Add(time.Duration(hours * float64(time.Hour))), workload: w, retries: w.Retries})
			}
		}
		for due.Len() > 0 && ((*due)[0].at.Before(end) || end.Equal(until)) {
			a := heap.Pop(due).(action)
			if a.at.After(until) {
				a.at = until
				a.retries = -1
			}
			if next, more := s.perform(a, random); more {
				heap.Push(due, next)
			}
			entries++
			if entries%settleEvery == 0 {
				s.settle()
			}
		}
		s.Pass(end.Sub(s.Now()))
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	s.settle()
	return nil
}

// perform applies an action, and returns the one that follows from it.
func (s *Site) perform(a action, random *rand.Rand) (next action, more bool) {
	w := a.workload
	wait := a.at.Sub(s.Now()).Truncate(time.Millisecond)
	switch {
	case a.holds != lease.Ref{}:
		if random.IntN(revokedOneIn) == 0 {
			s.ApplyAfter(wait, lease.Kill{Refs: []lease.Ref{a.holds}})
			wait = 0
		}
		s.ApplyAfter(wait, CheckIn(*a.request))
		return a, false
	case a.retries < 0:
		return a, false
	}
	// Some clients are much more active than others.
	who := w.Clients[int(math.Pow(random.Float64(), 1.5)*float64(len(w.Clients)))]
	if a.request != nil {
		who = a.request.Principal
	}
	request := s.Checkout(w.Feature, 1, who)
	if w.Jobs {
		request.InstanceID = "job-" + strconv.FormatUint(binary.BigEndian.Uint64(request.Session.ID[8:]), 10)
	}
	a.request = &request
	if reply := s.ApplyAfter(wait, request); reply.Refusal == nil {
		length := time.Duration(float64(w.Length) * (random.ExpFloat64() + random.ExpFloat64()) / 2)
		a.at = a.at.Add(min(length, maxLength))
		a.holds = reply.Leases[0].Ref
		return a, true
	}
	a.at = a.at.Add(time.Minute + time.Duration(random.Int64N(int64(6*time.Minute))))
	a.retries--
	return a, a.retries >= 0
}

// settle waits until the stores have written all entries.
func (s *Site) settle() {
	s.mu.Lock()
	stores := slices.Clone(s.stores)
	s.mu.Unlock()
	for _, store := range stores {
		store.Persist()
	}
}
