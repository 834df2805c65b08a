package tokens

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/localnode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// resetAdmin creates a new admin token after the existing ones have been lost.
func resetAdmin(a *cli.App, cmd *cobra.Command, dir, description string) error {
	if dir == "" && a.Cfg.Node != nil {
		dir = a.Cfg.Node.DataDir
	}
	if dir == "" && a.Cfg.File != "" {
		dir = a.Cfg.DataDir
	}
	if dir == "" {
		return cli.Usagef("--reset needs --data-dir or --config to find the leader's data directory on this machine (`seatkeeper status` shows the leader)")
	}
	text, id, digest := cli.MintToken()
	path, err := localnode.WriteReset(dir, id, digest)
	if err != nil {
		return err
	}
	defer os.Remove(path) // on success, the server has already deleted the reset file
	return a.WithConn(func(c *cli.Conn) error {
		r, err := c.Client.Access().AclBootstrap(cmd.Context(), &pb.AclBootstrapRequest{
			Description: description, TokenId: id, TokenDigest: digest, ResetAdmin: true})
		if err != nil {
			return cli.APIError(err)
		}
		if err := printToken(a, r.GetToken(), text); err != nil {
			return err
		}
		fmt.Fprintln(a.Stderr, "the other access tokens remain valid: review them with `seatkeeper token list` and revoke any that are no longer needed")
		return nil
	})
}
