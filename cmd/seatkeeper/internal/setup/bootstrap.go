package setup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/jointoken"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/localnode"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/manage"
)

const (
	// bootstrapTimeout allows for a very slow disk. A single node normally elects itself within a second.
	bootstrapTimeout = time.Minute
	joinDescription  = "printed by init"
)

// bootstrap runs the node in this process, without its API, until the cluster has an admin token and a join token. The
// cluster is therefore never reachable without authentication, and its config does not have to allow a bootstrap.
func bootstrap(ctx context.Context, c *config.Config) (adminToken string, join jointoken.Token, err error) {
	keys, err := certs.Open(c, hclog.NewNullLogger())
	if err != nil {
		return "", join, err
	}
	ca, err := keys.Authority()
	if err != nil {
		return "", join, err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	ctx, cancel := context.WithTimeout(ctx, bootstrapTimeout)
	defer cancel()
	settings := localnode.ClusterConfig(&config.Loaded{Config: *c}, hclog.NewNullLogger(), prometheus.NewRegistry(), func(reason string) { fail(errors.New(reason)) })
	settings.BootstrapExpect, settings.RaftTLS = 1, keys.Raft
	node, err := cluster.Start(settings)
	if err != nil {
		return "", join, err
	}
	adminToken, first := mint(access.Token{Role: access.Admin, Description: cli.FirstAdminDescription})
	joinToken, second := mint(access.Token{Role: access.Join, Description: joinDescription, Expires: lease.DateOf(time.Now().Add(manage.DefaultJoinTokenLife))})
	err = createTokens(ctx, node, first, second)
	stopping, cancel := context.WithTimeout(context.WithoutCancel(ctx), bootstrapTimeout)
	defer cancel()
	if err = errors.Join(err, node.Shutdown(stopping)); err != nil {
		return "", join, fmt.Errorf("cannot create the cluster: %w: fix the cause and run the command again", err)
	}
	return adminToken, jointoken.Token{Access: joinToken, JoinTarget: jointoken.Target(ca.Signer, c, settings.GossipKeys)}, nil
}

func mint(t access.Token) (string, access.Token) {
	text, id, digest := cli.MintToken()
	t.ID, t.Digest, t.Creator = id, access.Digest(digest), "init"
	return text, t
}

// createTokens stores the two tokens, and revokes any that an interrupted init has created.
func createTokens(ctx context.Context, node *cluster.Node, adminToken, joinToken access.Token) error {
	const by = "init"
	if err := untilDone(ctx, func() error { _, err := node.Read(ctx, func(*lease.Ledger) {}); return err }); err != nil {
		return err
	}
	old, _ := node.Access()
	commands := []lease.Command{fsm.CreateToken{Token: adminToken, First: !old.Enforced(), By: by}, fsm.CreateToken{Token: joinToken, By: by}}
	for _, t := range old.List() {
		commands = append(commands, fsm.RevokeToken{ID: t.ID, By: by})
	}
	for _, cmd := range commands {
		var applied cluster.Applied
		if err := untilDone(ctx, func() (err error) { applied, err = node.Propose(ctx, cmd); return err }); err != nil {
			return err
		}
		if applied.Reply.Refusal != nil {
			return applied.Reply.Refusal
		}
	}
	return nil
}

// untilDone repeats a request while the node elects itself and raises the log version.
func untilDone(ctx context.Context, request func() error) error {
	for {
		err := request()
		if err == nil {
			return nil
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}
