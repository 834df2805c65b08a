package dev

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/goccy/go-yaml"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// certLife is how long the cluster's certificates are valid. Each run creates new certificates.
const certLife = 365 * 24 * time.Hour

// The secure method enables TLS and requires access tokens on all nodes, as the installation guide does. Call the
// method before Start, and call bootstrapACL after Start. The CA certificate and the admin token are saved as ca.pem
// and admin.token in the cluster's directory.
func (d *Cluster) secure() error {
	caPEM, caKeyPEM, err := certs.MintCA("Seatkeeper benchmark CA", certLife, time.Now())
	if err != nil {
		return err
	}
	caFile, caKeyFile, err := writePair(filepath.Join(d.Dir, "ca"), caPEM, caKeyPEM)
	if err != nil {
		return err
	}
	ca, caKey, err := certs.ReadCA(caFile, caKeyFile)
	if err != nil {
		return err
	}
	for _, n := range d.Nodes {
		host, _, err := net.SplitHostPort(n.API)
		if err != nil {
			return err
		}
		kind := certs.Kind{Name: n.Name, Hosts: []string{host}, Peer: config.Default().TLS.PeerName}
		certPEM, keyPEM, err := certs.MintCert(ca, caKey, kind, certLife, time.Now())
		if err != nil {
			return err
		}
		cert, key, err := writePair(n.Dir, certPEM, keyPEM)
		if err != nil {
			return err
		}
		if err := n.secureConfig(map[string]string{"cert": cert, "key": key, "ca": caFile}); err != nil {
			return err
		}
	}
	d.caCert = caFile
	d.token, err = d.keep("admin.token", func() (string, error) {
		var id [8]byte
		var secret [32]byte
		rand.Read(id[:])
		rand.Read(secret[:])
		return fmt.Sprintf("skt_%x_%x", id, secret), nil
	})
	return err
}

func pairFiles(base string) (cert, key string) { return base + ".pem", base + "-key.pem" }

func writePair(base string, certPEM, keyPEM []byte) (cert, key string, err error) {
	cert, key = pairFiles(base)
	if err := os.WriteFile(cert, certPEM, 0o600); err != nil {
		return "", "", err
	}
	return cert, key, os.WriteFile(key, keyPEM, 0o600)
}

// secureConfig rewrites the node's config file to enable TLS and authentication. The file contains only keys that every
// release supports, so that a server from any release can load it and use that release's defaults.
func (n *Node) secureConfig(tls map[string]string) error {
	data, err := os.ReadFile(n.Config)
	if err != nil {
		return err
	}
	var c config.Config
	if err := yaml.Unmarshal(data, &c); err != nil {
		return err
	}
	data, err = yaml.Marshal(map[string]any{
		"name": c.Name, "cluster_name": c.ClusterName, "data_dir": c.DataDir,
		"bootstrap_expect": c.BootstrapExpect, "join": c.Join, "trusted_keys": c.TrustedKeys,
		"api":    map[string]string{"bind": n.API},
		"raft":   map[string]string{"bind": n.Raft},
		"gossip": map[string]string{"bind": n.Gossip, "key": c.Gossip.Key},
		"tls":    tls,
		"acl":    map[string]bool{"required": true},
	})
	if err != nil {
		return err
	}
	return os.WriteFile(n.Config, data, 0o600)
}

// bootstrapACL registers the admin token, unless an earlier run has done so.
func (d *Cluster) bootstrapACL(ctx context.Context) error {
	asNode := d.clientConfig(time.Second)
	asNode.ClientCert, asNode.ClientKey = pairFiles(d.Nodes[0].Dir)
	cl, err := cli.NewClientOf(asNode)
	if err != nil {
		return err
	}
	c := cli.ConnOf(cl)
	defer c.Close()
	id, _, _ := strings.Cut(strings.TrimPrefix(d.token, "skt_"), "_")
	digest := sha256.Sum256([]byte(d.token))
	return cli.WaitFor(ctx, "the first access token", devReadyTimeout, func(ctx context.Context) error {
		if n := d.firstExited(); n != nil {
			return fmt.Errorf("%s has exited: %s", n.Name, n.LastLog())
		}
		if _, err := c.Client.Access().TokenList(ctx, &pb.TokenListRequest{}); err == nil {
			return nil
		}
		_, err := c.Client.Access().AclBootstrap(ctx, &pb.AclBootstrapRequest{TokenId: id, TokenDigest: digest[:]})
		return err
	})
}

// clientToken creates an access token with the client role for a tenant.
func (d *Cluster) clientToken(ctx context.Context, tenant string) (string, error) {
	c, err := d.dial(0)
	if err != nil {
		return "", err
	}
	defer c.Close()
	created, err := c.Client.Access().TokenCreate(ctx, &pb.TokenCreateRequest{Role: "client", Tenant: tenant, Description: "benchmark"})
	return created.GetSecret(), cli.APIError(err)
}
