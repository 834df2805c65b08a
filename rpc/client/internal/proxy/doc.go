// Package proxy opens the client's connections through an HTTP proxy, with the CONNECT method.
//
// A [Dialer] has two modes. It either always uses a proxy that the user chose, or tries both a direct connection and
// the proxy in HTTPS_PROXY. TLS to the node runs inside the tunnel, so the proxy sees only the node's address.
//
// No error of this package contains a proxy's credentials or any text that a proxy sent.
package proxy
