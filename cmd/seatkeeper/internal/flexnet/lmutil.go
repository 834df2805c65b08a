package flexnet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// lmTool is one tool of FlexNet's lmutil.
type lmTool struct {
	name, does string
	run        func(*lmutil, context.Context, []string) error
}

// lmTools lists the supported tools in the order in which the help shows them.
var lmTools = []lmTool{
	{"lmborrow", "list (-status) or return (-return) borrowed seats", (*lmutil).lmborrow},
	{"lmcksum", "list the entries of a license file or of the installed licenses", (*lmutil).lmcksum},
	{"lmdiag", "check whether a feature can be checked out, and show why not", (*lmutil).lmdiag},
	{"lmdown", "not supported; explains how to stop a cluster", (*lmutil).lmdown},
	{"lmhostid", "print this machine's host ID", (*lmutil).lmhostid},
	{"lmremove", "take a seat from a user's program", (*lmutil).lmremove},
	{"lmreread", "has no effect, because applied licenses take effect immediately", (*lmutil).lmreread},
	{"lmstat", "show server status and license usage", (*lmutil).lmstat},
	{"lmver", "print the version", (*lmutil).lmver},
}

// lmAlternatives lists the FlexNet tools that Seatkeeper does not need, with advice on what to use instead.
var lmAlternatives = map[string]string{
	"lmnewlog":    "usage records are rotated automatically; see seatkeeper usage",
	"lmswitch":    "set debug_log_file in the configuration file, and rotate the log with logrotate",
	"lmswitchr":   "usage records are rotated automatically; see seatkeeper usage",
	"lmpath":      "set the server addresses with --addr or SEATKEEPER_ADDR",
	"lminstall":   "install a license with seatkeeper license apply, or convert a third-party license file with seatkeeper license import",
	"lmtpminfo":   "seats are not tied to machines",
	"lmvminfo":    "seats are not tied to machines",
	"lmadmin":     "see seatkeeper help",
	"lmgrd":       "start a node with seatkeeper server --config FILE",
	"lmswitchlog": "see debug_log_file in the configuration file",
}

// LmArgs returns the arguments for the root command. If the program runs under a name such as lmutil or lmstat, LmArgs
// inserts the matching subcommand.
func LmArgs(args []string) []string {
	name := strings.TrimSuffix(strings.ToLower(filepath.Base(args[0])), ".exe")
	switch {
	case name == "lmutil":
		return append([]string{"lmutil"}, args[1:]...)
	case isLmTool(name):
		return append([]string{"lmutil", name}, args[1:]...)
	case len(args) > 1 && isLmTool(args[1]):
		return append([]string{"lmutil"}, args[1:]...)
	}
	return args[1:]
}

func isLmTool(name string) bool {
	return lmAlternatives[name] != "" || slices.ContainsFunc(lmTools, func(t lmTool) bool { return t.name == name })
}

// The lmutil type holds the state of one run of a FlexNet-compatible tool.
type lmutil struct {
	*cli.App
	stdout  io.Writer
	now     func() time.Time
	timeout time.Duration // set by -t
	// The several field is true if the search path has more than one license server system. Even then, the settings and
	// conn fields refer to only one system at a time.
	several  bool
	settings config.Client
	conn     *cli.Conn
	// caller is nil until the cluster has been asked for the caller's role and scope.
	caller *pb.WhoAmIResponse
}

func LmutilCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "lmutil TOOL [flags]",
		SuggestFor: []string{"lmstat", "lmremove", "lmdiag"},
		Short:      "Run FlexNet-compatible tools such as lmstat, lmremove and lmdiag",
		Long: `Run a FlexNet-compatible tool against the cluster. The tools use FlexNet's flags,
output formats and exit codes (256 - |code|), so existing scripts, exporters and
schedulers keep working. If you link or copy this binary to a name such as
lmutil, lmstat or lmremove, it runs as that tool.

The tools use the servers given by -c port@host,port@host. Without -c, they use --addr
or SEATKEEPER_ADDR, and then VENDOR_LICENSE_FILE and LM_LICENSE_FILE. Use commas between
the nodes of one cluster and colons between clusters.

In the output, characters that are not ASCII or that would break parsing are replaced
with "_" ("-" in host names). The tools also accept names in that form.

Tools:
` + lmToolList(),
		Example: `  seatkeeper lmutil lmstat -a
  seatkeeper lmutil lmstat -f cad -c 7800@node-1`,
		Annotations:        cli.Traits(cli.PerTenant, cli.OwnSettings, cli.TextOnly, cli.Wrapper),
		Args:               cobra.ArbitraryArgs,
		DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			args, err := takeSettings(a, cmd, args)
			if err != nil {
				return err
			}
			return useTool(cmd.Context(), a, args)
		},
	}
	return cmd
}

func lmToolList() string {
	var b strings.Builder
	for _, t := range lmTools {
		fmt.Fprintf(&b, "  %-9s %s\n", t.name, t.does)
	}
	return strings.TrimRight(b.String(), "\n")
}

