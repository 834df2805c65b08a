package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/route"
)

// Environment variables that FromEnv and Config.WithEnv read.
const (
	EnvAddr         = "SEATKEEPER_ADDR"
	EnvToken        = "SEATKEEPER_TOKEN"
	EnvTenant       = "SEATKEEPER_TENANT"
	EnvCACert       = "SEATKEEPER_CACERT"
	EnvClientCert   = "SEATKEEPER_CLIENT_CERT"
	EnvClientKey    = "SEATKEEPER_CLIENT_KEY"
	EnvForward      = "SEATKEEPER_FORWARD"       // 1 or true
	EnvBorrowFolder = "SEATKEEPER_BORROW_FOLDER" // read by BorrowFolder
	EnvBooking      = "SEATKEEPER_BOOKING"       // read by OpenSession
	// FlexNet's names, in seconds (the count in tries).
	EnvCheckInterval = "LM_A_CHECK_INTERVAL"
	EnvRetryCount    = "LM_A_RETRY_COUNT"
	EnvRetryInterval = "LM_A_RETRY_INTERVAL"
)

// DefaultPort is the API port of a node.
const DefaultPort = route.DefaultPort

// DefaultAddress is used where no address is given.
const DefaultAddress = "127.0.0.1:7800"

// Defaults and floors, each with its reason.
const (
	// DefaultCallTimeout bounds a call whose context has no deadline, so that a
	// licence check never hangs an application for ever. It outlasts an election.
	DefaultCallTimeout = 30 * time.Second
	// DefaultAttemptTimeout is how long one node may take to answer; a node that
	// swallows packets must not eat the time in which another one would answer.
	DefaultAttemptTimeout = 2 * time.Second
	// minAttemptTimeout still fits two round trips around the world.
	minAttemptTimeout = 250 * time.Millisecond
	// operatorAttempt is for requests outside sessions: lists and licence files take
	// longer than a heartbeat.
	operatorAttempt = 5 * time.Second
	// DefaultRetryInterval caps the pause between two tries.
	DefaultRetryInterval = 5 * time.Second
	// MinRetryInterval, MinCheckInterval and MinRetryCount keep settings that were
	// made for another server from flooding this one, or from giving up in the
	// half second that a change of leader takes.
	MinRetryInterval = time.Second
	MinCheckInterval = 10 * time.Second
	MinRetryCount    = 3
	// maxAddresses bounds the configured list and the learnt one: a cluster has
	// three to five nodes.
	maxAddresses = 64
)

// Config says how to reach a cluster. The zero value is a plain-text cluster node on
// this machine. New uses it as it is; WithEnv fills what is empty from the
// environment.
type Config struct {
	// Addresses of the nodes: https://host:port, http://host:port, host:port, host or
	// port@host. One is enough, more survive the loss of that one. Default
	// DefaultAddress. Without https the token travels in plain text. They may be those of
	// several clusters: a session stays with the first that has a licence for what it asks.
	Addresses []string
	// EnvPrefix gives the program variables of its own, which WithEnv reads first. With "ACME"
	// they are ACME_LICENSE_SERVERS, ACME_LICENSE_TOKEN, ACME_LICENSE_CACERT and so on.
	EnvPrefix string
	// Token is sent as "authorization: Bearer".
	Token string
	// Tenant whose licences are used; empty means the cluster's default.
	Tenant string
	// CACert, ClientCert and ClientKey are PEM files for https addresses. An empty
	// CACert means the system's roots. The files are read again for each connection, so they
	// may be replaced while the program runs.
	CACert, ClientCert, ClientKey string
	// TLS is used instead of the three files if it is not nil.
	TLS *tls.Config

	// VendorKeys are the vendor's verifier keys (the line in VENDOR.verifier.key), built into the
	// program. With them a seat counts only if it is proved to come from a licence that one of them
	// signed; any other is given back, and the reason is NotGenuine. The calls of Seats and
	// OpenPipeline are the bare API and check nothing. The next four fields need VendorKeys.
	VendorKeys []string
	// RequireBound refuses licences that do not name the cluster's key.
	RequireBound bool
	// RefuseForked refuses the seats of a cluster that went back or was copied. Without it they
	// count, and OnForked is called once; it must not call the client. Nil logs a warning by slog.
	RefuseForked bool
	OnForked     func(error)
	// MarkFile remembers how far each cluster has come. Default: seatkeeper/clusters.json in the
	// user's configuration folder.
	MarkFile string

	// Forward is for clients that reach the cluster by an address that is no node's own: a
	// load balancer, a forwarded port. The node that answers asks the leader in their place,
	// instead of naming an address that may lead nowhere; that costs a hop.
	Forward bool

	// CheckInterval makes the heartbeat more frequent than the server asks; it never
	// makes it less frequent. 0 means as the server says; at least MinCheckInterval.
	CheckInterval time.Duration
	// RetryCount bounds the rounds over all nodes that one call makes; 0 means until
	// its context ends, else at least MinRetryCount. Heartbeats go on regardless.
	RetryCount int
	// RetryInterval is the longest pause between two rounds. Default
	// DefaultRetryInterval, at least MinRetryInterval.
	RetryInterval time.Duration
	// CallTimeout bounds calls whose context has no deadline.
	CallTimeout time.Duration
	// AttemptTimeout bounds one try on one node, beside a wait for seats.
	AttemptTimeout time.Duration

	// Tracer makes the SDK's calls part of the application's traces; nil: none.
	Tracer Tracer

	// BatchHeartbeats sends the heartbeats of the client's sessions together, in one message
	// for thousands: for agents and relays that keep sessions on behalf of others.
	BatchHeartbeats bool

	// Clock reads a clock that counts suspend; nil means SystemClock.
	Clock func() Instant
	// Jitter returns random numbers in [0,1); nil means math/rand/v2.
	Jitter func() float64
	// Dial opens the connection to host:port; nil means TCP.
	Dial func(ctx context.Context, hostPort string) (net.Conn, error)
}

