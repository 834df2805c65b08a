package doctor

import (
	"fmt"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// checkProvider reports whether a node can use the SSO identity provider. The node runs the test itself, because its
// network and its trusted CAs can differ from this host's.
func (d *Doctor) checkProvider(node string, p *pb.ProviderProbe) {
	switch {
	case p == nil:
	case p.Error == "":
		d.ok("sso", node, "%s can reach the identity provider %s", node, p.Issuer)
	case p.ReportedIssuer != "":
		d.Fail("sso/issuer", node, fmt.Sprintf("%s rejects all sign-ins because its oidc.issuer is %q, but the identity provider reports %q", node, p.Issuer, p.ReportedIssuer),
			"make oidc.issuer match the provider's issuer exactly, including any trailing slash, and restart the node")
	case p.Untrusted:
		d.Fail("sso/tls", node, fmt.Sprintf("%s does not trust the certificate of the identity provider: %s", node, p.Error),
			"if a private CA issued the certificate, set oidc.ca to that CA's certificate and restart the node; otherwise check the certificate's names and dates")
	case p.Unreachable:
		d.Fail("sso/reach", node, fmt.Sprintf("%s cannot reach the identity provider: %s", node, p.Error),
			"check oidc.issuer, and the node's DNS, firewall and HTTPS_PROXY; on Kubernetes, allow the provider in the chart's networkPolicy")
	default:
		d.Fail("sso/issuer", node, fmt.Sprintf("%s gets no valid OpenID Connect discovery document from %s: %s", node, p.Issuer, p.Error),
			"set oidc.issuer to the provider's issuer URL, without /.well-known/openid-configuration, and restart the node")
	}
}
