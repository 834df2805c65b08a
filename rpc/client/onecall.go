package client

import (
	"context"
	"fmt"
	"reflect"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Option changes how the package-level Checkout works. Options add up; where two set the same
// field, the later one counts.
type Option func(*checkoutOptions)

type checkoutOptions struct {
	session SessionConfig
	wait    time.Duration
	config  Config
}

// WithApplication remembers the session under this name (see StatePath): if the
// application crashes and is started again in time, it gets the same seat back. A
// second process of the same name gets a seat of its own, as does one without a folder that
// it can write.
func WithApplication(name string) Option {
	return func(o *checkoutOptions) { o.session.Application, o.session.FreshIfInUse = name, true }
}

// WithVendorKeys sets Config.VendorKeys: the seat must come from a licence that one of them signed.
func WithVendorKeys(key string, more ...string) Option {
	return WithConfig(Config{VendorKeys: append([]string{key}, more...)})
}

// WithWait waits that long for a seat.
func WithWait(d time.Duration) Option { return func(o *checkoutOptions) { o.wait = d } }

// WithSession sets all that a session can be told.
func WithSession(cfg SessionConfig) Option {
	return func(o *checkoutOptions) { overlay(&o.session, cfg) }
}

// WithConfig sets how the cluster is reached; what is empty comes from the environment.
func WithConfig(cfg Config) Option {
	return func(o *checkoutOptions) { overlay(&o.config, cfg) }
}

// Options makes one option of several.
func Options(options ...Option) Option {
	return func(o *checkoutOptions) {
		for _, set := range options {
			set(o)
		}
	}
}

// overlay copies the fields of a struct that are set.
func overlay[T any](onto *T, from T) {
	to, set := reflect.ValueOf(onto).Elem(), reflect.ValueOf(from)
	for i := range set.NumField() {
		if !set.Field(i).IsZero() {
			to.Field(i).Set(set.Field(i))
		}
	}
}

// Checkout is the whole licence check: it takes one seat of a feature ("cad" or, with
// the least version, "cad:2026.1") and keeps it until Close. A valid seat that is borrowed on
// this machine comes first, then the clusters that the environment names.
//
// Close also ends the session and the client behind the lease, with all their leases: to have a
// lost seat again, call Retake.
func Checkout(ctx context.Context, feature string, options ...Option) (*Lease, error) {
	var o checkoutOptions
	Options(options...)(&o)
	item, err := ParseItem(feature)
	if err != nil {
		return nil, err
	}
	cfg, err := o.config.WithEnv()
	if err != nil {
		return nil, err
	}
	if o.session.BorrowFolder == "" {
		o.session.BorrowFolder, _ = BorrowFolder() // without one nothing was borrowed
	}
	c, err := New(cfg)
	if err != nil {
		return nil, err
	}
	l, err := checkoutAlone(ctx, c, o, item)
	if err != nil {
		// ctx may have ended; what a request in doubt took is returned all the same.
		end, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		defer cancel()
		_ = c.Close(end)
		return nil, err
	}
	return l, nil
}

func checkoutAlone(ctx context.Context, c *Client, o checkoutOptions, item Item) (*Lease, error) {
	s, err := c.OpenSession(ctx, o.session)
	if err != nil {
		return nil, err
	}
	leases, err := s.CheckoutWait(ctx, o.wait, item)
	if err != nil {
		return nil, err
	}
	if len(leases) != 1 {
		return nil, &Error{Reason: UnknownOutcome, Message: fmt.Sprintf("the node answered one feature with %d leases", len(leases))}
	}
	leases[0].owned = true
	return leases[0], nil
}

// ParseItem reads FEATURE or FEATURE:VERSION.
func ParseItem(s string) (Item, error) {
	item := Item{Count: 1}
	item.Feature, item.Version = lease.SplitItem(s)
	if item.Feature == "" {
		return Item{}, &Error{Reason: lease.Invalid, Message: fmt.Sprintf("%.60q: the feature is missing", s), Final: true}
	}
	return item, nil
}
