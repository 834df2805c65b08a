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

	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/route"
)

// Environment variables that configure the SDK. [FromEnv] and [Config.WithEnv] read them, except where noted.
const (
	EnvAddr         = "SEATKEEPER_ADDR"
	EnvToken        = "SEATKEEPER_TOKEN"
	EnvTenant       = "SEATKEEPER_TENANT"
	EnvCACert       = "SEATKEEPER_CACERT"
	EnvClientCert   = "SEATKEEPER_CLIENT_CERT"
	EnvClientKey    = "SEATKEEPER_CLIENT_KEY"
	EnvProxy        = "SEATKEEPER_PROXY"
	EnvForward      = "SEATKEEPER_FORWARD"       // 1 or true
	EnvBorrowFolder = "SEATKEEPER_BORROW_FOLDER" // read by BorrowFolder
	EnvBooking      = "SEATKEEPER_BOOKING"       // read by OpenSession
	// The next three names come from FlexNet. The intervals are in seconds.
	EnvCheckInterval = "LM_A_CHECK_INTERVAL"
	EnvRetryCount    = "LM_A_RETRY_COUNT"
	EnvRetryInterval = "LM_A_RETRY_INTERVAL"
)

// DefaultPort is the API port that is used if an address has no port.
const DefaultPort = route.DefaultPort

// DefaultAddress is used if Config.Addresses is empty.
const DefaultAddress = "127.0.0.1:7800"

// Default and minimum values for Config.
const (
	// DefaultCallTimeout limits a call whose context has no deadline, so that a license check cannot block an
	// application forever. The timeout is longer than a leader election.
	DefaultCallTimeout = 30 * time.Second
	// DefaultAttemptTimeout limits the wait for one node's response, so that there is time to try the other nodes if
	// one hangs.
	DefaultAttemptTimeout = 2 * time.Second
	// minAttemptTimeout is the shortest attempt timeout. The value still allows for two intercontinental round trips.
	minAttemptTimeout = 250 * time.Millisecond
	// operatorAttempt is the timeout for one attempt of an administrative request. The timeout is longer than usual,
	// because listings and license uploads take longer than a heartbeat.
	operatorAttempt = 5 * time.Second
	// DefaultRetryInterval is the default for the longest delay between two rounds of retries.
	DefaultRetryInterval = 5 * time.Second
	// MinRetryInterval, MinCheckInterval and MinRetryCount are lower bounds for the corresponding Config fields. The
	// environment may hold settings that were meant for another license server. The lower bounds keep those settings
	// from flooding the cluster, or from making a call give up during a leader election.
	MinRetryInterval = time.Second
	MinCheckInterval = 10 * time.Second
	MinRetryCount    = 3
	// maxAddresses limits how many node addresses can be configured, and how many can be discovered. A cluster usually
	// has three to five nodes.
	maxAddresses = 64
)

