package certificates

import (
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/internal/hint"
	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

const oneDay = 24 * time.Hour

func TLSCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "tls",
		Short: "Create TLS certificates for nodes and clients",
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	ca := &cobra.Command{Use: "ca", Short: "Manage the cluster's certificate authority (CA)", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	cert := &cobra.Command{Use: "cert", Short: "Create and renew certificates signed by the cluster's CA", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	ca.AddCommand(caCreateCommand(a))
	cert.AddCommand(certCreateCommand(a), certRenewCommand(a))
	cmd.AddCommand(ca, cert)
	return cmd
}

// certInfo describes a new certificate in the output of the tls commands.
type certInfo struct {
	Cert    string   `json:"cert"`
	Key     string   `json:"key"`
	Name    string   `json:"name"`
	Hosts   []string `json:"hosts,omitempty"`
	Expires string   `json:"expires"`
}

func caCreateCommand(a *cli.App) *cobra.Command {
	var dir, name string
	var days int
	cmd := &cobra.Command{
		Use:         "create",
		Short:       "Create a CA: ca.pem for all nodes and clients, and the private key ca-key.pem to store elsewhere",
		Example:     `  seatkeeper tls ca create --dir pki`,
		Annotations: cli.Traits(cli.Offline),
		Args:        cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			if days < 1 || days > certs.MaxCADays {
				return cli.Usagef("--days %d is out of range: use 1 to %d", days, certs.MaxCADays)
			}
			if err := checkCommonName(name); err != nil {
				return err
			}
			now := time.Now()
			certPEM, keyPEM, err := certs.MintCA(name, time.Duration(days)*oneDay, now)
			if err != nil {
				return err
			}
			return savePair(a, dir, "ca", certInfo{Name: name, Expires: now.Add(time.Duration(days) * oneDay).UTC().Format(time.RFC3339)}, certPEM, keyPEM)
		},
	}
	f := cmd.Flags()
	f.StringVar(&dir, "dir", ".", "directory to write the files to")
	f.StringVar(&name, "name", "Seatkeeper CA", "common name of the CA")
	f.IntVar(&days, "days", 3650, "validity period in days")
	return cmd
}

func certCreateCommand(a *cli.App) *cobra.Command {
	var dir, peer string
	var hosts []string
	var client bool
	var days int
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Create NAME.pem and NAME-key.pem for a node, or for a user with --client",
		Long: `Creates a certificate that is signed by the CA in --dir (ca.pem and ca-key.pem).

A node certificate is valid for NAME, localhost and each --host. List every name
and address that clients use to reach the node. A client certificate identifies
the user NAME and cannot be used by a server.`,
		Example: `  seatkeeper tls cert create node-1 --dir pki --host node-1.example.com
  seatkeeper tls cert create ann --dir pki --client`,
		Annotations: cli.Traits(cli.Offline),
		Args:        cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cli.Needs(cmd, !client, "for a node certificate, without --client", "peer-name"); err != nil {
				return err
			}
			kind := certs.Kind{Name: args[0], Client: client, Hosts: hosts, Peer: peer}
			if err := check(kind, days); err != nil {
				return err
			}
			m, certPEM, keyPEM, err := issueCertificate(dir, kind, days)
			if err != nil {
				return err
			}
			return savePair(a, dir, kind.Name, m, certPEM, keyPEM)
		},
	}
	f := cmd.Flags()
	f.StringVar(&dir, "dir", ".", "directory that contains the CA and receives the new files")
	f.StringSliceVar(&hosts, "host", nil, "DNS name or IP address of the node (repeatable or comma separated)")
	f.BoolVar(&client, "client", false, "create a client certificate for a user or program instead of a node certificate")
	f.StringVar(&peer, "peer-name", config.DefaultPeerName, "DNS name that all node certificates share; must match tls.peer_name")
	f.IntVar(&days, "days", 365, "validity period in days, limited by the expiry of the CA")
	return cmd
}

func issueCertificate(dir string, kind certs.Kind, days int) (m certInfo, certPEM, keyPEM []byte, err error) {
	ca, caKey, err := certs.ReadCA(filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca-key.pem"))
	if err != nil {
		return certInfo{}, nil, nil, err
	}
	now := time.Now()
	if now.After(ca.NotAfter) {
		return certInfo{}, nil, nil, cli.Exitf(cli.ExitError1, "the CA expired on %s: create a new one in another directory", ca.NotAfter.Format(time.DateOnly))
	}
	ends := now.Add(time.Duration(days) * oneDay)
	if ends.After(ca.NotAfter) {
		ends = ca.NotAfter
	}
	m = certInfo{Name: kind.Name, Hosts: kind.Hosts, Expires: ends.UTC().Format(time.RFC3339)}
	certPEM, keyPEM, err = certs.MintCert(ca, caKey, kind, time.Duration(days)*oneDay, now)
	if !kind.Client { // a server must send the CA's certificate, because a connection string has only its fingerprint
		certPEM = append(certPEM, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Raw})...)
	}
	return m, certPEM, keyPEM, err
}

// fileName matches names that are safe as file names and cannot escape the directory.
var fileName = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._@-]{0,63}$`)

func check(k certs.Kind, days int) error {
	switch {
	case days < 1 || days > certs.MaxCertDays:
		return cli.Usagef("--days %d is out of range: use 1 to %d", days, certs.MaxCertDays)
	case !fileName().MatchString(k.Name):
		return cli.Usagef("%.80q is not a valid name: use up to 64 letters, digits, dots, dashes, underscores and @", k.Name)
	case k.Name == "ca":
		return cli.Usagef("the name ca is reserved for the CA's files: choose another one")
	case k.Client && len(k.Hosts) > 0:
		return cli.Usagef("a client certificate cannot name a host: omit --host or --client")
	case !k.Client && !config.IsDNSName(k.Name):
		return cli.Usagef("%.80q is not a valid node name: use letters, digits, dots and dashes", k.Name)
	case !config.IsDNSName(k.Peer):
		return cli.Usagef("--peer-name %.80q is not a valid DNS name", k.Peer)
	}
	for _, h := range k.Hosts {
		if net.ParseIP(h) == nil && !config.IsDNSName(h) {
			return cli.Usagef("--host %.80q is neither a DNS name nor an IP address (omit any port)", h)
		}
	}
	return nil
}

func checkCommonName(name string) error {
	if len(name) < 1 || len(name) > 64 {
		return cli.Usagef("--name must be 1 to 64 characters long")
	}
	return nil
}

func savePair(a *cli.App, dir, name string, m certInfo, certPEM, keyPEM []byte) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return cli.Exitf(cli.ExitError1, "%s: %s", dir, files.Message(err))
	}
	var err error
	if m.Cert, m.Key, err = certs.WritePair(filepath.Join(dir, name), certPEM, keyPEM); err != nil {
		return err
	}
	return a.Print(m, func(t *cli.Table) {
		t.Text("wrote %s and %s (%s), valid until %s", m.Cert, m.Key, hint.OwnerOnly, m.Expires[:len(time.DateOnly)])
	})
}
