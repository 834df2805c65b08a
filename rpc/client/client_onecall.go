package client

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/lastcheckout"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Option configures the package-level [Checkout]. Options are merged in order. If two options set the same
// field, the later one wins.
type Option func(*checkoutOptions)

type checkoutOptions struct {
	session SessionConfig
	wait    time.Duration
	config  Config
}

// WithApplication saves the session in a state file with the given name (see [StatePath]). If the application
// crashes and restarts before its lease expires, it gets the same seat back. If another process is using the
// file, or the file cannot be written, the application gets a new seat instead.
func WithApplication(name string) Option {
	return func(o *checkoutOptions) {
		o.session.Application = name
		o.session.FreshIfInUse = true
	}
}

// WithVendorKeys accepts a seat only if it comes from a license signed with one of the given public keys. It
// sets Config.VendorKeys.
func WithVendorKeys(key string, more ...string) Option {
	return WithConfig(Config{VendorKeys: append([]string{key}, more...)})
}

// WithVariant accepts only a seat from a license entry with this variant, such as an edition. It sets
// SessionConfig.Variant.
func WithVariant(variant string) Option { return WithSession(SessionConfig{Variant: variant}) }

// WithWait makes the checkout wait in the queue for up to d if no seat is free.
func WithWait(d time.Duration) Option { return func(o *checkoutOptions) { o.wait = d } }

// WithReacquire checks out the seat again in the background if it is lost, for example after the machine has slept. It
// sets SessionConfig.Reacquire.
func WithReacquire() Option { return WithSession(SessionConfig{Reacquire: true}) }

// WithSession applies the non-zero fields of cfg to the session.
func WithSession(cfg SessionConfig) Option {
	return func(o *checkoutOptions) { overlay(&o.session, cfg) }
}

// WithConfig applies the non-zero fields of cfg to the client. Fields that no option sets are filled in from
// the environment.
func WithConfig(cfg Config) Option {
	return func(o *checkoutOptions) {
		overlay(&o.config, cfg)
		o.config.found = cmp.Or(cfg.found, o.config.found)
	}
}

// Options combines several options into one.
func Options(options ...Option) Option {
	return func(o *checkoutOptions) {
		for _, set := range options {
			set(o)
		}
	}
}

// overlay copies the non-zero exported fields of one struct into another.
func overlay[T any](onto *T, from T) {
	to := reflect.ValueOf(onto).Elem()
	set := reflect.ValueOf(from)
	for i := range set.NumField() {
		if to.Field(i).CanSet() && !set.Field(i).IsZero() {
			to.Field(i).Set(set.Field(i))
		}
	}
}

// Checkout checks out one seat of a feature and renews it in the background until the lease is closed. The feature is a
// name such as "cad", optionally with a minimum version, as in "cad:2026.1". Checkout uses a machine license in
// Config.LicensePath or a seat that is borrowed on this machine, if there is a valid one. Otherwise it contacts the clusters
// that are configured in the options or the environment.
//
// Checkout creates a client and a session for the lease. Closing the lease closes the client and the session, and
// releases any other leases of that session. To recover from a lost lease, pass [WithReacquire].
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
		o.session.BorrowFolder, _ = BorrowFolder() // without a directory, there are no borrowed seats
	}
	c, err := New(cfg)
	if err != nil {
		return nil, err
	}
	l, err := checkoutAlone(ctx, c, o, item)
	if err != nil {
		// Close the client even if ctx is done, because a request that got no response may have taken a seat.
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
	leases, err := s.CheckoutWait(lastcheckout.Mark(ctx), o.wait, item)
	if err != nil {
		return nil, err
	}
	if len(leases) != 1 {
		return nil, &Error{Reason: UnknownOutcome, Message: fmt.Sprintf("the server returned %d leases for one feature; expected exactly one", len(leases))}
	}
	leases[0].owned = true
	return leases[0], nil
}

// ParseItem parses "FEATURE" or "FEATURE:VERSION" into an Item with a Count of 1.
func ParseItem(s string) (Item, error) {
	item := Item{Count: 1}
	item.Feature, item.Version = lease.SplitItem(s)
	if item.Feature == "" {
		return Item{}, &Error{Reason: lease.Invalid, Message: fmt.Sprintf("%.60q has no feature name: use FEATURE or FEATURE:VERSION", s), Final: true}
	}
	return item, nil
}
