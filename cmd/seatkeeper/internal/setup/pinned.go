package setup

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/jointoken"
	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/internal/dns"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// attemptTimeout limits the connection to one node, and the request on it.
const attemptTimeout = 4 * time.Second

var errForeign = errors.New("its certificate is not from the CA that the join token names, so the token is for another cluster, or a proxy terminates TLS")

// callCluster sends a join request to the first node that can serve it. The request function gets the local address of
// the connection. The access token is sent only to a server that has a node certificate from the pinned CA.
func callCluster(ctx context.Context, a *cli.App, token jointoken.Token, request func(local net.IP) (*pb.JoinRequest, error)) (*pb.JoinResponse, error) {
	settings, err := cli.ClientTLS(config.Client{ClientCert: a.Flags["client.client_cert"], ClientKey: a.Flags["client.client_key"]})
	if err != nil {
		return nil, err
	}
	settings.MinVersion = tls.VersionTLS13
	settings.ServerName = token.PeerName
	settings.NextProtos = []string{"h2"}
	settings.InsecureSkipVerify = true // VerifyConnection replaces the default verification
	settings.VerifyConnection = func(s tls.ConnectionState) error { return verifyPinned(s.PeerCertificates, token) }
	addresses := token.Addresses
	if given := a.Flags["client.addr"]; given != "" {
		addresses = config.SplitList(given)
	}
	for deadline := time.Now().Add(a.RequestTimeout()); ; time.Sleep(500 * time.Millisecond) {
		var failures []string
		foreign := 0
		for _, address := range addresses {
			response, failure, err := callNode(ctx, address, settings, token.Access, request)
			if failure == nil {
				return response, err
			}
			failures = append(failures, fmt.Sprintf("%s: %v", address, failure))
			if errors.Is(failure, errForeign) {
				foreign++
			}
		}
		if foreign > 0 && foreign == len(addresses) {
			return nil, cli.Exitf(cli.ExitNotAllowed, "refusing to join %s", strings.Join(failures, "; "))
		}
		if time.Now().After(deadline) || ctx.Err() != nil {
			return nil, cli.Exitf(cli.ExitUnreachable, "cannot join through any node (%s): check that the nodes are running and that this host can reach their API port", strings.Join(failures, "; "))
		}
	}
}

func verifyPinned(chain []*x509.Certificate, token jointoken.Token) error {
	trust := connection.Trust{Fingerprints: []connection.Fingerprint{connection.Fingerprint(token.CaSha256)}, NodeName: token.PeerName}
	err := trust.Verify(chain, "", time.Now())
	if invalid, _ := errors.AsType[x509.CertificateInvalidError](err); invalid.Reason == x509.Expired {
		return fmt.Errorf("%w; correct the clock of this host or of that node", err)
	} else if err != nil {
		return errForeign
	}
	return nil
}

// callNode returns a failure if another node or a later attempt could succeed, and an error otherwise.
func callNode(ctx context.Context, address string, settings *tls.Config, token string, request func(net.IP) (*pb.JoinRequest, error)) (_ *pb.JoinResponse, failure, err error) {
	hostPort, _, err := client.HostPort(address)
	if err != nil {
		return nil, nil, cli.Usagef("%w", err)
	}
	// A separate connection tells which local address reaches the cluster, and yields errors that gRPC would hide.
	probe, err := dns.Dial(ctx, &net.Dialer{Timeout: attemptTimeout}, hostPort)
	if err != nil {
		return nil, err, nil
	}
	_ = probe.SetDeadline(time.Now().Add(attemptTimeout))
	secure := tls.Client(probe, settings)
	err = secure.HandshakeContext(ctx)
	secure.Close()
	if err != nil {
		return nil, err, nil
	}
	r, err := request(probe.LocalAddr().(*net.TCPAddr).IP)
	if err != nil {
		return nil, nil, err
	}
	conn, err := grpc.NewClient("passthrough:///"+probe.RemoteAddr().String(), grpc.WithTransportCredentials(credentials.NewTLS(settings)), grpc.WithNoProxy(), grpc.WithDisableServiceConfig())
	if err != nil {
		return nil, nil, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	response, err := pb.NewMembershipClient(conn).Join(metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token, auth.ForwardKey, "1"), r)
	if err == nil {
		return response, nil, nil
	}
	const another = ": create a new one on a node of the cluster with `seatkeeper init`, or with `seatkeeper token create --role join`"
	switch status := cli.StatusOf(err); lease.Reason(status.Reason) {
	case "", client.NotLeader, client.UnknownOutcome, lease.Overloaded:
		if status.Failure.NeedsClientCert || status.Failure.ClientCertRejected {
			return nil, nil, cli.Exitf(cli.ExitNotAllowed, "the cluster requires a client certificate from its CA: add --client-cert and --client-key")
		}
		return nil, errors.New(status.Message), nil
	case client.Unauthenticated:
		if status.Detail == wire.DetailTokenExpired {
			return nil, nil, cli.Exitf(cli.ExitNotAllowed, "the join token has expired"+another)
		}
		return nil, nil, cli.Exitf(cli.ExitNotAllowed, "the cluster does not know the join token, which has probably been revoked"+another)
	}
	return nil, nil, cli.LinkError(err)
}
