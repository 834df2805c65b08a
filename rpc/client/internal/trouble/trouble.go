package trouble

import (
	"regexp"
	"strings"
)

// certificateTrouble finds what crypto/tls says when the two ends do not accept each
// other: no other try changes it until somebody changes a file or a clock.
var certificateTrouble = regexp.MustCompile(`x509: |remote error: tls: .*(certificate|unknown authority)|first record does not look like a TLS handshake`)

// timeIsOver finds what gRPC says when nobody said anything.
var timeIsOver = regexp.MustCompile(`context (deadline exceeded|canceled)`)

// turnedAway finds what Unix and Windows say at once where there is no server, or no network.
var turnedAway = regexp.MustCompile(`(?i)connection refused|actively refused it|no such host|network is unreachable|unreachable network|no route to host`)

// brokeOff finds what gRPC says of a connection that ended under a request.
var brokeOff = regexp.MustCompile(`error reading from server|transport is closing|connection is (closing|draining)|keepalive ping failed`)

// WithCertificate says whether the two ends do not accept each other.
func WithCertificate(message string) bool { return certificateTrouble.MatchString(message) }

// TurnedAway says whether there is certainly no server to be reached at the address.
func TurnedAway(message string) bool { return turnedAway.MatchString(message) }

// TooLarge says whether a message was beyond what its reader takes.
func TooLarge(message string) bool { return strings.Contains(message, "larger than max") }

// At words the last failure of a search through these addresses.
func At(addresses []string, message string) string {
	where := strings.Join(addresses, ", ")
	switch {
	case where == "", WithCertificate(message):
	case timeIsOver.MatchString(message):
		return "no answer from " + where
	case TurnedAway(message):
		return "no licence server answers at " + where + " (" + turnedAway.FindString(message) + ")"
	case brokeOff.MatchString(message):
		return "the connection to the licence server broke off (" + where + ")"
	}
	return Plain(message)
}

// Plain takes gRPC's wrapping off a message, and says what usually is behind trouble with TLS.
func Plain(message string) string {
	if inner := dialTrouble.FindStringSubmatch(message); inner != nil {
		message = inner[1]
	}
	switch {
	case strings.Contains(message, "error reading server preface: EOF"), strings.Contains(message, "error reading server preface: read tcp"):
		return "the server hung up: if it speaks TLS, write https:// before its address"
	case strings.Contains(message, "first record does not look like a TLS handshake"):
		return "the server speaks plain text: write its address without https://"
	case strings.Contains(message, "certificate required"):
		return "the server asks for a client certificate (tls: certificate required): set SEATKEEPER_CLIENT_CERT and SEATKEEPER_CLIENT_KEY"
	case strings.Contains(message, "remote error: tls: expired certificate"):
		return "the server says that your certificate (SEATKEEPER_CLIENT_CERT) has expired: make a new one with seatkeeper tls cert renew NAME"
	case strings.Contains(message, "remote error: tls: bad certificate"), strings.Contains(message, "remote error: tls: unknown certificate"):
		return "the server does not accept your certificate (SEATKEEPER_CLIENT_CERT): use one that the CA of the cluster has signed"
	case strings.Contains(message, "certificate has expired or is not yet valid"):
		return "the server's certificate has expired or begins later: replace it with seatkeeper tls cert renew, and look at the clock of this machine (" + detail(message) + ")"
	case strings.Contains(message, "x509: certificate is valid for"), strings.Contains(message, "x509: cannot validate certificate for"):
		return "the server's certificate does not name the address you use: use one that it names, or make it anew with --host (" + detail(message) + ")"
	case strings.Contains(message, "signed by unknown authority"):
		return "the server's certificate is signed by an unknown authority: set SEATKEEPER_CACERT to the CA of the cluster"
	}
	return message
}

// detail is what crypto/x509 says.
func detail(message string) string {
	_, said, _ := strings.Cut(message, "x509: ")
	return strings.TrimRight(said, `"`)
}

// dialTrouble finds what the system said in what grpc makes of it.
var dialTrouble = regexp.MustCompile(`desc = "(?:transport: )?(?:Error while dialing: )?(.*)"$`)
