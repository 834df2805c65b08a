package tokens

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/internal/plaintext"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// stringOptions holds the flags of connection-string.
type stringOptions struct {
	addresses          []string
	systemCA, newToken bool
	allTenants         bool
	tokenFile          string
	user, description  string
	life               time.Duration
}

// printedString is the output of connection-string.
type printedString struct {
	String    string   `json:"connection_string"`
	Addresses []string `json:"addresses"`
	Tenant    string   `json:"tenant,omitempty"`
	TokenID   string   `json:"token_id,omitempty"`
}

// ConnectionStringCommand returns the command that prints a connection string.
func ConnectionStringCommand(a *cli.App) *cobra.Command {
	var o stringOptions
	cmd := &cobra.Command{
		Use:   "connection-string",
		Short: "Print the string that connects a workstation to this cluster",
		Long: `Prints one string with the cluster's addresses and the fingerprints of its CAs.
Users save it with "seatkeeper connect". Commands, the agent and the SDKs also
accept it in place of an address.

With --new-token, the string includes a new access token with the role client.
With --token-file, it includes an existing one. It never includes your own.
With --tenant, it selects that tenant. A new token is scoped to the selected
tenant, or to the tenant default, unless you give --all-tenants.

See docs/deploy/rollout.md.`,
		Example: `  seatkeeper connection-string --new-token --description workstations
  seatkeeper connection-string --new-token --tenant lab --user ann
  seatkeeper connection-string --address licenses.example.com`,
		Annotations: cli.Traits(cli.PerTenant, cli.HighImpact),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			for _, name := range []string{"user", "description", "expires-in", "all-tenants"} {
				if cmd.Flags().Changed(name) && !o.newToken {
					return cli.Usagef("--%s describes a new access token: add --new-token", name)
				}
			}
			if err := checkTokenLife(cmd, o.life); err != nil {
				return err
			}
			return printConnectionString(cmd.Context(), a, o)
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&o.addresses, "address", nil, "address for clients, such as one DNS name for all nodes (default: access.public_addresses, or the members' addresses)")
	f.BoolVar(&o.systemCA, "system-ca", false, "omit the fingerprints, so that clients verify the certificate with their system's CAs")
	f.BoolVar(&o.newToken, "new-token", false, "create an access token with the role client, and include it")
	f.StringVar(&o.tokenFile, "token-file", "", "include the access token from this file, which may hold an older connection string")
	f.BoolVar(&o.allTenants, "all-tenants", false, "make the new access token valid for all tenants")
	f.StringVar(&o.user, "user", "", "scope the new access token to this user (default: all users)")
	f.StringVar(&o.description, "description", "connection string", "description of the new access token")
	f.DurationVar(&o.life, "expires-in", 0, "how long the new access token is valid, such as 90d (default: it never expires)")
	cli.FreeText.Mark(cmd, "description")
	cli.Stdio.Mark(cmd, "token-file")
	cmd.MarkFlagsMutuallyExclusive("new-token", "token-file")
	return cmd
}

func printConnectionString(ctx context.Context, a *cli.App, o stringOptions) error {
	return a.WithConn(func(c *cli.Conn) error {
		target, err := c.Client.Membership().ConnectionTarget(ctx, &pb.ConnectionTargetRequest{})
		if err != nil {
			return cli.APIError(err)
		}
		s, err := o.stringFor(target)
		if err != nil {
			return err
		}
		warnOfDefaultPort(a, o.addresses, target.Addresses)
		if target.MissingNodes > 0 && len(o.addresses) == 0 {
			a.Warnf("fewer nodes are running than the setting voters asks for, and this string names only the current members: " +
				"print it after all nodes have joined, or give one DNS name for all nodes with --address")
		}
		s.Tenant = a.TenantFlag()
		if o.newToken {
			s.Tenant = tenantOfNewToken(a, access.Client, o.allTenants)
		}
		a.WarnOfSimilarTenant(ctx, c, s.Tenant)
		var tokenID string
		switch {
		case o.newToken:
			r := &pb.TokenCreateRequest{Role: access.Client.String(), Tenant: s.Tenant, AllTenants: o.allTenants,
				User: o.user, Description: o.description, ExpiresInS: uint32(o.life / time.Second)}
			s.Token, r.TokenId, r.TokenDigest = cli.MintToken()
			made, err := c.Client.Access().TokenCreate(ctx, r)
			if err != nil {
				return cli.APIError(err)
			}
			s.Tenant = made.GetToken().GetTenant()
			tokenID = r.TokenId
			fmt.Fprintf(a.Stderr, "created access token %s: save the string now, because it is not shown again, and keep it as secret as the token\n", tokenID)
		case o.tokenFile != "":
			if err := includeToken(ctx, a, &s, o.tokenFile); err != nil {
				return err
			}
		}
		if s.Token != "" {
			a.KeepPrivate(a.Stdout)
		}
		printed := printedString{s.Encode(), s.Addresses, s.Tenant, tokenID}
		return a.Print(printed, func(t *cli.Table) { t.Text("%s", printed.String) })
	})
}

