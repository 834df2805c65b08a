// Package proxy opens the client's connections through an HTTP proxy, with the CONNECT method.
//
// A [Dialer] either always uses a proxy that the user chose, or races a direct connection against the proxy that
// HTTPS_PROXY names. TLS to the node runs inside the tunnel, so the proxy sees only the node's address.
//
// No error of this package contains a proxy's credentials or any text that a proxy sent.
package proxy