// Config configures a [Client]. The zero value connects to a node on this machine without TLS. [New] does not read
// environment variables. To fill in empty fields from the environment, call [Config.WithEnv] first.
type Config struct {
	// Addresses lists the nodes, each as https://host:port, http://host:port, host:port, host or port@host. The default
	// is DefaultAddress. One address is enough, but with several addresses the client can start even while one node is
	// down. Without https://, the access token is sent unencrypted.
	//
	// The addresses may belong to several clusters. A session then uses the first cluster that has a license
	// for the feature that it requests, and stays with that cluster.
	Addresses []string
	// EnvPrefix lets your program use vendor-specific environment variables, which take precedence over the SEATKEEPER_
	// variables. With the prefix "ACME", WithEnv reads ACME_LICENSE_SERVERS, ACME_LICENSE_TOKEN, ACME_LICENSE_CACERT
	// and so on.
	EnvPrefix string
	// Token is the access token. The client sends it as a bearer token with every request.
	Token string
	// Tenant is the tenant whose licenses are used. If it is empty, the cluster's default tenant is used.
	Tenant string
	// CACert, ClientCert and ClientKey are the paths of PEM files for https addresses. If CACert is empty,
	// the system's root certificates are used. The client reads the files again for each new connection, so
	// you can replace them while the program runs.
	CACert, ClientCert, ClientKey string
	// TLS, if not nil, is the TLS configuration. TLS cannot be combined with CACert, ClientCert or ClientKey.
	TLS *tls.Config
	// Proxy is the URL of an HTTP proxy for all connections, in the form http[s]://[USER:PASSWORD@]HOST[:PORT]. Set
	// Proxy to ProxyNone to never use a proxy. If Proxy is empty, the client connects directly. If a direct connection
	// to an https address fails, the client falls back to the proxy in HTTPS_PROXY, unless NO_PROXY excludes the
	// address. WithEnv reads HTTPS_PROXY and NO_PROXY.
	Proxy string

	// VendorKeys lists the vendor's public keys (the contents of VENDOR.verifier.key), which you embed in your program.
	// If VendorKeys is set, the cluster must prove that each seat comes from a license signed with one of these keys.
	// If the proof fails, the client releases the seat and the checkout fails with the reason NotGenuine.
	//
	// Requests made through Client.Seats or OpenPipeline are not verified. RequireBound, RefuseForked,
	// OnForked and MarkFile apply only if VendorKeys is set.
	VendorKeys []string
	// RequireBound rejects licenses that are not bound to the cluster's key.
	RequireBound bool
	// RefuseForked makes the client reject seats from a forked cluster. A cluster is forked if it was copied or rolled
	// back to an earlier state. By default the client accepts such seats and calls OnForked.
	RefuseForked bool
	// OnForked is called once, when the client first detects a forked cluster, unless RefuseForked is set. The callback
	// must not call the client. If OnForked is nil, the client logs a warning with log/slog.
	OnForked func(error)
	// MarkFile is the file where the client records the latest Raft log position of each cluster, in order to detect a
	// copied or rolled-back cluster. The default is seatkeeper/clusters.json in the user's configuration directory.
	MarkFile string

	// Forward makes the client use only the configured addresses, and ask followers to forward its requests to the
	// leader. Forward is rarely needed, because a client that cannot reach the leader falls back to forwarding
	// automatically.
	Forward bool

	// CheckInterval is the longest time between two heartbeats. CheckInterval can make heartbeats more frequent than
	// the server asks for, but never less frequent. If CheckInterval is 0, the server's interval is used. The minimum
	// is MinCheckInterval.
	CheckInterval time.Duration
	// RetryCount limits how many times a call tries all nodes. If RetryCount is 0, a call retries until its context is
	// done. Otherwise the minimum is MinRetryCount. The limit does not apply to heartbeats.
	RetryCount int
	// RetryInterval is the longest delay between two rounds of retries. The default is DefaultRetryInterval. The
	// minimum is MinRetryInterval.
	RetryInterval time.Duration
	// CallTimeout limits calls whose context has no deadline. The default is DefaultCallTimeout.
	CallTimeout time.Duration
	// AttemptTimeout limits one attempt on one node, not counting time spent waiting for a free seat. The
	// default is DefaultAttemptTimeout.
	AttemptTimeout time.Duration

	// Tracer, if not nil, adds the SDK's requests to the application's traces. See package oteltrace.
	Tracer Tracer

	// BatchHeartbeats combines the heartbeats of up to several thousand sessions into one request. The option is meant
	// for agents and relays that hold sessions on behalf of other programs.
	BatchHeartbeats bool

	// Clock returns the current time on a clock that keeps running while the machine is suspended. If it is
	// nil, SystemClock is used.
	Clock func() Instant
	// Jitter returns random numbers in [0,1) for retry and heartbeat delays. If it is nil, math/rand/v2 is
	// used.
	Jitter func() float64
	// Dial opens a connection to host:port. If it is nil, the client uses TCP. If Proxy is a URL, Dial opens
	// the connection to the proxy. Setting Dial disables the fallback to HTTPS_PROXY.
	Dial func(ctx context.Context, hostPort string) (net.Conn, error)

	// httpsProxy and noProxy are the values of HTTPS_PROXY and NO_PROXY that WithEnv found.
	httpsProxy, noProxy string
}

