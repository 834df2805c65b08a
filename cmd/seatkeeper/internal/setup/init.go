package setup

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/jointoken"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/localnode"
	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
	"github.com/seatkeeper/seatkeeper/internal/hint"
	"github.com/seatkeeper/seatkeeper/lease/access"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// result is the structured output of init and join.
type result struct {
	Name        string `json:"name"`
	Address     string `json:"address"`
	Config      string `json:"config"`
	CA          string `json:"ca"`
	Backups     string `json:"backups,omitempty"`
	Created     bool   `json:"created"` // false if the host was already a node
	Running     bool   `json:"running"`
	AdminConfig string `json:"admin_config,omitempty"`
	JoinToken   string `json:"join_token,omitempty"`
	Replaces    string `json:"replaces,omitempty"`
	Waiting     string `json:"waiting,omitempty"`
}

func (h *host) result(c *config.Config) result {
	return result{Created: h.created, Name: c.Name, Address: "https://" + config.Advertised(c.API.Bind, c.API.Advertise), Config: h.configFile(), CA: c.TLS.CA, Backups: c.BackupDir()}
}

// InitCommand returns "seatkeeper init".
func InitCommand(a *cli.App) *cobra.Command {
	h := &host{app: a}
	var clusterName string
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Create a cluster with TLS and authentication, with this host as its first node",
		Long: `Creates the cluster's CA, its gossip key, the node's config file and the first
admin token, and starts the ` + hint.Service + `. It then prints the command that
adds the other nodes. If there is no service, it says how to start the node.

` + filesHelp + `

It is safe to run the command again. It finishes an interrupted setup, and
prints a new join command.`,
		Example: `  seatkeeper init
  seatkeeper init --advertise node-1.example.com --host licenses.example.com`,
		Annotations: cli.Traits(cli.LocalNode, cli.OwnSettings),
		Args:        cobra.NoArgs,
		RunE:        func(cmd *cobra.Command, _ []string) error { return h.init(cmd.Context(), clusterName) },
	}
	h.addFlags(cmd, "its IP address")
	cmd.Flags().IntVar(&h.voters, "voters", 3, "number of voting nodes that the cluster will have")
	cmd.Flags().StringVar(&clusterName, "cluster-name", config.Default().ClusterName, "name of the cluster in notifications")
	return cmd
}

func (h *host) init(ctx context.Context, clusterName string) error {
	if err := h.chooseFiles(); err != nil {
		return err
	}
	c, err := h.existing()
	var token string
	switch {
	case err != nil:
		return err
	case c == nil:
		if c, token, err = h.createCluster(ctx, clusterName); err != nil {
			return err
		}
	case h.cmd.Flags().Changed("cluster-name") && clusterName != c.ClusterName:
		return cli.Usagef("this host is already a node of the cluster %s, which cannot be renamed by init", c.ClusterName)
	case !hasNodeData(c.DataDir):
		return fmt.Errorf("this host is set up as a node, but %s has no data: if other nodes of its cluster exist, start the node and follow docs/operate/membership.md#replace-a-node-on-the-same-machine; otherwise, to create a new cluster, move %s away and run init again", c.DataDir, h.configFile())
	case !exists(h.adminFile()) && h.chosenFile != "":
		return h.startJoined(ctx, c)
	case !exists(h.adminFile()):
		return errors.New("this host is already a node of a cluster: to add another node, run `seatkeeper token create --role join` with an admin token")
	}
	r := h.result(c)
	if r.Running, err = h.start(ctx, c); err != nil {
		return err
	}
	if r.Running {
		if err := awaitReady(ctx, c); err != nil {
			return errNotReady(err)
		}
	} else if token == "" {
		_, err := localnode.AskHealth(ctx, c, "/livez", localnode.HealthTimeout)
		r.Running = err == nil
	}
	if r.Running && token == "" {
		if token, err = h.newJoinToken(ctx); err != nil {
			return err
		}
	}
	r.AdminConfig, r.JoinToken = h.adminFile(), token
	if token != "" {
		h.app.KeepPrivate(h.app.Stdout)
	}
	return h.app.Print(r, func(t *cli.Table) { h.printInit(t, r) })
}

// startJoined starts the Windows service of a node that has joined. That is how such a node is upgraded without a join token.
func (h *host) startJoined(ctx context.Context, c *config.Config) (err error) {
	r := h.result(c)
	if r.Running, err = h.start(ctx, c); err != nil {
		return err
	}
	if err := awaitReady(ctx, c); err != nil {
		return errNotReady(err)
	}
	return h.app.Print(r, func(t *cli.Table) { t.Text("Node %s is running at %s.", r.Name, r.Address) })
}

func errNotReady(cause error) error {
	return fmt.Errorf("the service has started, but the node is not ready: %w: see %s", cause, hint.ReadLog)
}

