package agent

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/names"
)

// caller identifies the peer of a connection.
type caller struct {
	uid int // noUID for callers on a TCP port
	// user is the login name of uid. It is looked up only for a checkout that opens a session, so that no other request
	// depends on a directory service.
	user string
	// process is the calling process. The field is zero if the agent cannot see the process, for example because the
	// process runs in another container.
	process process
	// inner is the caller's PID as the caller sees it. This PID differs from process.PID if the caller runs in a
	// container.
	inner int
	// privileged is true for root and for the user that runs the agent. These users can see and release all sessions.
	privileged bool
	// trusted is true if the current settings let the caller check out for other users and hosts.
	trusted bool
}

// noUID is the user ID of callers that authenticate with the agent's bearer token instead of peer
// credentials.
const noUID = -1

type callerKey struct{}

func withCaller(ctx context.Context, c caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

func callerOf(ctx context.Context) caller {
	c, _ := ctx.Value(callerKey{}).(caller)
	return c
}

// identifyUser sets the caller's privileges from its user ID. A caller on a TCP port also gets its name.
func (a *Agent) identifyUser(c caller) caller {
	if c.uid == noUID {
		c.user = a.cfg.User
		c.privileged = true
		c.trusted = true
	} else {
		c.privileged = c.uid == 0 || c.uid == os.Getuid()
	}
	return c
}

// userLimit returns the per-user limit that applies to the caller. For a privileged caller, the result is 0, which
// means no limit.
func (c caller) userLimit(perUser int) int {
	if c.privileged {
		return 0
	}
	return perUser
}

// errUnnamed means that a checkout cannot continue until the caller's name has been looked up.
var errUnnamed = errors.New("the caller has no name yet")

// principal returns the user and host that the agent sends with a checkout. By default, these are the caller's user
// name and the agent's host name. A trusted caller may name another user or host.
func (a *Agent) principal(c caller, r *checkoutRequest) (lease.Principal, error) {
	p := lease.Principal{User: c.user, Host: a.cfg.Host, Display: r.Display, VendorDefined: r.VendorDefined, Project: r.Project}
	if c.user == "" && c.uid != noUID {
		return p, errUnnamed
	}
	if r.User != "" && (c.trusted || !names.User(r.User).Matches(names.User(p.User))) {
		if !c.trusted {
			return p, refuse(lease.Forbidden, "you are %s and cannot check out for another user: omit user, or ask an administrator to add %s to agent.trusted_users",
				c.user, c.user)
		}
		p.User = r.User
	}
	if r.Host != "" && (c.trusted || !names.Host(r.Host).Matches(names.Host(p.Host))) {
		if !c.trusted {
			return p, refuse(lease.Forbidden, "this host is %s, and you cannot check out for another host: omit host, or ask an administrator to add %s to agent.trusted_users",
				p.Host, c.user)
		}
		p.Host = r.Host
	}
	return p, nil
}

// checkLengths returns an error if a name in the request is too long for the cluster.
func (r *checkoutRequest) checkLengths() error {
	for _, f := range []struct{ name, value string }{{"user", r.User}, {"host", r.Host}, {"display", r.Display},
		{"vendor_defined", r.VendorDefined}, {"project", r.Project}, {"instance_id", r.InstanceID}, {"booking", r.Booking}} {
		if len(f.value) > lease.MaxNameLen {
			return refuse(lease.Invalid, "%s has %d bytes: at most %d are allowed", f.name, len(f.value), lease.MaxNameLen)
		}
	}
	return nil
}

// resolveProcess returns the process with the given PID. Unless the caller is privileged, that process must
// be the calling process or belong to the same user.
func (c caller) resolveProcess(pid int) (process, error) {
	if pid < 0 {
		return process{}, refuse(lease.Invalid, "pid %d is not a valid process ID", pid)
	}
	if c.process.PID == 0 && c.uid != noUID {
		return process{}, refuse(lease.Invalid, "this agent cannot see your processes, because they are in another container: use POST /v1/hold, or ttl_ms instead of pid")
	}
	if c.inner != c.process.PID {
		if pid != c.inner {
			return process{}, refuse(lease.Invalid, "cannot watch pid %d, because a caller in a container can only name its own pid (%d): use POST /v1/hold or ttl_ms for other processes", pid, c.inner)
		}
		return c.process, nil
	}
	p, uid, err := identify(pid)
	if err != nil {
		return process{}, refuse(lease.Invalid, "pid %d: %v", pid, err)
	}
	if uid != c.uid && !c.privileged && p != c.process { // a process that changed its user appears in /proc as root's
		return process{}, refuse(lease.Forbidden, "process %d belongs to another user", pid)
	}
	return p, nil
}

// refusal is an error that comes from the agent itself and not from the cluster.
type refusal struct {
	reason  lease.Reason
	message string
	retryMS uint32
}

func (e *refusal) Error() string { return string(e.reason) + ": " + e.message }

func refuse(reason lease.Reason, format string, args ...any) error {
	return &refusal{reason: reason, message: fmt.Sprintf(format, args...)}
}
