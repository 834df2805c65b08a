package tokens

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// savedConnection is the output of connect.
type savedConnection struct {
	File      string   `json:"file"`
	Addresses []string `json:"addresses"`
	Role      string   `json:"role,omitempty"`
	Tenant    string   `json:"tenant,omitempty"`
	User      string   `json:"user,omitempty"`
}

// ConnectCommand returns the command that checks and saves a connection string.
func ConnectCommand(a *cli.App) *cobra.Command {
	var machine bool
	var file string
	cmd := &cobra.Command{
		Use:   "connect STRING",
		Short: "Connect this workstation with the string from your administrator (- for stdin)",
		Long: `Checks a connection string against its cluster, and saves it for your user.
Commands and licensed programs then use it, unless an option or an environment
variable gives an address. To disconnect, delete the file that the command names.

With --machine or --file, all users can read the saved string, so its access
token must have the role client.

See docs/use/workstations.md.`,
		Example: `  seatkeeper connect skc_AbCd
  seatkeeper connect - --machine <connection.txt`,
		Annotations: cli.Traits(cli.OwnSettings),
		Args:        cobra.MinimumNArgs(1), // the shell splits a string that was wrapped
		RunE: func(cmd *cobra.Command, args []string) error {
			a.IgnoreFlags(cmd, "the string has its own addresses", "addr")
			s, err := readConnectionString(a, strings.Join(args, ""))
			if err != nil {
				return cli.Usagef("%w", err)
			}
			if machine {
				file = connection.MachineFile(a.LookupEnv)
			}
			return connect(cmd.Context(), a, s, file)
		},
	}
	cmd.Flags().BoolVar(&machine, "machine", false, "save the string for all users of this machine")
	cmd.Flags().StringVar(&file, "file", "", "save the string in this file, which a vendor's program reads")
	cmd.MarkFlagsMutuallyExclusive("machine", "file")
	return cmd
}

func readConnectionString(a *cli.App, argument string) (connection.String, error) {
	if argument != "-" {
		return connection.Parse(argument)
	}
	data, err := a.ReadFile(argument, 4*connection.MaxBytes)
	if err != nil {
		return connection.String{}, err
	}
	return connection.ParseFile(data)
}

// connect checks a string and saves it in the shared file, or in the user's own file if shared is empty.
func connect(ctx context.Context, a *cli.App, s connection.String, shared string) error {
	cfg, err := config.Load(a.ConfigFile, a.LookupEnv, a.Flags)
	if err != nil {
		return err
	}
	if err := a.Use(cfg); err != nil {
		return err
	}
	own := connection.UserFile(a.LookupEnv)
	saved := savedConnection{File: cmp.Or(shared, own), Addresses: s.Addresses}
	if saved.File == "" {
		return cli.Usagef("your user has no home directory: set HOME, or add --machine")
	}
	who, err := identify(ctx, a, cfg.Client.With(s))
	switch {
	case s.Token == "" && cfg.Client.Token == "" && cli.ReasonOf(err) == string(client.Unauthenticated):
		a.Warnf("the cluster requires an access token, and this string has none; set %s, or ask your administrator for a string with a token", client.EnvToken)
	case err != nil:
		return fmt.Errorf("nothing was saved: %w", err)
	case shared != "" && s.Token != "" && who.Role != access.Client.String():
		return cli.Exitf(cli.ExitNotAllowed, "nothing was saved, because all users could read the file, and the access token does not have the role client: use a string from `seatkeeper connection-string --new-token`")
	}
	saved.Role = who.GetRole()
	saved.User = who.GetUser()
	saved.Tenant = cmp.Or(s.Tenant, who.GetTenant())
	if err := saveConnection(saved.File, s, shared != ""); err != nil {
		return err
	}
	for _, variable := range []string{client.EnvAddr, client.EnvToken, client.EnvTokenFile, client.EnvTenant, "SEATKEEPER_CONFIG"} {
		if value, _ := a.LookupEnv(variable); value != "" {
			a.Warnf("%s is set, and takes precedence over the saved connection", variable)
		}
	}
	if login := config.OSUser(); saved.User != "" && saved.User != login {
		a.Warnf("the access token is for user %s, but programs report your login name %s, so they will be refused; ask your administrator for another string", cli.Printable(saved.User), login)
	}
	if _, err := os.Stat(own); err == nil && saved.File == connection.MachineFile(a.LookupEnv) {
		a.Warnf("for your user, %s takes precedence", own)
	}
	return a.Print(saved, func(t *cli.Table) {
		t.Text("connected to %s; the connection is saved in %s", strings.Join(s.Addresses, ", "), saved.File)
	})
}

func saveConnection(path string, s connection.String, shared bool) error {
	mode := os.FileMode(0o700)
	var options []atomicfile.Option
	if shared {
		mode = 0o755
		options = append(options, atomicfile.Public)
	}
	var err error
	dir := filepath.Dir(path)
	if _, missing := os.Stat(dir); missing != nil {
		err = cmp.Or(os.MkdirAll(dir, mode), os.Chmod(dir, mode)) // the umask must not lock out other users
	}
	text := "# Seatkeeper connection to " + cli.OneLine(strings.Join(s.Addresses, ", ")) + "\n" + s.Encode() + "\n"
	if err == nil {
		err = atomicfile.Write(path, []byte(text), options...)
	}
	switch {
	case shared && errors.Is(err, fs.ErrPermission):
		return cli.Exitf(cli.ExitError1, "cannot write %s: permission denied; run the command as root or as an administrator", path)
	case err != nil:
		return cli.Exitf(cli.ExitError1, "cannot write %s: %s", path, files.Message(err))
	}
	return nil
}
