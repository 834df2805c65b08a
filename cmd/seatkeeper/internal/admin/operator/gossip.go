package operator

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func gossipCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "gossip",
		Short: "List and rotate the gossip encryption keys",
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(&cobra.Command{
		Use:         "list-keys",
		Short:       "Show the IDs of each member's gossip keys; the first key is used for encryption",
		Example:     `  seatkeeper operator gossip list-keys`,
		Annotations: cli.Traits(cli.Query),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			rings, err := readKeyrings(cmd.Context(), a)
			if err != nil {
				return err
			}
			return a.Print(rings, func(t *cli.Table) {
				t.Row("NODE", "KEYS")
				for _, r := range rings {
					t.Row(r.Node, strings.Join(r.KeyIDs, " "))
				}
			})
		},
	}, &cobra.Command{
		Use:   "rotate-key",
		Short: "Replace the gossip key on all members, and print the new one",
		Long: `Installs a new key on every member, switches encryption to it, and then removes
the old keys. Every member must be reachable at its API address. The members can
communicate at every step, so if the command is interrupted, you can safely run
it again.

Each node stores the new key in its data directory and uses it until gossip.key
in its config file changes. Add the printed key to all config files, because a
node with an empty data directory needs it to join.`,
		Example: `  seatkeeper operator gossip rotate-key`,
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return rotateGossipKey(cmd.Context(), a) },
	})
	return cmd
}

// keyring lists the gossip keys of one member.
type keyring struct {
	Node    string   `json:"node"`
	KeyIDs  []string `json:"key_ids"`
	address string
}

// call sends a request directly to one member, and stores the gossip key IDs that the member returns.
func (r *keyring) call(ctx context.Context, a *cli.App, request *pb.GossipKeysRequest) error {
	link, err := cli.LinkNode(a.Cfg.Client, r.address)
	if err != nil {
		return err
	}
	defer link.Close()
	ctx, cancel := context.WithTimeout(link.With(ctx), a.RequestTimeout())
	defer cancel()
	answer, err := pb.NewMembershipClient(link.Cc).GossipKeys(ctx, request)
	switch {
	case err != nil && cli.StatusOf(err).Reason == "":
		return memberUnreachable(r.Node, cli.StatusOf(err).Message)
	case err != nil:
		return cli.LinkError(err)
	case answer.Id != r.Node || len(answer.KeyIds) == 0:
		return memberUnreachable(r.Node, "found "+answer.Id+" instead at "+r.address)
	}
	r.KeyIDs = answer.KeyIds
	return nil
}

func memberUnreachable(id, why string) error {
	return cli.Exitf(cli.ExitUnreachable, "%s is unreachable (%s): start or remove it, then run the command again; seatkeeper operator raft retire-peer removes it even if it is running", id, why)
}

// readKeyrings returns the gossip keys of every member. All members must be reachable, because a member that misses a
// key rotation can no longer gossip with the others.
func readKeyrings(ctx context.Context, a *cli.App) (rings []*keyring, err error) {
	c, err := a.Dial(0)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	state, err := c.Client.Membership().AutopilotState(ctx, &pb.AutopilotStateRequest{})
	if err != nil {
		return nil, cli.APIError(err)
	}
	given, _, _ := strings.Cut(a.Cfg.Client.Addr, ",")
	for _, s := range state.Servers {
		if s.ApiAddress == "" {
			return nil, memberUnreachable(s.Id, "it was not found through gossip")
		}
		r := &keyring{Node: s.Id, address: config.WithScheme(given, s.ApiAddress)}
		if err := r.call(ctx, a, &pb.GossipKeysRequest{}); err != nil {
			return nil, err
		}
		rings = append(rings, r)
	}
	return rings, nil
}

func rotateGossipKey(ctx context.Context, a *cli.App) error {
	rings, err := readKeyrings(ctx, a)
	if err != nil {
		return err
	}
	key := make([]byte, config.GossipKeyBytes)
	rand.Read(key)
	fresh := []string{transport.GossipKeyID(key)}
	var encrypting []string // nodes may encrypt with different keys after an interrupted rotation
	for _, r := range rings {
		encrypting = append(encrypting, r.KeyIDs[0])
	}
	for _, step := range []func(old []string) []string{
		func(old []string) []string { return slices.Concat(old, fresh) },
		func(old []string) []string { return slices.Concat(fresh, old) },
		func([]string) []string { return fresh },
	} {
		for _, r := range rings {
			old := slices.DeleteFunc(r.KeyIDs, func(id string) bool { return !slices.Contains(encrypting, id) })
			if err := r.call(ctx, a, &pb.GossipKeysRequest{KeyIds: step(old), NewKey: key}); err != nil {
				return err
			}
		}
	}
	fmt.Fprintln(a.Stderr, "all members now use the new key: set it as gossip.key in their config files, because a node with an empty data directory needs it to join")
	text := base64.StdEncoding.EncodeToString(key)
	a.KeepPrivate(a.Stdout)
	return a.Print(map[string]string{"key": text, "key_id": fresh[0]}, func(t *cli.Table) { t.Text("%s", text) })
}
