package agent

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/account"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

const (
	// nameMaxAge is how long the agent uses a name before it asks the name service again.
	nameMaxAge = 10 * time.Second
	// nameWait is how long after the start of a lookup checkouts wait for it. The lookup continues until lookupTimeout, so that
	// a retry can succeed with a slow directory.
	nameWait      = 3 * time.Second
	lookupTimeout = 30 * time.Second
	// quickLookup is how long a checkout waits for a name while it counts toward the in-flight limits.
	quickLookup = 100 * time.Millisecond
	// maxNames limits the cache. A user whose entry is evicted is looked up again.
	maxNames = 16384
)

// errNoName is the response to a new checkout if the agent cannot tell which rules of the policy apply to its user.
var errNoName = &refusal{
	reason:  client.Unreachable,
	message: "cannot look up your user name, because this host's directory service does not respond: try again shortly",
	retryMS: 1000,
}

// numericName returns the name of a user ID that has no login name. Different users never get the same name.
func numericName(uid int) string { return "uid-" + strconv.Itoa(uid) }

// nameCache holds the login names of the agent's callers.
type nameCache struct {
	find func(ctx context.Context, uid int) (account.User, error)

	mu      sync.Mutex
	lookups map[int]*nameLookup
}

// nameLookup is the latest lookup of one user ID.
type nameLookup struct {
	began time.Time
	done  chan struct{}
	// earlier is the result of the previous lookup, or "".
	earlier string
	// name is set before done is closed. It is "" if the lookup timed out and there is no earlier result.
	name string
}

// lookUp returns the lookup of a user ID, and starts one unless the latest is running or has a recent result.
func (n *nameCache) lookUp(ctx context.Context, uid int) *nameLookup {
	n.mu.Lock()
	defer n.mu.Unlock()

	next := &nameLookup{began: time.Now(), done: make(chan struct{})}
	if last := n.lookups[uid]; last != nil {
		if !last.isDone() || time.Since(last.began) < nameMaxAge {
			return last
		}
		next.earlier = last.name
	}

	for other := range n.lookups {
		if len(n.lookups) < maxNames {
			break
		}
		delete(n.lookups, other)
	}
	n.lookups[uid] = next
	go n.run(ctx, next, uid)
	return next
}

func (n *nameCache) run(ctx context.Context, l *nameLookup, uid int) {
	defer close(l.done)
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	switch u, err := n.find(ctx, uid); {
	case err == nil:
		l.name = u.Name
	case errors.Is(err, account.ErrUnknown) && l.earlier == "":
		l.name = numericName(uid)
	default:
		l.name = l.earlier // a directory that is down can also report its users as unknown
	}
}

func (l *nameLookup) isDone() bool {
	select {
	case <-l.done:
		return true
	default:
		return false
	}
}

// await waits until the lookup is done or has run for the given time. It returns the latest known name, or "".
func (l *nameLookup) await(age time.Duration) string {
	select {
	case <-l.done:
	case <-time.After(age - time.Since(l.began)):
	}
	if l.isDone() {
		return l.name
	}
	return l.earlier
}

// named returns the caller with its user name, and with the trust that the settings give to that user.
func (a *Agent) named(r *http.Request, c caller) (caller, error) {
	lookup := a.names.lookUp(a.ctx, c.uid)
	c.user = lookup.await(quickLookup)
	if !lookup.isDone() {
		// Leave the in-flight limits, so that a slow directory cannot crowd out renewals.
		if done, err := a.waiting(r, c); err == nil {
			c.user = lookup.await(nameWait)
			done()
		}
	}
	if c.user == "" {
		return c, errNoName
	}

	trusted := a.settings().TrustedUsers
	c.trusted = c.privileged || slices.Contains(trusted, c.user) || slices.Contains(trusted, numericName(c.uid))
	return c, nil
}
