package client

import (
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

// gRPC passes on only the text of a connection error, so this file classifies errors by their
// text. Keep all such comparisons here.

// certificatePattern matches TLS handshake failures. After these failures, a retry cannot succeed until someone fixes a
// certificate, a setting or a clock.
var certificatePattern = lazyregexp.New(`x509: |remote error: tls: .*(certificate|unknown authority)|first record does not look like a TLS handshake|` +
	connection.ErrForeign.Error() + "|" + requiresTLS)

// requiresTLS is the message for a plain-text address at which a server has responded with TLS.
const requiresTLS = "the server uses TLS: add https:// to its address, or ask your administrator for a connection string"

// timeoutPattern matches a call that ended without a response.
var timeoutPattern = lazyregexp.New(`context (deadline exceeded|canceled)`)

// noServerPattern matches the immediate errors that Unix and Windows report if nothing listens at
// an address or the network is down.
var noServerPattern = lazyregexp.New(`(?i)connection refused|actively refused it|no such host|network is unreachable|unreachable network|no route to host|the proxy .* is not reachable \((the connection was refused|its name does not resolve|there is no route)`)

// disconnectPattern matches a connection that was closed during a request.
var disconnectPattern = lazyregexp.New(`error reading from server|transport is closing|connection is (closing|draining)|keepalive ping failed`)

// closedAtOncePattern matches a new connection that was closed or reset while the client read the server's preface or wrote its own.
var closedAtOncePattern = lazyregexp.New(`error reading server preface: (EOF|read tcp|connection reset)|write tcp .*(broken pipe|connection reset|wsasend)`)

// notGRPCPattern matches the errors that result from a proxy or web server that cannot pass gRPC to a node. The pattern
// does not match statuses such as 502, because a working proxy returns those when the nodes are down.
var notGRPCPattern = lazyregexp.New(`http2: frame too large|tls: no application protocol|missing selected ALPN|` +
	`unexpected HTTP status code received from server: (200|30\d|40[045]|415|50[15])`)

// isNotGRPCError reports whether the address is served by something that does not speak gRPC.
func isNotGRPCError(message string) bool { return notGRPCPattern.MatchString(message) }

// isCertificateError reports whether the TLS handshake was rejected by either side.
func isCertificateError(message string) bool { return certificatePattern.MatchString(message) }

// isSetupError reports whether a server has responded, but a certificate, a setting or a proxy prevents the call.
func isSetupError(message string) bool { return isCertificateError(message) || isNotGRPCError(message) }

// isNoServerError reports whether an error message proves that no server is reachable at the address.
func isNoServerError(message string) bool { return noServerPattern.MatchString(message) }

// isClosedAtOnce reports whether the server closed a new connection without speaking HTTP/2.
func isClosedAtOnce(message string) bool { return closedAtOncePattern.MatchString(message) }

// isMessageTooLarge reports whether a message exceeded the receiver's size limit.
func isMessageTooLarge(message string) bool { return strings.Contains(message, "larger than max") }

// describeConnError returns a message for the user after a call has failed on all of the given addresses.
func describeConnError(addresses []string, message string) string {
	where := strings.Join(addresses, ", ")
	switch {
	case where == "", isCertificateError(message), strings.Contains(message, " the proxy http"):
	case timeoutPattern.MatchString(message):
		return "no response from " + where
	case isNoServerError(message):
		return "cannot connect to the license server at " + where + " (" + noServerPattern.FindString(message) + ")"
	case disconnectPattern.MatchString(message):
		return "lost the connection to the license server (" + where + ")"
	}
	return simplifyConnError(message)
}

// simplifyConnError removes gRPC's wrapping from a message and explains common TLS failures.
func simplifyConnError(message string) string {
	if inner := dialPattern.FindStringSubmatch(message); inner != nil {
		message = inner[1]
	}
	switch {
	case strings.Contains(message, connection.ErrForeign.Error()):
		return connection.ErrForeign.Error() + ": ask your administrator for a new connection string"
	case isClosedAtOnce(message):
		return "the server closed the connection: if it uses TLS, add https:// to its address"
	case isNotGRPCError(message):
		return "the address responds, but not with gRPC (" + notGRPCPattern.FindString(message) + "): check the port, and if a proxy or load balancer is in between, " +
			"configure it to pass TCP or gRPC through, for example with grpc_pass in nginx"
	case strings.Contains(message, "remote error: tls: internal error"):
		return "the server refused the connection because too many clients are connecting at once (limits.connections): try again later"
	case strings.Contains(message, "authentication handshake failed: EOF"):
		return "the connection was closed during the TLS handshake: if the address is a load balancer, check that it has a healthy node, " +
			"and that it is in the nodes' trusted_proxies if it uses the PROXY protocol"
	case strings.Contains(message, "first record does not look like a TLS handshake"):
		return "the server does not use TLS: remove https:// from its address"
	case strings.Contains(message, "certificate required"):
		return "the server requires a client certificate (tls: certificate required): set SEATKEEPER_CLIENT_CERT and SEATKEEPER_CLIENT_KEY"
	case strings.Contains(message, "remote error: tls: expired certificate"):
		return "the server rejected your client certificate (SEATKEEPER_CLIENT_CERT) because it has expired: renew it with seatkeeper tls cert renew NAME"
	case strings.Contains(message, "remote error: tls: bad certificate"), strings.Contains(message, "remote error: tls: unknown certificate"):
		return "the server rejected your client certificate (SEATKEEPER_CLIENT_CERT): use one that is signed by the cluster's CA"
	case strings.Contains(message, "certificate has expired or is not yet valid"):
		return "the server's certificate has expired or is not valid yet: check this machine's clock, or renew the certificate with seatkeeper tls cert renew (" + x509Detail(message) + ")"
	case strings.Contains(message, "x509: certificate is valid for"), strings.Contains(message, "x509: cannot validate certificate for"):
		return "the server's certificate is not valid for this address: use an address that it lists, or create a new certificate with --host (" + x509Detail(message) + ")"
	case strings.Contains(message, "signed by unknown authority"):
		return "the server's certificate is signed by an unknown authority: set SEATKEEPER_CACERT to the cluster's CA certificate, or ask your administrator for a connection string"
	}
	return message
}

// x509Detail returns the part of a message that comes from crypto/x509.
func x509Detail(message string) string {
	_, detail, _ := strings.Cut(message, "x509: ")
	return strings.TrimRight(detail, `"`)
}

// dialPattern extracts the operating system's error from a gRPC dial error.
var dialPattern = lazyregexp.New(`desc = "(?:transport: )?(?:Error while dialing: )?(.*)"$`)
