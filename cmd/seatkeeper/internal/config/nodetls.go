package config

import (
	"cmp"
	"net"
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/pemfile"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// UseNodeTLS fills in the client settings from the node's TLS settings, so that commands on a node need only --config.
// By default, commands then connect to the node's address over HTTPS and trust the node's CA. If client certificates
// are required, commands also present the node's certificate, if it is in a file.
func (l *Loaded) UseNodeTLS() {
	if !l.TLS.Enabled() {
		return
	}
	c := &l.Client
	derive := func(key string, setting *string, value string) {
		if *setting != value {
			*setting, l.Origin[key] = value, "tls"
		}
	}
	addr := c.Addr
	if l.defaultAddress { // "config init" writes the default into the file
		addr = Advertised(l.API.Bind, l.API.Advertise)
	}
	derive("client.addr", &c.Addr, SecureAddresses(addr))
	if !strings.Contains(strings.ToLower(c.Addr), "https://") {
		return
	}
	if !c.Trust().Pinned() && !l.TLS.apiCertServes(SplitList(c.Addr)[0]) {
		derive("client.cacert", &c.CACert, cmp.Or(c.CACert, l.TLS.CA))
	}
	if c.ClientCert == "" && l.TLS.Cert != "" && l.TLS.ClientCerts == ClientCertsRequired {
		derive("client.client_cert", &c.ClientCert, l.TLS.Cert)
		derive("client.client_key", &c.ClientKey, l.TLS.Key)
	}
}

// apiCertServes reports whether the node presents tls.api_cert at an address. The system's CAs then apply.
func (c TLS) apiCertServes(address string) bool {
	hostPort, _, _ := client.HostPort(address) // an invalid address matches no certificate
	host, _, _ := net.SplitHostPort(hostPort)
	chain, err := pemfile.File{Path: c.APICert}.Certificates()
	return err == nil && chain[0].VerifyHostname(host) == nil
}