func (h *host) printInit(t *cli.Table, r result) {
	if r.Running {
		t.Text("Node %s is running at %s.\n%s", r.Name, r.Address, h.serviceAdvice())
	} else {
		t.Text("Node %s is set up for %s.\n%s", r.Name, r.Address, h.startCommand())
	}
	if r.JoinToken == "" {
		t.Text("Then run this command again to get a join command for the other hosts.\n")
	} else {
		t.Text("To add a node, run this command on its host within one hour. Keep it secret.\n\n    seatkeeper join %s\n", r.JoinToken)
	}
	t.Text("The dashboard is at %s/ui/", r.Address)
	t.Text("Sign in with the admin token. For the browser's certificate warning, see docs/deploy/install.md#open-the-dashboard.\n")
	t.Text("The admin token is in %s. To install a license, run:\n\n    seatkeeper license apply FILE --trust VENDOR_KEY --config %s\n", r.AdminConfig, hint.Word(r.AdminConfig))
	if r.Backups != "" {
		t.Text("The leader writes backups to %s. Copy them to another machine regularly.", r.Backups)
	}
	t.Text("No backup contains the CA or the settings, so keep a copy of the directory %s in a safe place.\n", filepath.Dir(r.Config))
	t.Text("To connect a workstation, join any other nodes first. Then print its string with:\n")
	t.Text("    seatkeeper connection-string --new-token --config %s", hint.Word(r.AdminConfig))
}

// createCluster sets up the first node, and returns its config and a join token.
func (h *host) createCluster(ctx context.Context, clusterName string) (c *config.Config, token string, err error) {
	if h.voters < 1 {
		return nil, "", cli.Usagef("--voters %d is out of range: a cluster usually has 3 or 5", h.voters)
	}
	address := h.advertise
	if address == "" {
		if address, err = ownAddress(); err != nil {
			return nil, "", err
		}
	}
	if c, err = h.settings(address); err != nil {
		return nil, "", err
	}
	var key [config.GossipKeyBytes]byte
	rand.Read(key[:])
	c.ClusterName, c.Gossip.Key = clusterName, base64.StdEncoding.EncodeToString(key[:])
	// The data of an interrupted init can be reused, because its cluster has never served a request.
	pending, err := load(h.pendingFile())
	resumed := err == nil && pending.DataDir == c.DataDir && len(pending.Join) == 0
	if hasNodeData(c.DataDir) && !resumed {
		return nil, "", errHasData(c.DataDir)
	}
	if err := check(c); err != nil {
		return nil, "", err
	}
	if err := h.makeDirs(c); err != nil {
		return nil, "", err
	}
	if !resumed && exists(h.adminFile()) { // it may be the only admin token of a cluster on other hosts
		if err := atomicfile.Rename(h.adminFile(), h.adminFile()+time.Now().UTC().Format(".20060102T150405Z")); err != nil {
			return nil, "", err
		}
	}
	if err := h.ensureCA(); err != nil {
		return nil, "", err
	}
	if err := h.writeTemplate(h.pendingFile(), nodeTemplate, c); err != nil {
		return nil, "", err
	}
	adminToken, join, err := bootstrap(ctx, c)
	if err != nil {
		return nil, "", err
	}
	if err := h.writeTemplate(h.adminFile(), adminTemplate, config.Client{Addr: h.result(c).Address, MembersFrom: c.DataDir, CACert: c.TLS.CA, Token: adminToken}); err != nil {
		return nil, "", err
	}
	return c, join.Text(), h.complete(c)
}

// ensureCA creates a CA unless its key exists.
func (h *host) ensureCA() error {
	if exists(h.caKeyFile()) {
		_, _, err := certs.ReadCA(h.caFile(), h.caKeyFile())
		return err
	}
	// The CA is backdated by a day, because a new host often has a wrong time zone.
	const day = 24 * time.Hour
	cert, key, err := certs.MintCA("Seatkeeper CA "+rand.Text()[:8], certs.MaxCADays*day, time.Now().Add(-day))
	if err != nil {
		return err
	}
	return h.writeCA(cert, key)
}

// writeCA stores a CA. Its key has a temporary name until the certificate is in place, which tells a certificate of an
// interrupted run from one that something else on this host uses.
func (h *host) writeCA(cert, key []byte) error {
	pendingKey := h.caKeyFile() + ".new"
	if old, err := os.ReadFile(h.caFile()); err == nil && !bytes.Equal(old, cert) && !exists(pendingKey) && !exists(h.caKeyFile()) {
		return fmt.Errorf("%s exists without its private key: to use that CA for a new cluster, restore %s; otherwise, move the file away", h.caFile(), h.caKeyFile())
	}
	if err := h.write(pendingKey, key); err != nil {
		return err
	}
	if err := h.write(h.caFile(), cert); err != nil {
		return err
	}
	return atomicfile.Rename(pendingKey, h.caKeyFile())
}

// newJoinToken asks the running cluster for a join token.
func (h *host) newJoinToken(ctx context.Context) (string, error) {
	l, err := load(h.adminFile())
	if err != nil {
		return "", err
	}
	conn, err := cli.DialCluster(l.Client, cli.CallTimeout)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	text, id, digest := cli.MintToken()
	made, err := conn.Client.Access().TokenCreate(ctx, &pb.TokenCreateRequest{Role: access.Join.String(), Description: joinDescription, TokenId: id, TokenDigest: digest})
	if err != nil {
		return "", fmt.Errorf("the node is running, but no join token could be created with %s: %w", h.adminFile(), cli.APIError(err))
	}
	return jointoken.Token{Access: text, JoinTarget: made.Join}.Text(), nil
}
