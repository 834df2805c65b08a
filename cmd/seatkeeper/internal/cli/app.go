package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

// BuiltAs is the release version of this binary. BuiltAs is empty if the build did not set a version.
var BuiltAs = ""

// App holds the input, output and settings of one run of the program.
type App struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	LookupEnv      func(string) (string, bool)

	// ConfigFile is the value of --config.
	ConfigFile string
	// Flags holds the settings that were given as flags, indexed by config key.
	Flags map[string]string
	// Cfg is the result of merging flags, environment variables, the config file and the defaults.
	Cfg *config.Loaded
	// ClockApart is how long "seatkeeper doctor" waits between its two readings of a node's clock. Zero selects the
	// default interval.
	ClockApart time.Duration
	// Reloads receives the reload signals that have arrived since the process started. The channel is nil if the
	// command cannot reload its configuration.
	Reloads chan os.Signal
	// started is true once the command line has been parsed. Any error that occurs before the command line has been
	// parsed is reported as a usage error.
	started bool
	// status is the status line that was last sent to systemd.
	status string
}

// RunLine runs one command line and returns the exit code.
func (a *App) RunLine(ctx context.Context, root *cobra.Command, args []string) int {
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return ExitOK
	}
	if !a.started {
		err = AsUsage(cmd, err)
	}
	OfferWait(cmd, err)
	return a.Report(err)
}

// Report prints err on one line and returns its exit code. A config error is printed with its line, column and an
// excerpt of the file.
func (a *App) Report(err error) int {
	var cfg *config.Error
	var code *ExitError
	switch {
	case errors.As(err, &cfg):
		for _, p := range cfg.Problems {
			fmt.Fprintf(a.Stderr, "seatkeeper: %s\n", p.Line(cfg.File))
			if p.Excerpt != "" {
				fmt.Fprintln(a.Stderr, strings.TrimRight(p.Excerpt, "\n"))
			}
		}
		return ExitConfig
	case errors.As(err, &code):
		if code.Err != nil {
			fmt.Fprintf(a.Stderr, "seatkeeper: %s\n", OneLine(code.Err.Error()))
		}
		return code.Code
	}
	fmt.Fprintf(a.Stderr, "seatkeeper: %s\n", OneLine(err.Error()))
	return ExitError1
}

func OneLine(s string) string {
	return strings.Join(strings.FieldsFunc(s, func(r rune) bool { return r == '\n' || r == '\r' }), "; ")
}

// AddGlobalFlags adds the flags that all commands share, such as --addr and --tenant.
func (a *App) AddGlobalFlags(root *cobra.Command) {
	a.Flags = map[string]string{}
	f := root.PersistentFlags()
	f.StringVar(&a.ConfigFile, "config", "", "config file (env SEATKEEPER_CONFIG)")
	for _, g := range []struct{ name, short, key, help string }{
		{"addr", "", "client.addr", "API addresses: host:port, http(s)://host:port or port@host, comma separated (env SEATKEEPER_ADDR)"},
		{"tenant", "", "client.tenant", "tenant to act on (env SEATKEEPER_TENANT)"},
		{"cacert", "", "client.cacert", "CA certificate file for verifying the servers (env SEATKEEPER_CACERT)"},
		{"client-cert", "", "client.client_cert", "client certificate file (env SEATKEEPER_CLIENT_CERT)"},
		{"client-key", "", "client.client_key", "key file of the client certificate (env SEATKEEPER_CLIENT_KEY)"},
		{"proxy", "", "client.proxy", "URL of an HTTP proxy to connect through, or none to ignore HTTPS_PROXY (env SEATKEEPER_PROXY)"},
		{"output", "o", "client.format", "output format: table, json or yaml (env SEATKEEPER_FORMAT)"},
	} {
		f.VarP(&SettingFlag{Into: a.Flags, Key: g.key}, g.name, g.short, g.help)
	}
	_ = root.RegisterFlagCompletionFunc("output", cobra.FixedCompletions(
		[]string{"table", "json", "yaml"}, cobra.ShellCompDirectiveNoFileComp))
}

// SettingFlag is a flag that overrides a config key. Setting the flag stores its value in Into[Key].
type SettingFlag struct {
	Into map[string]string
	Key  string
}

func (f *SettingFlag) String() string     { return f.Into[f.Key] }
func (f *SettingFlag) Type() string       { return "string" }
func (f *SettingFlag) Set(s string) error { f.Into[f.Key] = s; return nil }

// Prepare loads the settings before a command runs. Commands such as help and completion skip this step, so that they
// work even if the config file is invalid.
func (a *App) Prepare(cmd *cobra.Command) error {
	a.started = true
	if cmd.Annotations["settings"] == "none" || cmd.Name() == "help" || hasParent(cmd, "completion") ||
		strings.HasPrefix(cmd.Name(), cobra.ShellCompRequestCmd) {
		return nil
	}
	if a.ConfigFile == "" {
		a.ConfigFile, _ = a.LookupEnv("SEATKEEPER_CONFIG")
	}
	cfg, err := config.Load(a.ConfigFile, a.LookupEnv, a.Flags)
	if err != nil {
		return err
	}
	cfg.UseNodeTLS()
	a.Cfg = cfg
	if cfg.Client.Format == "csv" && cmd.Annotations["csv"] != "" {
		return nil
	}
	return CheckFormat(cfg.Client.Format)
}

func hasParent(cmd *cobra.Command, name string) bool {
	return cmd.HasParent() && cmd.Parent().Name() == name
}

// NoSettings returns the annotation for a command that does not read the client settings.
func NoSettings() map[string]string { return map[string]string{"settings": "none"} }

// BuildVersion returns the version of this binary, as shown to users and reported to the cluster.
func BuildVersion() string {
	if BuiltAs != "" {
		return BuiltAs
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" && info.Main.Version != "(devel)" {
		return info.Main.Version
	}
	return "devel"
}

// VersionLine returns the text that "version" and --version print after the program name.
func VersionLine() string {
	return fmt.Sprintf("%s (%s, %s/%s)", BuildVersion(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
}

func (a *App) VersionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version of this binary",
		Args:  cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			v := struct {
				Version string `json:"version"`
				Go      string `json:"go"`
				OS      string `json:"os"`
				Arch    string `json:"arch"`
			}{BuildVersion(), runtime.Version(), runtime.GOOS, runtime.GOARCH}
			return a.Print(v, func(t *Table) {
				t.Text("seatkeeper %s", VersionLine())
			})
		},
	}
}

// IsTerminal reports whether w is a terminal. Any character device counts as a terminal, including /dev/null, where
// escape codes do no harm.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