// FromEnv makes a client from the environment alone.
func FromEnv() (*Client, error) {
	cfg, err := Config{}.WithEnv()
	if err != nil {
		return nil, err
	}
	return New(cfg)
}

// WithEnv returns c with its empty fields filled from the environment. The error
// names each variable that cannot be read, one a line.
func (c Config) WithEnv() (Config, error) { return c.withEnv(os.LookupEnv) }

func (c Config) withEnv(lookup func(string) (string, bool)) (Config, error) {
	if c.EnvPrefix != "" {
		lookup = vendorFirst(c.EnvPrefix, lookup)
	}
	var errs []error
	text := func(field *string, name string) {
		if v, _ := lookup(name); *field == "" {
			*field = strings.TrimSpace(v)
		}
	}
	number := func(name string) int {
		v, _ := lookup(name)
		n, err := strconv.ParseInt(strings.TrimSpace(v), 10, 32)
		if err != nil {
			return 0 // not set, or set for somebody else's software
		}
		// Zero and less are FlexNet's "do not": the floor makes something sane of it.
		return max(int(n), 1)
	}
	text(&c.Token, EnvToken)
	text(&c.Tenant, EnvTenant)
	if v, _ := lookup(EnvForward); v != "" && !c.Forward {
		on, err := strconv.ParseBool(strings.TrimSpace(v))
		if err != nil {
			errs = append(errs, fmt.Errorf("%s=%.40q: want 1 or 0", EnvForward, v))
		}
		c.Forward = on
	}
	if c.TLS == nil {
		text(&c.CACert, EnvCACert)
		text(&c.ClientCert, EnvClientCert)
		text(&c.ClientKey, EnvClientKey)
	}
	if v, _ := lookup(EnvAddr); len(c.Addresses) == 0 {
		for a := range strings.SplitSeq(v, ",") {
			if a = strings.TrimSpace(a); a != "" {
				c.Addresses = append(c.Addresses, a)
			}
		}
	}
	if n := number(EnvCheckInterval); c.CheckInterval == 0 {
		c.CheckInterval = time.Duration(n) * time.Second
	}
	if n := number(EnvRetryInterval); c.RetryInterval == 0 {
		c.RetryInterval = time.Duration(n) * time.Second
	}
	if n := number(EnvRetryCount); c.RetryCount == 0 {
		c.RetryCount = n
	}
	return c, badConfig(errors.Join(errs...))
}

