// Package owner says which job a session belongs to.
//
// The cluster checks and counts all checkouts of a session under the identity of the first one. Whatever reuses a session
// must therefore compare the owners first: the SDK after a crash, the agent, and "seatkeeper checkout --state".
package owner

import (
	"cmp"
	"fmt"

	"github.com/seatkeeper/seatkeeper/lease/names"
)

// Owner is the job that a session serves. It has no host name or instance ID, because a container gets new ones when it restarts.
type Owner struct {
	Tenant  string `json:"tenant,omitempty"`
	User    string `json:"user,omitempty"`
	Project string `json:"project,omitempty"`
	Booking string `json:"booking,omitempty"`
}

// Inherit returns o with each empty value replaced by that of the session's owner.
func (o Owner) Inherit(session Owner) Owner {
	return Owner{
		Tenant:  cmp.Or(o.Tenant, session.Tenant),
		User:    cmp.Or(o.User, session.User),
		Project: cmp.Or(o.Project, session.Project),
		Booking: cmp.Or(o.Booking, session.Booking),
	}
}

// A Field names one value of an Owner.
type Field string

// The fields, in the order in which Compare checks them.
const (
	Tenant  Field = "tenant"
	User    Field = "user"
	Project Field = "project"
	Booking Field = "booking"
)

// A Difference is a value in which a request differs from the owner of a session.
type Difference struct {
	Field            Field
	Session, Request string
}

// String describes the difference from the session's side.
func (d *Difference) String() string {
	if d.Session == "" {
		return fmt.Sprintf("it was opened without the %s %q", d.Field, d.Request)
	}
	return fmt.Sprintf("its %s is %q, not %q", d.Field, d.Session, d.Request)
}

// Compare returns the first difference between two owners, or nil if they are the same job.
func Compare(session, request Owner) *Difference {
	switch {
	case session.Tenant != request.Tenant:
		return &Difference{Tenant, session.Tenant, request.Tenant}
	case !names.User(session.User).Matches(names.User(request.User)):
		return &Difference{User, session.User, request.User}
	case !names.Project(session.Project).Matches(names.Project(request.Project)):
		return &Difference{Project, session.Project, request.Project}
	case session.Booking != request.Booking:
		return &Difference{Booking, session.Booking, request.Booking}
	}
	return nil
}
