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

// BuiltAs is the version that this binary was built as; empty: nobody said.
var BuiltAs = ""

// App is one run of the program.
type App struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	LookupEnv      func(string) (string, bool)

	// ConfigFile is --config.
	ConfigFile string
	// flags are client settings given as flags, by config key.
	Flags map[string]string
	// cfg is what flags, environment, file and defaults come to.
	Cfg *config.Loaded
	// ClockApart is the time between two looks of doctor at a clock; 0 is the usual one.
	ClockApart time.Duration
	// reloads is where signals to reload have come since the process began; nil if its command
	// knows none.
	Reloads chan os.Signal
	// begun is true once a command's own code runs: an error before that is about
	// how the command was typed.
	begun bool
	// status is the last line of NotifyStatus.
	status string
}

// RunLine runs one command line and returns the exit code.
func (a *App) RunLine(ctx context.Context, root *cobra.Command, args []string) int {
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return ExitOK
	}
	if !a.begun {
		err = AsUsage(cmd, err)
	}
	OfferWait(cmd, err)
	return a.Report(err)
}

// Report prints err in one line (a config error also with the place it is at) and
// returns the exit code that goes with it.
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

// AddGlobalFlags adds the flags that every command that talks to a cluster takes.
func (a *App) AddGlobalFlags(root *cobra.Command) {
	a.Flags = map[string]string{}
	f := root.PersistentFlags()
	f.StringVar(&a.ConfigFile, "config", "", "config file (env SEATKEEPER_CONFIG)")
	for _, g := range []struct{ name, short, key, help string }{
		{"addr", "", "client.addr", "API addresses: host:port, http(s)://host:port or port@host, comma separated (env SEATKEEPER_ADDR)"},
		{"tenant", "", "client.tenant", "tenant (env SEATKEEPER_TENANT)"},
		{"cacert", "", "client.cacert", "CA certificate file that servers must be signed by (env SEATKEEPER_CACERT)"},
		{"client-cert", "", "client.client_cert", "client certificate file (env SEATKEEPER_CLIENT_CERT)"},
		{"client-key", "", "client.client_key", "key file of the client certificate (env SEATKEEPER_CLIENT_KEY)"},
		{"output", "o", "client.format", "output: table, json or yaml (env SEATKEEPER_FORMAT)"},
	} {
		f.VarP(&SettingFlag{Into: a.Flags, Key: g.key}, g.name, g.short, g.help)
	}
	_ = root.RegisterFlagCompletionFunc("output", cobra.FixedCompletions(
		[]string{"table", "json", "yaml"}, cobra.ShellCompDirectiveNoFileComp))
}

// SettingFlag puts a flag's value beside the config key that it overrides.
type SettingFlag struct {
	Into map[string]string
	Key  string
}

func (f *SettingFlag) String() string     { return f.Into[f.Key] }
func (f *SettingFlag) Type() string       { return "string" }
func (f *SettingFlag) Set(s string) error { f.Into[f.Key] = s; return nil }

// Prepare loads the settings before a command runs. Commands that need none of them
// (completion, help) run with a broken config file too.
func (a *App) Prepare(cmd *cobra.Command) error {
	a.begun = true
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

// NoSettings marks a command that reads no client settings.
func NoSettings() map[string]string { return map[string]string{"settings": "none"} }

// BuildVersion is the version of this binary for people and for the cluster.
func BuildVersion() string {
	if BuiltAs != "" {
		return BuiltAs
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" && info.Main.Version != "(devel)" {
		return info.Main.Version
	}
	return "devel"
}

// VersionLine is what version and --version print behind the name.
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

// IsTerminal says whether w is a terminal (a character device, to be exact; the
// difference is /dev/null, where escape codes do no harm).
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