// stringFor returns a connection string without a token.
func (o stringOptions) stringFor(target *pb.ConnectionTargetResponse) (s connection.String, err error) {
	list := strings.Join(o.addresses, ",")
	if connection.In(list) {
		return s, cli.Usagef("--address needs a host name or an IP address, not a connection string")
	}
	if o.systemCA && list == "" {
		return s, cli.Usagef("--system-ca needs --address with a name that is in the certificate")
	}
	if !o.systemCA {
		s = connection.To(target.Addresses, target.CaSha256, target.PeerName)
	}
	s.Cluster = target.ClusterId
	secure := o.systemCA || slices.ContainsFunc(s.Addresses, func(address string) bool { return strings.HasPrefix(address, "https://") })
	if list != "" && (s.Pinned() || secure) {
		list = config.SecureAddresses(list)
	}
	if list != "" {
		s.Addresses = config.SplitList(list)
	}
	if s.Pinned() && strings.Contains(strings.ToLower(list), "http://") {
		return s, cli.Usagef("this cluster uses TLS: remove http:// from --address")
	}
	if len(s.Encode()) > connection.MaxBytes/2 {
		return s, cli.Usagef("the string would be too long: remove unused CAs from tls.ca, or give fewer addresses")
	}
	if err := (client.Config{Addresses: s.Addresses}).Validate(); err != nil {
		return s, cli.Usagef("%w", err)
	}
	return s, nil
}

// warnOfDefaultPort warns about each address without a port, unless a member listens on the default port.
func warnOfDefaultPort(a *cli.App, addresses, members []string) {
	port := strconv.Itoa(config.APIPort)
	hasPort := func(hostPort string) bool { return strings.HasSuffix(hostPort, ":"+port) }
	if len(members) == 0 || slices.ContainsFunc(members, hasPort) {
		return
	}
	for _, address := range addresses {
		if hostPort, _, _ := client.HostPort(address); hasPort(hostPort) && !strings.Contains(address, port) {
			a.Warnf("--address %s has no port, so clients will use port %s, but the nodes listen on another one, as in %s", address, port, members[0])
		}
	}
}

// includeToken adds the access token from a file to a string, after the cluster has accepted the token.
func includeToken(ctx context.Context, a *cli.App, s *connection.String, file string) error {
	data, err := a.ReadFile(file, 4*connection.MaxBytes)
	if err != nil {
		return cli.Usagef("--token-file %s: %w", file, err)
	}
	s.Token = plaintext.Value(data)
	if connection.In(s.Token) {
		older, err := connection.ParseFile(data)
		if err != nil {
			return cli.Usagef("--token-file %s: %w", file, err)
		}
		s.Token = older.Token
		s.Tenant = cmp.Or(s.Tenant, older.Tenant)
	}
	if _, _, valid := access.Parse(s.Token); !valid {
		return cli.Usagef("--token-file %s has no access token: use --new-token to create one", file)
	}
	settings := a.Cfg.Client
	settings.Token = s.Token
	who, err := identify(ctx, a, settings)
	if err != nil {
		return fmt.Errorf("--token-file %s: %w", file, err)
	}
	s.Tenant = cmp.Or(s.Tenant, who.Tenant)
	if who.Tenant != "" && who.Tenant != s.Tenant {
		return cli.Usagef("the access token in %s is scoped to tenant %s: omit --tenant, or use another token", file, who.Tenant)
	}
	if who.Role != access.Client.String() {
		a.Warnf("the access token has the role %s, so give this string only to people who should have that role", who.Role)
	}
	return nil
}

// identify asks the cluster who a caller with the given settings is.
func identify(ctx context.Context, a *cli.App, settings config.Client, opts ...grpc.CallOption) (*pb.WhoAmIResponse, error) {
	c, err := cli.DialCluster(settings, a.RequestTimeout())
	if err != nil {
		return nil, err
	}
	defer c.Close()
	who, err := c.Client.Access().WhoAmI(ctx, &pb.WhoAmIRequest{}, opts...)
	if failed, ok := errors.AsType[*client.Error](err); ok {
		return nil, cli.RefusalWithoutAdvice(failed)
	}
	return who, err
}