// vendorFirst puts a vendor's variables in front of Seatkeeper's. Where the vendor's name the
// servers, ours are not read: that token and those certificates are another cluster's.
func vendorFirst(prefix string, lookup func(string) (string, bool)) func(string) (string, bool) {
	prefix += "_LICENSE_"
	servers, _ := lookup(prefix + "SERVERS")
	return func(name string) (string, bool) {
		rest, ours := strings.CutPrefix(name, "SEATKEEPER_")
		if name == EnvAddr {
			rest = "SERVERS"
		}
		if v, ok := lookup(prefix + rest); ours && strings.TrimSpace(v+servers) != "" {
			return v, ok
		}
		return lookup(name)
	}
}

// Validate says what is wrong with c, one line for each mistake.
func (c Config) Validate() error {
	_, err := c.endpoints()
	errs := []error{err}
	if len(c.Addresses) > maxAddresses {
		errs = append(errs, fmt.Errorf("%d addresses: give at most %d", len(c.Addresses), maxAddresses))
	}
	for name, d := range map[string]time.Duration{"check interval": c.CheckInterval, "retry interval": c.RetryInterval,
		"call timeout": c.CallTimeout, "attempt timeout": c.AttemptTimeout} {
		if d < 0 {
			errs = append(errs, fmt.Errorf("%s %v: must not be negative", name, d))
		}
	}
	if c.RetryCount < 0 {
		errs = append(errs, fmt.Errorf("retry count %d: must not be negative", c.RetryCount))
	}
	if strings.ContainsAny(c.Token, "\r\n") {
		errs = append(errs, errors.New("token: must not contain a line break"))
	}
	if (c.ClientCert == "") != (c.ClientKey == "") {
		errs = append(errs, fmt.Errorf("client certificate and key (%s, %s) go together: one is missing", EnvClientCert, EnvClientKey))
	}
	if c.TLS != nil && (c.CACert != "" || c.ClientCert != "") {
		errs = append(errs, errors.New("TLS is given twice: as a tls.Config and as files"))
	}
	if len(c.VendorKeys) > 0 || c.RequireBound || c.RefuseForked {
		_, err := proof.NewVerifier(c.VendorKeys, c.RequireBound)
		errs = append(errs, err)
	}
	slices.SortFunc(errs, func(a, b error) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	return errors.Join(errs...)
}

// endpoints parses the addresses: all https or none, so that a token meant for an
// encrypted connection never travels in the clear.
func (c Config) endpoints() ([]route.Endpoint, error) {
	addresses := c.Addresses
	if len(addresses) == 0 {
		addresses = []string{DefaultAddress}
	}
	var list []route.Endpoint
	var errs []error
	for _, a := range addresses {
		e, err := route.ParseAddress(a)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		if len(list) > 0 && list[0].Secure != e.Secure {
			errs = append(errs, fmt.Errorf("address %q: https and plain text are mixed; write https:// before all or none", a))
			continue
		}
		if !slices.Contains(list, e) {
			list = append(list, e)
		}
	}
	if len(list) > 0 && !list[0].Secure && (c.CACert != "" || c.ClientCert != "" || c.TLS != nil) {
		errs = append(errs, fmt.Errorf("certificates are given but %s is a plain-text address: write https://", list[0].HostPort))
	}
	return list, errors.Join(errs...)
}

// withDefaults applies defaults and floors.
func (c Config) withDefaults() Config {
	or := func(d *time.Duration, std, floor time.Duration) {
		if *d == 0 {
			*d = std
		}
		if *d > 0 {
			*d = max(*d, floor)
		}
	}
	or(&c.CallTimeout, DefaultCallTimeout, 0)
	or(&c.AttemptTimeout, DefaultAttemptTimeout, minAttemptTimeout)
	or(&c.RetryInterval, DefaultRetryInterval, MinRetryInterval)
	or(&c.CheckInterval, 0, MinCheckInterval)
	if c.RetryCount > 0 {
		c.RetryCount = max(c.RetryCount, MinRetryCount)
	}
	return c
}

// credentials reads the certificate files.
func (c Config) credentials() (credentials.TransportCredentials, error) {
	if c.TLS != nil {
		return credentials.NewTLS(c.TLS), nil
	}
	return tlsFileCredentials(c.CACert, c.ClientCert, c.ClientKey)
}

// HostPort reads an address as Config.Addresses takes it, and says whether TLS is meant.
func HostPort(address string) (hostPort string, secure bool, err error) {
	e, err := route.ParseAddress(address)
	return e.HostPort, e.Secure, err
}
