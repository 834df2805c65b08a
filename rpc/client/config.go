package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/route"
)

// Environment variables that configure the SDK. [FromEnv] and [Config.WithEnv] read them, except where noted.
const (
	EnvAddr         = "SEATKEEPER_ADDR"
	EnvToken        = "SEATKEEPER_TOKEN"
	EnvTokenFile    = "SEATKEEPER_TOKEN_FILE" // a file that holds the access token
	EnvTenant       = "SEATKEEPER_TENANT"
	EnvCACert       = "SEATKEEPER_CACERT"
	EnvClientCert   = "SEATKEEPER_CLIENT_CERT"
	EnvClientKey    = "SEATKEEPER_CLIENT_KEY"
	EnvProxy        = "SEATKEEPER_PROXY"
	EnvForward      = "SEATKEEPER_FORWARD"       // 1 or true
	EnvWait         = "SEATKEEPER_WAIT"          // a duration such as 30m; see Session.Checkout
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
	// slowestUpload is the speed, in bytes per second, at which such a request is sent within the time that it gets in addition.
	slowestUpload = 32 << 10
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
//
// If the cluster is unreachable, the SDK retries as follows:
//
//   - If every address refuses the connection, the first checkout of a session fails within 2 seconds. This limit does
//     not apply if the program has asked to wait for a free seat, or has set RetryCount.
//   - If no node accepts a connection for another reason, such as a firewall that drops packets, the first checkout
//     fails 10 seconds after the host names were resolved. This limit does not apply if the program has asked to wait
//     for a free seat, or has set a deadline, a timeout or RetryCount.
//   - The SDK never stops retrying a heartbeat.
//   - The SDK retries any other request for CallTimeout, which is 30 seconds by default.
type Config struct {
	// Addresses lists the nodes, each as https://host:port, http://host:port, host:port, host or port@host. The default
	// is DefaultAddress. One address is enough, but with several addresses the client can start even while one node is
	// down. An address without a scheme uses TLS if certificates are configured, or if Token would otherwise leave this
	// host unencrypted. To send Token to a cluster without TLS, write http://. Every IP address of a host name counts as a node.
	//
	// Addresses may instead hold one connection string, which "seatkeeper connection-string" prints. It supplies the
	// addresses, replaces CACert, and may supply Token, Tenant and Proxy. Treat it as a secret.
	//
	// The addresses may belong to several clusters. A session then uses the first cluster that has a license
	// for the feature that it requests, and stays with that cluster.
	Addresses []string
	// ConnectionFile is the path of your program's own file with a connection string, for example next to the program.
	// If the file exists, WithEnv prefers it to the files that "seatkeeper connect" writes.
	ConnectionFile string
	// EnvPrefix lets your program use vendor-specific environment variables, which take precedence over the SEATKEEPER_
	// variables. With the prefix "ACME", WithEnv reads ACME_LICENSE_SERVERS, ACME_LICENSE_TOKEN, ACME_LICENSE_CACERT
	// and so on.
	EnvPrefix string
	// Token is the access token. The client sends it as a bearer token with every request.
	Token string
	// TokenAdvice is appended to the message if the cluster refuses Token. Set it if your program reads the token from its
	// own settings. By default, the message says which variable or file WithEnv has read the token from.
	TokenAdvice string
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
	// LicensePath is a machine license, or a directory of such files with the extension ".lic". A checkout tries them before
	// borrowed seats and the cluster, and uses no network if one fits. LicensePath requires VendorKeys. If it is set,
	// Addresses has no default. The latest time at which a license was used is recorded in the directory of MarkFile.
	//
	// With LicensePath, the SDK reports invalid connection settings, and resumes a session from a state file, only once a
	// checkout needs the cluster. [Client.Features] and [Client.Preview] ask only the cluster, and ignore machine licenses.
	LicensePath string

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

	found   found
	machine thisMachine
	// trust comes from the connection string.
	trust connection.Trust
	// resolve replaces DNS in tests.
	resolve func(ctx context.Context, host string) ([]netip.Addr, error)
}

// withoutString returns a copy of c in which a connection string is replaced with the settings that it holds.
func (c Config) withoutString() (Config, error) {
	if !connection.In(c.Addresses...) {
		return c, nil
	}
	s, err := connection.Parse(c.Addresses...)
	if err != nil && c.found.addresses != "" {
		err = fmt.Errorf("%s: %w", c.found.addresses, err)
	}
	if c.Token == "" && s.Token != "" {
		c.Token = s.Token
		c.found.token = c.originOfString()
		c.found.tokenInString = true
	}
	c.Addresses = s.URLs(c.hasCertificates())
	c.Tenant = cmp.Or(c.Tenant, s.Tenant)
	c.Proxy = cmp.Or(c.Proxy, s.Proxy)
	c.trust = s.Trust
	if s.Pinned() {
		c.CACert = "" // a leftover CA file must not widen what the string trusts
	}
	return c, err
}

// withoutConnection returns a copy of c without the settings that say how to reach a cluster.
func (c Config) withoutConnection() Config {
	c.Addresses, c.TLS = nil, nil
	c.Token, c.Proxy = "", ""
	c.CACert, c.ClientCert, c.ClientKey = "", "", ""
	c.found = found{}
	return c
}

// Validate checks c and returns an error with one line for each invalid setting.
func (c Config) Validate() error {
	c, stringErr := c.withoutString()
	if stringErr != nil {
		return connection.RedactError(stringErr)
	}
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
		errs = append(errs, errors.New(c.settingNames().Replace("the client certificate or its key is missing: set both "+EnvClientCert+" and "+EnvClientKey+", or neither")))
	}
	if c.TLS != nil && (c.CACert != "" || c.ClientCert != "") {
		errs = append(errs, errors.New("TLS is configured twice: set either Config.TLS or the certificate files"))
	}
	if len(c.VendorKeys) > 0 || c.RequireBound || c.RefuseForked || c.LicensePath != "" {
		_, err := proof.NewVerifier(c.VendorKeys, c.RequireBound)
		errs = append(errs, err)
	}
	slices.SortFunc(errs, func(a, b error) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	return connection.RedactError(errors.Join(errs...))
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
	impliesTLS := c.hasCertificates() || slices.ContainsFunc(addresses, c.exposesToken)
	for _, a := range addresses {
		e, err := route.ParseAddress(a)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		e.Secure = e.Secure || impliesTLS && !strings.Contains(a, "://")
		if len(list) > 0 && list[0].Secure != e.Secure {
			errs = append(errs, fmt.Errorf("address %q: cannot mix https and plain-text addresses; write https:// or http:// before all of them", a))
			continue
		}
		if !slices.Contains(list, e) {
			list = append(list, e)
		}
	}
	if len(list) > 0 && !list[0].Secure && c.hasCertificates() {
		errs = append(errs, fmt.Errorf("certificates are configured, but %s is a plain-text address: replace http:// with https://", list[0].HostPort))
	}
	return list, errors.Join(errs...)
}

// UsesTLS reports whether the addresses are valid, and a client would connect to them with TLS.
func (c Config) UsesTLS() bool {
	c, stringErr := c.withoutString()
	list, err := c.endpoints()
	return stringErr == nil && err == nil && list[0].Secure
}

func (c Config) hasCertificates() bool { return c.CACert != "" || c.ClientCert != "" || c.TLS != nil }

// exposesToken reports whether plain text to an address would take the access token off this host, although no scheme
// asks for that.
func (c Config) exposesToken(address string) bool {
	e, err := route.ParseAddress(address)
	if c.Token == "" || err != nil || strings.Contains(address, "://") {
		return false
	}

	host, _, _ := net.SplitHostPort(e.HostPort)
	server, _ := c.chosenProxy() // Validate reports the error
	return server != nil || host != "localhost" && !net.ParseIP(host).IsLoopback()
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
// and reports whether it uses TLS. For a connection string, it returns the first address.
func HostPort(address string) (hostPort string, secure bool, err error) {
	if connection.In(address) {
		s, err := connection.Parse(address)
		if err != nil {
			return "", false, err
		}
		address = s.Addresses[0]
	}
	e, err := route.ParseAddress(address)
	return e.HostPort, e.Secure, connection.RedactError(err)
}
