package lease

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"
)

// JobsVersion is the first log version in which a booking can describe its job.
const JobsVersion = 5

// Job describes the job that a booking is for.
type Job struct {
	// Identity holds the user, host, IP address and project that the policy evaluates. Unlike MakeBooking.Only, it does
	// not restrict who may use the booking, because a job can run on several hosts, and the user name inside a container
	// says nothing about the job's owner.
	Identity Principal
	// Label is a name for the job that is shown to people.
	Label string
}

// with returns the identity that the policy evaluates for a booking with the given restriction.
func (j Job) with(only Principal) Principal {
	p := j.Identity
	return Principal{User: cmp.Or(p.User, only.User), Host: cmp.Or(p.Host, only.Host), IP: p.IP, Project: cmp.Or(p.Project, only.Project)}
}

func (c *MakeBooking) booker() Principal   { return c.Job.with(c.Only) }
func (r *BookingRecord) booker() Principal { return r.Job.with(r.Only) }

// check validates the job of a booking with the given restriction.
func (j Job) check(only Principal) *Refusal {
	p := j.Identity
	for _, f := range [...]struct{ what, value, restricted string }{
		{"job's user", p.User, only.User}, {"job's host", p.Host, only.Host}, {"job's project", p.Project, only.Project},
		{"job's IP address", p.IP, ""}, {"label", j.Label, ""},
	} {
		if r := checkName(f.what, f.value, true); r != nil {
			return r
		}
		if f.value != "" && f.restricted != "" && f.value != f.restricted {
			return refuse(Invalid, "the %s is %q, but the booking is restricted to %q; use the same name for both", f.what, f.value, f.restricted)
		}
	}
	if p.Display != "" || p.VendorDefined != "" {
		return refuse(Invalid, "a job is identified only by user, host, IP address and project")
	}
	return nil
}

// JobOf returns the identity of a booking's job. The result is empty if the booking does not exist or describes no job.
func (ld *Ledger) JobOf(tenant, booking string) Principal {
	if r := ld.bookingAt(ld.booking.byID[bookingKey{cmp.Or(tenant, DefaultTenant), booking}]); r != nil && r.Until > ld.Now() {
		return r.Job.Identity
	}
	return Principal{}
}

// FreeFor returns the most seats of a feature that a booking for one of the given jobs would get now. Item.Count is
// ignored. A refusal means that the request is invalid, or that no license has the feature.
func (ld *Ledger) FreeFor(tenant string, it Item, jobs []Principal) (free int, refusal *Refusal) {
	it.Count = 1
	c := MakeBooking{Tenant: cmp.Or(tenant, DefaultTenant), ID: "free", Items: []Item{it}, For: MinBooking}
	for _, job := range jobs {
		c.Job.Identity, c.Items[0].Count = job, 1
		if r := checkBooking(&c); r != nil {
			return 0, r
		}
		req := ld.newBookingRequest(&c)
		refused := func(count int) bool {
			req.Items[0].Count = count
			_, refusal = ld.planBooking(&req)
			return refusal != nil
		}
		if !refused(free + 1) {
			free += 1 + sort.Search(MaxCount-free-1, func(more int) bool { return refused(free + 2 + more) })
		} else if refusal.Reason == NoFeature || refusal.Reason == Invalid {
			return 0, refusal
		}
	}
	return free, nil
}

const (
	// AlarmBookingUnused is the kind of the alarm about bookings whose seats stay unused.
	AlarmBookingUnused = "booking_unused"
	// UnusedBookingLimit is how long a booking may have no seat checked out before it raises an alarm. The limit leaves a
	// job enough time to pull an image or to stage its input.
	UnusedBookingLimit = 30 * time.Minute
	// namedBookings is how many bookings the alarm names.
	namedBookings = 3
)

func (r *BookingRecord) unused() bool {
	return !slices.ContainsFunc(r.Lines, func(l BookedLine) bool { return l.Used > 0 })
}

// bookingAlarms returns one alarm for each tenant that has unused bookings. An empty tenant means all tenants.
func (ld *Ledger) bookingAlarms(tenant string) (list []Alarm) {
	for name, slots := range ld.booking.ofTenant {
		if tenant != "" && name != tenant {
			continue
		}
		var oldest []*BookingRecord
		count := 0
		for slot := range slots {
			if r := ld.bookingAt(slot); ld.Now().Sub(max(r.Made, r.LastUsed)) >= UnusedBookingLimit && r.unused() {
				at, _ := slices.BinarySearchFunc(oldest, r.Number, func(x *BookingRecord, n uint64) int { return cmp.Compare(x.Number, n) })
				count, oldest = count+1, slices.Insert(oldest, at, r)[:min(count+1, namedBookings)]
			}
		}
		if count > 0 {
			list = append(list, Alarm{AlarmBookingUnused, name, unusedBookingsText(name, oldest, count)})
		}
	}
	slices.SortFunc(list, func(x, y Alarm) int { return cmp.Compare(x.Subject, y.Subject) })
	return list
}

func unusedBookingsText(tenant string, oldest []*BookingRecord, count int) string {
	var names []string
	for _, r := range oldest {
		names = append(names, cmp.Or(r.Job.Label, r.ID))
	}
	text := strings.Join(names, ", ")
	if more := count - len(oldest); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	if tenant != DefaultTenant {
		text += " (tenant " + tenant + ")"
	}
	return fmt.Sprintf("seats have been booked but unused for more than %.0f minutes by %s; see seatkeeper booking list", UnusedBookingLimit.Minutes(), text)
}