// takeSettings applies Seatkeeper's global flags and removes them from the arguments. Seatkeeper's flags start with
// two dashes, whereas FlexNet's flags start with one.
func takeSettings(a *cli.App, cmd *cobra.Command, args []string) ([]string, error) {
	var rest []string
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if arg == "-o" && len(rest) == 0 { // FlexNet's flags follow the name of the tool
			arg = "--output"
		}
		name, value, given := strings.Cut(strings.TrimPrefix(arg, "--"), "=")
		f := cmd.Root().PersistentFlags().Lookup(name)
		if !strings.HasPrefix(arg, "--") || f == nil {
			rest = append(rest, args[i])
			continue
		}
		if !given && f.NoOptDefVal != "" {
			value = f.NoOptDefVal
		} else if !given {
			i++
			if i == len(args) {
				return nil, cli.Usagef("--%s needs a value", name)
			}
			value = args[i]
		}
		f.Changed = true
		if err := f.Value.Set(value); err != nil {
			return nil, cli.Usagef("%w", err)
		}
	}
	if err := a.CheckFlags(cmd); err != nil {
		return nil, err
	}
	a.FindConfigFile(false)
	cfg, err := a.LoadClientSettings(a.ConfigFile)
	if err != nil {
		return nil, err
	}
	a.Cfg = cfg
	return rest, nil
}

func useTool(ctx context.Context, a *cli.App, args []string) error {
	if len(args) == 0 || args[0] == "-help" || args[0] == "--help" || args[0] == "-h" {
		fmt.Fprintf(a.Stdout, "usage: lmutil TOOL [flags]\n\n%s\n", lmToolList())
		return nil
	}
	u := &lmutil{App: a, stdout: a.Stdout, now: time.Now}
	for _, t := range lmTools {
		if t.name == args[0] {
			return t.run(u, ctx, args[1:])
		}
	}
	if instead := lmAlternatives[args[0]]; instead != "" {
		fmt.Fprintf(a.Stdout, "%s: not needed here: %s\n", args[0], instead)
		return &cli.ExitError{Code: cli.ExitError1}
	}
	return cli.Usagef("unknown lmutil tool %q; run seatkeeper lmutil -help to list the tools", args[0])
}

// tenant returns the configured tenant, or else the caller's own tenant once that is known.
func (u *lmutil) tenant() string {
	tenant := cmp.Or(u.settings.Tenant, u.Cfg.Client.Tenant)
	if tenant == u.Cfg.Client.Tenant && u.TenantIsDefault() { // a connection string on the search path can select a tenant too
		return cmp.Or(u.caller.GetTenant(), tenant)
	}
	return tenant
}

// inScope runs a query. If the query is refused for its tenant or user, inScope learns the caller's own and runs it again.
func inScope[T any](ctx context.Context, u *lmutil, query func() (T, error)) (T, error) {
	answer, err := query()
	if u.caller != nil || !cli.IsOutOfScope(err) {
		return answer, err
	}
	u.caller = u.conn.WhoAmI(ctx)
	return query()
}

// The connect method copies the tool's state and connects the copy to one license server system. The caller must close
// the copy's connection.
func (u *lmutil) connect(e pathEntry) (*lmutil, error) {
	one := *u
	var err error
	if one.settings, err = u.Cfg.Client.At(e.addresses); err != nil {
		return &one, cli.Usagef("%w", err)
	}
	if e.missing != nil {
		return &one, e.missing
	}
	one.conn, err = cli.DialCluster(one.settings, cmp.Or(u.timeout, u.RequestTimeout()))
	return &one, err
}

// These constants tell onPath whether to stop at the first license server system on which a tool succeeds.
const (
	allSystems        = false
	untilFirstSuccess = true
)

// onPath runs a tool against the license server systems on the search path. onPath returns an error only if the tool
// fails on every system.
func (u *lmutil) onPath(list string, stopWhenDone bool, tool func(*lmutil) error) (failure error) {
	path, done := u.searchPath(list), false
	u.several = len(path) > 1
	for _, e := range path {
		one, err := u.connect(e)
		if e.missing != nil {
			fmt.Fprintf(u.stdout, "%v\nLicense path: %s\n", e.missing, e.text)
			err = e.missing.exit()
		} else if err == nil {
			err = tool(one)
			one.conn.Close()
		}
		failure = cmp.Or(failure, err)
		done = done || err == nil
		if done && stopWhenDone {
			break
		}
	}
	if done {
		return nil
	}
	return failure
}

// The why method translates an API error to a FlexNet error, or returns nil if there is no equivalent. FlexNet's errors
// cannot describe a problem with an access token or with TLS, so the details of such errors go to stderr.
func (u *lmutil) why(ctx context.Context, err error) *lmError {
	var worded *lmError
	switch {
	case errors.As(err, &worded):
		return worded
	case cli.IsUnreachable(err):
		why := whyUnreachable(ctx, config.SplitList(u.settings.Addr))
		if why == lmVendorGone {
			fmt.Fprintf(u.Stderr, "seatkeeper: %s\n", cli.OneLine(err.Error()))
		}
		return why
	case cli.ReasonOf(err) == string(lease.Forbidden), cli.ReasonOf(err) == string(client.Unauthenticated):
		fmt.Fprintf(u.Stderr, "seatkeeper: %s\n", cli.OneLine(err.Error()))
		return lmNotAdmin
	}
	return nil
}

// The fail method prints an error in the format of the named tool and returns the matching exit status.
func (u *lmutil) fail(ctx context.Context, tool string, err error) error {
	why := u.why(ctx, err)
	if why == nil {
		fmt.Fprintf(u.stdout, "%s failed: %s\n", tool, cli.OneLine(err.Error()))
		return &cli.ExitError{Code: cli.ExitError1}
	}
	fmt.Fprintf(u.stdout, "%s failed: %v\n", tool, why)
	return why.exit()
}
