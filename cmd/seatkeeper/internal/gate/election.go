package gate

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/sleep"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// These times are the defaults of Kubernetes' own controllers.
const (
	// takeoverDelay is how long the Lease must remain unchanged before another replica may take it.
	takeoverDelay = 15 * time.Second
	// renewDeadline is how long the leader keeps working after it began its last successful renewal. The difference from
	// takeoverDelay gives its last requests time to complete.
	renewDeadline = 10 * time.Second
	// electionInterval is how often the leader renews the Lease, and how often a standby reads it.
	electionInterval = 2 * time.Second
)

// releaseDelay replaces takeoverDelay when the leader shuts down. It is the shortest time that a Lease can express.
const releaseDelay = time.Second

// kubeLease holds the fields of a Kubernetes Lease that the gate reads.
type kubeLease struct {
	Metadata metadata
	Spec     struct {
		HolderIdentity       string
		LeaseDurationSeconds int32
	}
}

// defaultLease is in the namespace "default", which cannot be deleted. Its name has a hash of the tenant and the watched namespaces,
// because gates of the same name can serve different ones.
func defaultLease(name, tenant string, namespaces []string) metadata {
	scope := sha256.Sum256(fmt.Appendf(nil, "%q %q", tenant, slices.Sorted(slices.Values(namespaces))))
	return metadata{Namespace: "default", Name: fmt.Sprintf("seatkeeper-gate-%s-%.4x", name, scope)}
}

// An election chooses the one replica that changes bookings and pods. The leader is the holder of a Kubernetes Lease.
// Each replica measures the age of the Lease with its own clock, so the clocks need not agree.
type election struct {
	*controller
	self   string    // this replica's name in the Lease
	seen   kubeLease // the latest version that this replica has read or written
	seenAt time.Time // when this replica first saw that version
}

func newElection(c *controller) *election {
	host, _ := os.Hostname() // the name is only for people, because the suffix makes it unique
	return &election{controller: c, self: host + "_" + strings.ToLower(rand.Text()[:8])}
}

// The run method calls work whenever this replica becomes the leader, until ctx is canceled. The context of each call is
// canceled before another replica can take over.
func (e *election) run(ctx context.Context, work func(ctx context.Context, leaseUID string)) {
	e.log.Info("joined the leader election", "identity", e.self)
	defer e.release(context.WithoutCancel(ctx))
	for logged := ""; ctx.Err() == nil; sleep.For(ctx, electionInterval) {
		begun := time.Now()
		elected, err := e.campaign(ctx)
		if elected {
			logged, err = "", e.lead(ctx, begun, work)
		}
		if ctx.Err() != nil {
			return
		}
		e.monitor.standBy(err)
		leader := e.seen.Spec.HolderIdentity
		switch status := fmt.Sprint(leader, err); {
		case status == logged:
		case err != nil:
			e.log.Warn("cannot take part in the leader election; retrying", "error", err)
			logged = status
		case leader != "" && leader != e.self:
			e.log.Info("on standby", "leader", leader)
			logged = status
		}
	}
}

// The lead method runs work and renews the Lease. It returns after work has returned. The result is the error of the
// last renewal, if that failed.
func (e *election) lead(ctx context.Context, renewed time.Time, work func(context.Context, string)) (err error) {
	e.log.Info("became the leader")
	var working sync.WaitGroup
	defer working.Wait()
	term, endTerm := context.WithCancel(ctx)
	defer endTerm()
	deadline := time.AfterFunc(time.Until(renewed.Add(renewDeadline)), endTerm)
	defer deadline.Stop()
	leaseUID := e.seen.Metadata.UID
	working.Go(func() { work(term, leaseUID) })
	for sleep.For(term, electionInterval) == nil {
		begun, elected := time.Now(), false
		elected, err = e.campaign(term)
		if elected {
			deadline.Reset(time.Until(begun.Add(renewDeadline)))
		} else if err == nil {
			break
		}
	}
	if ctx.Err() == nil {
		e.log.Warn("stopped being the leader") // the run method logs the error or the new leader
	}
	return err
}

// The campaign method tries once to take or renew the Lease. A replica that cannot use Seatkeeper does neither, so that
// it does not keep a working replica on standby.
func (e *election) campaign(ctx context.Context) (elected bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, renewDeadline/2)
	defer cancel()
	if err := e.checkRole(ctx); err != nil {
		return false, err
	}
	if _, err := e.queue.QueueList(ctx, &pb.QueueListRequest{Tenant: e.tenant, Limit: 1}); err != nil {
		return false, err
	}
	if elected, err = e.claim(ctx); err != nil {
		err = fmt.Errorf("cannot use the Lease %s/%s: %w", e.electionLease.Namespace, e.electionLease.Name, err)
	}
	return elected, err
}

// The claim method writes this replica's name to the Lease, unless another replica may still be the leader.
func (e *election) claim(ctx context.Context) (elected bool, err error) {
	var current kubeLease
	err = e.kube.call(ctx, http.MethodGet, object{leaseKind, &e.electionLease}.path(), nil, &current)
	missing := statusOf(err) == http.StatusNotFound // a deleted Lease still counts until it would have expired
	switch {
	case err == nil:
		e.observe(current)
	case !missing:
		return false, err
	}
	if e.seen.Spec.HolderIdentity != e.self && time.Since(e.seenAt) < time.Duration(e.seen.Spec.LeaseDurationSeconds)*time.Second {
		return false, nil
	}
	var written kubeLease
	if spec := leaseSpec(e.self, takeoverDelay); missing {
		err = e.kube.call(ctx, http.MethodPost, leaseKind.path(e.electionLease.Namespace), fields{"metadata": fields{"name": e.electionLease.Name}, "spec": spec}, &written)
	} else {
		err = e.kube.patch(ctx, object{leaseKind, &current.Metadata}, fields{}, spec, &written)
	}
	switch {
	case err == nil:
		e.observe(written)
	case statusOf(err) == http.StatusConflict: // another replica was faster
		return false, nil
	}
	return err == nil, err
}

func (e *election) observe(l kubeLease) {
	if l.Metadata.ResourceVersion != e.seen.Metadata.ResourceVersion {
		e.seen, e.seenAt = l, time.Now()
	}
}

// The release method lets another replica take over without waiting for takeoverDelay.
func (e *election) release(ctx context.Context) {
	if e.seen.Spec.HolderIdentity != e.self {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, electionInterval)
	defer cancel()
	// The Lease is read again, because the shutdown may have interrupted a renewal.
	var current kubeLease
	err := e.kube.call(ctx, http.MethodGet, object{leaseKind, &e.electionLease}.path(), nil, &current)
	if err == nil && current.Spec.HolderIdentity == e.self {
		err = e.kube.patch(ctx, object{leaseKind, &current.Metadata}, fields{}, leaseSpec("", releaseDelay), &current)
	}
	if err != nil {
		e.log.Warn("failed to release the Lease; another replica takes over when it expires", "error", err)
	}
}

func leaseSpec(holder string, duration time.Duration) fields {
	const microTime = "2006-01-02T15:04:05.000000Z" // the API server requires six decimal places
	return fields{"holderIdentity": holder, "leaseDurationSeconds": int(duration.Seconds()), "renewTime": time.Now().UTC().Format(microTime)}
}
