// Package changes describes administrative changes, and attaches each description to the log entry of its change. The usage
// history of every node then keeps the record.
package changes

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
)

const (
	// MaxDetails limits the details of one record, in bytes.
	MaxDetails = 4096
	// noteTimeout limits the wait for a record that has a log entry of its own.
	noteTimeout = 2 * time.Second
)

// Node is the part of a cluster node that a Recorder uses. rpc.Node documents its methods.
type Node interface {
	Propose(ctx context.Context, cmd lease.Command) (cluster.Applied, error)
	ReadStale(fn func(*lease.Ledger)) fsm.Status
	Access() (*access.Table, lease.Date)
}

// Recorder records the changes that are made through one node.
type Recorder struct {
	Node   Node
	Logger hclog.Logger

	limits limits
}

type differenceKey struct{}

// WithDifference returns a context whose changes are recorded with these lines as their details. The lines must contain no secret.
func WithDifference(ctx context.Context, lines []string) context.Context {
	return context.WithValue(ctx, differenceKey{}, lines)
}

// Propose is like Node.Propose, but also records a change if the command takes effect. The description may be nil.
func (r *Recorder) Propose(ctx context.Context, cmd lease.Command, d *Description) (cluster.Applied, error) {
	if d == nil {
		return r.Node.Propose(ctx, cmd)
	}
	if lines, _ := ctx.Value(differenceKey{}).([]string); len(lines) > 0 {
		d.Details = lines
	}

	applied, err := r.proposeWith(ctx, cmd, d)
	if errors.Is(err, cluster.ErrTooLarge) { // the command may fit into an entry without its record
		if applied, err = r.Node.Propose(ctx, cmd); err == nil && fsm.Changed(applied.Reply) {
			r.Note(ctx, d)
		}
	}
	return applied, err
}

// Note records a change that has no command. A failure is only logged, because the change has already been made.
func (r *Recorder) Note(ctx context.Context, d *Description) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), noteTimeout)
	defer cancel()
	if _, err := r.proposeWith(ctx, lease.Tick{}, d); err != nil {
		who := auth.CallerOf(ctx)
		r.Logger.Warn("failed to record a change", "kind", d.Kind, "action", d.Action, "subject", d.Subject, "by", who.Name, "from", who.IP, "error", err)
	}
}

func (r *Recorder) proposeWith(ctx context.Context, cmd lease.Command, d *Description) (cluster.Applied, error) {
	record, uncount := r.Encode(ctx, d)
	applied, err := r.Node.Propose(cluster.WithChange(ctx, record), cmd)
	if err == nil && !fsm.Changed(applied.Reply) || err != nil && !errors.Is(err, cluster.ErrUnknown) {
		uncount()
	}
	return applied, err
}

// Encode returns the record of the caller's change, and counts it toward the daily limits. Call uncount if the change is not made.
func (r *Recorder) Encode(ctx context.Context, d *Description) (record []byte, uncount func()) {
	who := auth.CallerOf(ctx)
	c := &history.Change{Person: plain(who.Person(), maxName), TokenId: who.TokenID(), Address: who.IP, Tenant: plain(d.Tenant, maxName),
		Kind: d.Kind, Action: d.Action, Subject: plain(d.Subject, maxName), Details: joinDetails(d.Details), Count: 1}
	_, today := r.Node.Access()
	uncount = r.limits.count(c, d.class, who.Tenant(), history.DayOf(today))
	record, _ = c.MarshalVTStrict() // cannot fail for plain data
	return record, uncount
}

// The longest name and line in a record, in characters.
const (
	maxName = 2 * lease.MaxNameLen
	maxLine = 500
)

// plain makes a text valid UTF-8 on one line, and limits its length.
func plain(text string, limit int) string {
	return strings.ReplaceAll(strings.ToValidUTF8(fmt.Sprintf("%.*s", limit, text), "?"), "\n", " ")
}

// joinDetails joins as many lines as fit, and counts the rest.
func joinDetails(lines []string) string {
	const roomForCount = 32
	var kept []string
	size := 0
	for i, line := range lines {
		line = plain(line, maxLine)
		if size += len(line) + 1; size > MaxDetails-roomForCount {
			kept = append(kept, fmt.Sprintf("and %d more lines", len(lines)-i))
			break
		}
		kept = append(kept, line)
	}
	return strings.Join(kept, "\n")
}