// FromEnv returns a client that is configured entirely by environment variables, such as SEATKEEPER_ADDR.
func FromEnv() (*Client, error) {
	cfg, err := Config{}.WithEnv()
	if err != nil {
		return nil, err
	}
	return New(cfg)
}

// WithEnv returns a copy of c in which empty fields are filled in from the environment. The error has one
// line for each variable with an invalid value.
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
			return 0 // unset, or set to a value meant for other software
		}
		// In FlexNet, zero and negative values disable the setting. Seatkeeper uses its minimum instead, so return 1
		// and let withDefaults raise the value.
		return max(int(n), 1)
	}
	text(&c.Token, EnvToken)
	text(&c.Tenant, EnvTenant)
	text(&c.Proxy, EnvProxy)
	c.httpsProxy = eitherCase(lookup, "HTTPS_PROXY")
	c.noProxy = eitherCase(lookup, "NO_PROXY")
	if v, _ := lookup(EnvForward); v != "" && !c.Forward {
		on, err := strconv.ParseBool(strings.TrimSpace(v))
		if err != nil {
			errs = append(errs, fmt.Errorf("%s=%.40q is invalid: use 1 or 0", EnvForward, v))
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

// vendorFirst returns a lookup function that prefers the vendor's variables to the SEATKEEPER_ variables. If the
// vendor's variables include the server addresses, all SEATKEEPER_ variables are ignored. The access token and
// certificates in those variables would belong to a different cluster.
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

// Validate checks c and returns an error with one line for each invalid setting.
func (c Config) Validate() error {
	_, err := c.endpoints()
	_, proxyErr := c.chosenProxy()
	errs := []error{err, proxyErr}
	if len(c.Addresses) > maxAddresses {
		errs = append(errs, fmt.Errorf("too many addresses (%d): at most %d are allowed", len(c.Addresses), maxAddresses))
	}
	for name, d := range map[string]time.Duration{"check interval": c.CheckInterval, "retry interval": c.RetryInterval,
		"call timeout": c.CallTimeout, "attempt timeout": c.AttemptTimeout} {
		if d < 0 {
			errs = append(errs, fmt.Errorf("%s %v must not be negative", name, d))
		}
	}
	if c.RetryCount < 0 {
		errs = append(errs, fmt.Errorf("retry count %d must not be negative", c.RetryCount))
	}
	if strings.ContainsAny(c.Token, "\r\n") {
		errs = append(errs, errors.New("the access token must not contain a line break"))
	}
	if (c.ClientCert == "") != (c.ClientKey == "") {
		errs = append(errs, fmt.Errorf("the client certificate or its key is missing: set both %s and %s, or neither", EnvClientCert, EnvClientKey))
	}
	if c.TLS != nil && (c.CACert != "" || c.ClientCert != "") {
		errs = append(errs, errors.New("TLS is configured twice: set either Config.TLS or the certificate files"))
	}
	if len(c.VendorKeys) > 0 || c.RequireBound || c.RefuseForked {
		_, err := proof.NewVerifier(c.VendorKeys, c.RequireBound)
		errs = append(errs, err)
	}
	slices.SortFunc(errs, func(a, b error) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	return errors.Join(errs...)
}

// endpoints parses the addresses. Either all addresses or none must use https, so that an access token meant for an
// encrypted connection is never sent unencrypted.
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
			errs = append(errs, fmt.Errorf("address %q: cannot mix https and plain-text addresses; use https:// for all of them or for none", a))
			continue
		}
		if !slices.Contains(list, e) {
			list = append(list, e)
		}
	}
	hasCertificates := c.CACert != "" || c.ClientCert != "" || c.TLS != nil
	if len(list) > 0 && !list[0].Secure && hasCertificates {
		errs = append(errs, fmt.Errorf("certificates are configured, but %s is a plain-text address: add https:// to it", list[0].HostPort))
	}
	return list, errors.Join(errs...)
}

// withDefaults applies the default and minimum values.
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

// HostPort parses an address in any format that Config.Addresses accepts. It returns the address as host:port
// and reports whether it uses TLS.
func HostPort(address string) (hostPort string, secure bool, err error) {
	e, err := route.ParseAddress(address)
	return e.HostPort, e.Secure, err
}
