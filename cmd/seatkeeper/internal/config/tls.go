package config

import (
	"cmp"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

// TLS configures the certificates that this node presents to clients and other nodes. The node either reads its
// certificate from Cert and Key, or issues it with CAKey. If CA is empty, TLS is disabled.
type TLS struct {
	Cert string `yaml:"cert"`
	Key  string `yaml:"key"`
	// CA is the certificate authority that signed the certificates of all nodes and clients.
	CA string `yaml:"ca"`
	// CAKey is the CA's private key. With it, the node issues and renews its own certificate.
	CAKey string `yaml:"ca_key"`
	// Hosts lists the names and addresses that such a certificate has in addition to the node's own.
	Hosts        []string `yaml:"hosts"`
	CertLifetime string   `yaml:"cert_lifetime"`
	// APICert and APIKey are an optional certificate from any CA, for the clients that connect by one of its names.
	APICert string `yaml:"api_cert"`
	APIKey  string `yaml:"api_key"`
	// ClientCerts controls whether API clients must present a certificate.
	ClientCerts string `yaml:"client_certs"`
	// If BindUser is true, a client that presents a certificate can act only as the user named in that certificate.
	BindUser bool `yaml:"bind_user"`
	// PeerName is the DNS name that every node certificate contains.
	PeerName string `yaml:"peer_name"`
	// MinVersion is the oldest version of TLS that clients may use. Nodes always use TLS 1.3 with each other.
	MinVersion string `yaml:"min_version"`
}

// These are the allowed values of tls.min_version.
const (
	TLS12 = "1.2"
	TLS13 = "1.3"
)

// These are the allowed values of tls.client_certs. With "none", the server still verifies any certificate that it
// receives, but uses certificates only to recognize other nodes.
const (
	ClientCertsNone     = "none"
	ClientCertsOptional = "optional"
	ClientCertsRequired = "required"
)

const (
	// DefaultPeerName is the DNS name that marks a certificate as a node certificate. Every node certificate contains
	// this name, and no client certificate does.
	DefaultPeerName = connection.DefaultNodeName
	// defaultCertLifetime leaves at least 45 days on a certificate, which is more than monitoring tools warn about.
	defaultCertLifetime = "90d"
	// maxCertHosts keeps a certificate well below the size that TLS libraries accept.
	maxCertHosts = 100
)

// Enabled reports whether the node uses TLS.
func (c TLS) Enabled() bool { return c.Cert != "" || c.CAKey != "" }

// NodeName returns the DNS name by which nodes recognize each other.
func (c TLS) NodeName() string { return cmp.Or(c.PeerName, DefaultPeerName) }

// Lifetime returns how long a certificate that the node issues for itself is valid.
func (c TLS) Lifetime() (time.Duration, error) {
	return durationIn(cmp.Or(c.CertLifetime, defaultCertLifetime), 10*time.Second, 365*24*time.Hour)
}

// CertHosts returns the names and addresses by which clients and other nodes reach this node.
func (c *Config) CertHosts() (hosts []string) {
	for _, address := range []string{Advertised(c.API.Bind, c.API.Advertise), Advertised(c.Raft.Bind, c.Raft.Advertise)} {
		if host, _, err := net.SplitHostPort(address); err == nil && !IsWildcard(host) {
			hosts = append(hosts, host)
		}
	}
	return append(hosts, c.TLS.Hosts...)
}

var dnsName = lazyregexp.New(`^(\*\.)?[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?(\.[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?)*$`)

// IsDNSName reports whether a certificate can have the name, which may begin with a wildcard.
func IsDNSName(name string) bool { return len(name) <= 253 && dnsName().MatchString(name) }

// validateTLS checks that the TLS settings are consistent. The certificate files are not read until the server starts.
func (c *Config) validateTLS(bad func(key, format string, args ...any)) {
	t := c.TLS
	switch {
	case t.CAKey != "" && (t.Cert != "" || t.Key != ""):
		bad("tls.ca_key", "cannot be used with tls.cert and tls.key, because the node issues its own certificate: remove ca_key, or remove cert and key")
	case t.CAKey != "" && t.CA == "":
		bad("tls.ca_key", "needs tls.ca")
	case t.CAKey == "" && ((t.Cert == "") != (t.Key == "") || (t.Cert == "") != (t.CA == "")):
		bad("tls", "cert, key and ca must be set together: set all three or none")
	}
	c.validateIssuing(bad)
	if (t.APICert == "") != (t.APIKey == "") {
		bad("tls", "api_cert and api_key must be set together: set both or neither")
	} else if t.APICert != "" && t.CA == "" {
		bad("tls.api_cert", "needs a certificate for the connections between nodes: also set tls.ca with tls.ca_key, or with tls.cert and tls.key")
	}
	modes := []string{ClientCertsNone, ClientCertsOptional, ClientCertsRequired}
	if !slices.Contains(modes, t.ClientCerts) {
		bad("tls.client_certs", "invalid value %q: use one of %s", t.ClientCerts, strings.Join(modes, ", "))
	} else if t.ClientCerts != ClientCertsNone && t.Cert+t.Key+t.CA == "" {
		bad("tls.client_certs", "%s needs tls.cert, tls.key and tls.ca", t.ClientCerts)
	}
	if !slices.Contains([]string{"", TLS12, TLS13}, t.MinVersion) {
		bad("tls.min_version", "invalid value %q: use %s or %s", t.MinVersion, TLS12, TLS13)
	}
	if t.BindUser && t.ClientCerts == ClientCertsNone {
		bad("tls.bind_user", "needs tls.client_certs: required (or optional)")
	}
}

// validateIssuing checks the settings of a certificate that the node issues for itself.
func (c *Config) validateIssuing(bad func(key, format string, args ...any)) {
	t := c.TLS
	if _, err := t.Lifetime(); err != nil {
		bad("tls.cert_lifetime", "%v", err)
	} else if t.CertLifetime != "" && t.CAKey == "" {
		bad("tls.cert_lifetime", "needs tls.ca_key, because it applies only to certificates that the node issues")
	}
	if len(t.Hosts) > 0 && t.CAKey == "" {
		bad("tls.hosts", "needs tls.ca_key, because it applies only to certificates that the node issues")
	} else if len(t.Hosts) > maxCertHosts {
		bad("tls.hosts", "%d names are too many: use at most %d", len(t.Hosts), maxCertHosts)
	}
	for _, host := range t.Hosts {
		if net.ParseIP(host) == nil && !IsDNSName(host) {
			bad("tls.hosts", "%.80q is neither a DNS name nor an IP address (omit any port)", host)
		}
	}
}
