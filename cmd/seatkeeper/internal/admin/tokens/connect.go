package tokens

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/internal/private"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// savedConnection is the output of connect.
type savedConnection struct {
	File      string   `json:"file"`
	Addresses []string `json:"addresses"`
	Role      string   `json:"role,omitempty"`
	Tenant    string   `json:"tenant,omitempty"`
	User      string   `json:"user,omitempty"`
}

// destination holds the flags of connect, which say where to save the string.
type destination struct {
	machine      bool
	file, vendor string
}

// shared reports whether all users can read the file.
func (d destination) shared() bool { return d.machine || d.file != "" }

// path returns the path of the file, or "" if it needs a home directory and the user has none.
func (d destination) path(env connection.Lookup) string {
	general := connection.UserFile(env)
	if d.machine {
		general = connection.MachineFile(env)
	}
	if d.vendor != "" {
		return connection.VendorFile(general, d.vendor)
	}
	return cmp.Or(d.file, general)
}

// ConnectCommand returns the command that checks and saves a connection string.
func ConnectCommand(a *cli.App) *cobra.Command {
	var to destination
	cmd := &cobra.Command{
		Use:   "connect STRING",
		Short: "Connect this workstation with the string from your administrator (- for stdin)",
		Long: `Checks a connection string against its cluster, and saves it for your user.
Commands and licensed programs then use it, unless an option or an environment
variable gives an address. To disconnect, delete the file that the command names.

If vendors have separate clusters, save each string with --vendor. A program
prefers the connection of its vendor, and so does a command with --vendor.

The proxy setting is saved with the string. If the file already holds another
string, the command keeps a copy of it.

With --machine or --file, all users can read the saved string, so its access
token must have the role client, and the proxy's password is not saved.

See docs/use/workstations.md.`,
		Example: `  seatkeeper connect skc_AbCd
  seatkeeper connect skc_EfGh --vendor acme
  seatkeeper connect - --machine <connection.txt`,
		Annotations: cli.Traits(cli.OwnSettings),
		Args:        cobra.MinimumNArgs(1), // the shell splits a string that was wrapped
		RunE: func(cmd *cobra.Command, args []string) error {
			a.IgnoreFlags(cmd, "the string has its own addresses", "addr")
			s, err := readConnectionString(a, strings.Join(args, ""))
			if err != nil {
				return cli.Usagef("%w", err)
			}
			if to.vendor != "" && connection.VendorFile(".", to.vendor) == "" {
				return cli.Usagef("--vendor needs the name that the vendor's licenses show, which has at most %d letters, digits and \"_\"", lease.MaxNameLen)
			}
			return connect(cmd.Context(), a, s, to)
		},
	}
	cmd.Flags().BoolVar(&to.machine, "machine", false, "save the string for all users of this machine")
	cmd.Flags().StringVar(&to.file, "file", "", "save the string in this file, which a vendor's program reads")
	cmd.Flags().StringVar(&to.vendor, "vendor", "", "save the string only for the programs of this vendor")
	cmd.MarkFlagsMutuallyExclusive("machine", "file")
	cmd.MarkFlagsMutuallyExclusive("vendor", "file")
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

// connect checks a string and saves it together with the proxy setting.
func connect(ctx context.Context, a *cli.App, s connection.String, to destination) error {
	cfg, err := config.Load(a.ConfigFile, a.LookupEnv, a.Flags)
	if err != nil {
		return err
	}
	if err := a.Use(cfg); err != nil {
		return err
	}
	saved := savedConnection{File: to.path(a.LookupEnv), Addresses: s.Addresses}
	if saved.File == "" {
		return cli.Usagef("your user has no home directory: set HOME, or add --machine")
	}
	cfg.NoteTokenOrigin(a.LookupEnv)
	fixedToken, fixedTenant := connection.Fixed(a.LookupEnv, s.Encode(), saved.File)
	if fixedToken {
		cfg.Client.Token = ""
	}
	settings, err := cfg.Client.At(s.Encode())
	if err != nil {
		return cli.Usagef("%w", err)
	}
	var header metadata.MD
	who, err := identify(ctx, a, settings, grpc.Header(&header))
	switch {
	case settings.Token == "" && fixedToken && cli.ReasonOf(err) == string(client.Unauthenticated):
		a.Warnf("the cluster requires an access token, and this string has none; ask your administrator for a string with a token")
	case settings.Token == "" && cli.ReasonOf(err) == string(client.Unauthenticated):
		a.Warnf("the cluster requires an access token, and this string has none; set %s, or ask your administrator for a string with a token", client.EnvToken)
	case err != nil:
		return fmt.Errorf("nothing was saved: %w", err)
	case to.shared() && s.Token != "" && who.Role != access.Client.String():
		return cli.Exitf(cli.ExitNotAllowed, "nothing was saved, because all users could read the file, and the access token does not have the role client: use a string from `seatkeeper connection-string --new-token`")
	}
	saved.Role = who.GetRole()
	saved.User = who.GetUser()
	saved.Tenant = cmp.Or(s.Tenant, who.GetTenant())
	if reported := header.Get(wire.ClusterKey); len(reported) == 1 && s.Cluster != "" {
		s.Cluster = reported[0] // a restore changes the ID, and running programs would ignore a string with the old one
	}
	s.Proxy = proxyToSave(a, settings.Proxy, to)
	if err := replaceConnection(a, s, to); err != nil {
		return err
	}
	if s.Proxy != "" {
		fmt.Fprintln(a.Stderr, "the proxy setting is saved with the connection")
	}
	if a.Flags["client.client_cert"] != "" || a.Flags["client.cacert"] != "" && !s.Pinned() {
		a.Warnf("certificate files are not saved with the connection: give them to programs in %s, %s and %s", client.EnvCACert, client.EnvClientCert, client.EnvClientKey)
	}
	overriding := []string{client.EnvAddr, "SEATKEEPER_CONFIG"}
	if !fixedToken {
		overriding = append(overriding, client.EnvToken, client.EnvTokenFile)
	}
	if !fixedTenant {
		overriding = append(overriding, client.EnvTenant)
	}
	for _, variable := range overriding {
		if value, _ := a.LookupEnv(variable); value != "" {
			a.Warnf("%s is set, and takes precedence over the saved connection", variable)
		}
	}
	if saved.User != "" && saved.File == connection.MachineFile(a.LookupEnv) {
		a.Warnf("the access token is for user %s, so the programs of all users of this machine will act for that user; to avoid that, use a string without a user", cli.Printable(saved.User))
	}
	own := destination{vendor: to.vendor}.path(a.LookupEnv)
	if _, err := os.Stat(own); err == nil && to.machine {
		a.Warnf("for your user, %s takes precedence", own)
	}
	return a.Print(saved, func(t *cli.Table) {
		t.Text("connected to %s; the connection is saved in %s", strings.Join(s.Addresses, ", "), saved.File)
	})
}

// proxyToSave removes the credentials from a proxy's URL if all users could read them.
func proxyToSave(a *cli.App, proxy string, to destination) string {
	u, err := url.Parse(proxy)
	if err != nil || u.User == nil || !to.shared() {
		return proxy
	}
	a.Warnf("the proxy's user name and password are not saved, because all users could read them; each user must set %s to a URL with credentials", client.EnvProxy)
	u.User = nil
	return u.String()
}

// replaceConnection saves a string, and keeps a copy of a different one that was in the file. An access token cannot be
// shown again, so the copy's name depends on its content, and later copies do not overwrite it.
func replaceConnection(a *cli.App, s connection.String, to destination) error {
	path := to.path(a.LookupEnv)
	if to.machine {
		if err := files.ReserveForAdmins(filepath.Dir(path)); err != nil {
			return writeError(path, err, to.shared())
		}
	}
	data, _ := connection.ReadSmall(path) // an unreadable file is of no use to this user
	old, damaged := connection.ParseFile(data)
	if len(data) == 0 || old.Encode() == s.Encode() {
		return saveConnection(path, s, to.shared())
	}
	backup := fmt.Sprintf("%s.%08x.old", path, crc32.ChecksumIEEE(data))
	if err := atomicfile.Write(backup, data); err != nil {
		return writeError(backup, err, to.shared())
	}
	if err := saveConnection(path, s, to.shared()); err != nil {
		return err
	}
	replaced := "the connection to " + cli.Printable(strings.Join(old.Addresses, ", "))
	if damaged != nil {
		replaced = "a file without a valid connection string"
	}
	advice := ""
	sameCluster := old.Pinned() && old.SharesCA(s.Trust)
	if to.vendor == "" && to.file == "" && !sameCluster {
		advice = "; to use several clusters, save each vendor's string with --vendor NAME"
	}
	a.Warnf("replaced %s, and kept a copy in %s%s", replaced, backup, advice)
	return nil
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
	if err == nil && !shared {
		err = private.MkdirAll(dir) // on Windows, the mode protects nothing
	}
	text := "# Seatkeeper connection to " + cli.OneLine(strings.Join(s.Addresses, ", ")) + "\n" + s.Encode() + "\n"
	if err == nil {
		err = atomicfile.Write(path, []byte(text), options...)
	}
	return writeError(path, err, shared)
}

// writeError explains why a file could not be written. It returns nil if err is nil.
func writeError(path string, err error, shared bool) error {
	switch {
	case shared && errors.Is(err, fs.ErrPermission):
		return cli.Exitf(cli.ExitError1, "cannot write %s: permission denied; run the command as root or as an administrator", path)
	case err != nil:
		return cli.Exitf(cli.ExitError1, "cannot write %s: %s", path, files.Message(err))
	}
	return nil
}
