package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"time"

	"github.com/charmbracelet/x/term"
	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/internal/connection"
)

// BuiltAs is the release version of this binary. BuiltAs is empty if the build did not set a version.
var BuiltAs = ""

// CommittedOn is the day of this binary's commit in UTC, such as 2027-01-08. It is empty if the build did not set it.
var CommittedOn = ""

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
	// Timeout is the value of --timeout, or 0 if the flag was not given.
	Timeout time.Duration
	// Width is the width that tables must fit, or 0 if there is no limit.
	Width int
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
	// giveUp cancels a Query command. It is nil for other commands.
	giveUp context.CancelFunc
	// administrative is true for a command that may use the files of a node on this host.
	administrative bool
	// vendors lists the vendors whose saved connections the command prefers.
	vendors []string
	// onlyConnectionOf is the value of a --vendor flag that has no other effect than to select a saved connection.
	onlyConnectionOf string
	// service is true for a Service command.
	service bool
	// stdinUsed is true once a file named "-" has been opened. ReadFile sets stdinData, and InputPath sets stdinCopy
	// and stdinPath.
	stdinUsed bool
	stdinData []byte
	stdinCopy *os.File
	stdinPath string
}

// RunLine runs one command line and returns the exit code.
func (a *App) RunLine(ctx context.Context, root *cobra.Command, args []string) int {
	defer a.FlushLog()
	defer a.removeStdinCopy()
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(ctx)
	err = a.retryInScope(ctx, cmd, err)
	if err == nil {
		return ExitOK
	}
	if !a.started {
		err = AsUsage(cmd, err)
	}
	a.offerDetails(ctx, err)
	OfferWait(cmd, err)
	a.nameSettings(err)
	a.offerVendors(cmd, err)
	a.suggestNames(ctx, cmd, err)
	return a.Report(err)
}

// Report prints err on one line and returns its exit code. A config error is printed with its line, column and an
// excerpt of the file.
func (a *App) Report(err error) int {
	var cfg *config.Error
	if errors.As(err, &cfg) {
		for _, p := range cfg.Problems {
			fmt.Fprintf(a.Stderr, "seatkeeper: %s\n", connection.Redact(p.Line(a.Named(cfg.File))))
			if p.Excerpt != "" {
				fmt.Fprintln(a.Stderr, connection.Redact(strings.TrimRight(p.Excerpt, "\n")))
			}
		}
		return ExitConfig
	}
	if text := Message(err); text != "" {
		fmt.Fprintf(a.Stderr, "seatkeeper: %s\n", a.Named(OneLine(text)))
	}
	if exit, ok := errors.AsType[*ExitError](err); ok {
		return exit.Code
	}
	return ExitError1
}

// OneLine prepares a message for printing. It joins the lines and hides secrets.
func OneLine(s string) string {
	return strings.Join(strings.FieldsFunc(connection.Redact(s), func(r rune) bool { return r == '\n' || r == '\r' }), "; ")
}

// Prepare checks the global flags and loads the settings before a command runs. Commands such as help and completion
// load no settings, so that they work even if the config file is invalid.
func (a *App) Prepare(cmd *cobra.Command) error {
	a.started = true
	if cmd.Name() == "help" || strings.HasPrefix(cmd.Name(), cobra.ShellCompRequestCmd) {
		return nil
	}
	if LongRunning.Of(cmd) && a.Stderr == os.Stderr {
		a.QueueLog()
	}
	if err := a.CheckFlags(cmd); err != nil {
		return err
	}
	a.service = Service.Of(cmd)
	a.vendors = selectedVendors(cmd)
	if Query.Of(cmd) {
		ctx, cancel := context.WithCancel(cmp.Or(cmd.Context(), context.Background()))
		a.giveUp = cancel
		cmd.SetContext(ctx)
	}
	if OwnSettings.Of(cmd) {
		return nil
	}
	cfg, err := a.settingsOf(cmd)
	if err != nil {
		return err
	}
	return a.Use(cfg)
}

// Use makes cfg the settings of this run, and checks its output format.
func (a *App) Use(cfg *config.Loaded) error {
	a.Cfg = cfg
	a.warnOfUnusedVendor()
	if cfg.Client.Format == "wide" {
		cfg.Client.Format = "table"
	} else if f, ok := a.Stdout.(*os.File); ok && IsTerminal(f) && cfg.Client.Format != "csv" {
		a.Width, _, _ = term.GetSize(f.Fd())
	}
	return checkFormat(cfg.Client.Format)
}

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

// commitDate returns the day of this binary's commit, by which users find their section of the changelog. It returns "" if
// the day is unknown.
func commitDate() string {
	if CommittedOn != "" {
		return CommittedOn
	}

	if info, ok := debug.ReadBuildInfo(); ok {
		for _, setting := range info.Settings {
			if setting.Key == "vcs.time" {
				day, _, _ := strings.Cut(setting.Value, "T")
				return day
			}
		}
	}
	return ""
}

// VersionLine returns the text that "version" and --version print after the program name.
func VersionLine() string {
	details := fmt.Sprintf("%s, %s/%s", runtime.Version(), runtime.GOOS, runtime.GOARCH)
	if day := commitDate(); day != "" {
		details += ", committed " + day
	}
	return fmt.Sprintf("%s (%s)", BuildVersion(), details)
}

func (a *App) VersionCommand() *cobra.Command {
	return &cobra.Command{
		Use:         "version",
		Short:       "Print the version of this binary",
		Example:     `  seatkeeper version`,
		Annotations: Traits(Offline),
		Args:        cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			v := struct {
				Version    string `json:"version"`
				Go         string `json:"go"`
				OS         string `json:"os"`
				Arch       string `json:"arch"`
				CommitDate string `json:"commit_date,omitempty"`
			}{BuildVersion(), runtime.Version(), runtime.GOOS, runtime.GOARCH, commitDate()}
			return a.Print(v, func(t *Table) {
				t.Text("seatkeeper %s", VersionLine())
			})
		},
	}
}
