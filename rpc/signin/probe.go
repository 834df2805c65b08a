package signin

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// probeTimeout is short because doctor waits for the result.
const probeTimeout = 4 * time.Second

// Probe runs OpenID Connect discovery as a sign-in would, without using a cached result. It returns nil if SSO is
// disabled.
func (c Config) Probe(ctx context.Context) *pb.ProviderProbe {
	if c.Issuer == "" {
		return nil
	}
	client := newProvider(c).client
	defer client.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(oidc.ClientContext(ctx, client), probeTimeout)
	defer cancel()
	probe := &pb.ProviderProbe{Issuer: c.Issuer}
	_, err := oidc.NewProvider(ctx, c.Issuer)
	if err == nil {
		return probe
	}
	probe.Error = fmt.Sprintf("%.300s", err) // the error can contain a whole error page
	if mismatch, ok := errors.AsType[*oidc.IssuerMismatchError](err); ok {
		probe.ReportedIssuer = fmt.Sprintf("%.300s", mismatch.Discovered)
	}
	_, probe.Untrusted = errors.AsType[*tls.CertificateVerificationError](err)
	_, noResponse := errors.AsType[*url.Error](err)
	probe.Unreachable = noResponse && !probe.Untrusted
	return probe
}
