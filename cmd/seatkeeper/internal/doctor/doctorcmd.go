package doctor

import (
	"cmp"
	"errors"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

func DoctorCommand(a *cli.App) *cobra.Command {
	var quiet bool
	cmd := &cobra.Command{
		Use:   "doctor [LICENCE-FILE...]",
		Short: "Find what is wrong with a cluster, its network, clocks, disks and licences",
		Long: `Looks at every node that it finds and lets each of them look at the others, so that a
network that is open in one direction only shows. On a node, --config FILE also looks at
its config, keys, names and disk, whether it runs or not. Licence files are looked at as
the cluster would when they are applied.

Each finding says what is, and what to do. Works with nodes down and without a leader, and
ends within 40 seconds. Where the cluster has tokens it wants one of an operator. Exits 0
when nothing failed, 1 when something did, 69 when no node answers.`,
		Annotations: cli.NoSettings(), // an invalid config file is reported as a finding
		RunE: func(cmd *cobra.Command, files []string) error {
			d, err := newDoctor(a, files)
			if err != nil {
				return err
			}
			r := d.Examine(cmd.Context())
			if quiet {
				r.Findings = problemsOf(r.Findings)
			}
			if err := a.Print(r, func(t *cli.Table) { drawReport(t, r) }); err != nil {
				return err
			}
			switch {
			case r.Reached == 0:
				return cli.Exitf(cli.ExitUnreachable, "no node answers; what was found says why")
			case r.Failed > 0:
				return &cli.ExitError{Code: cli.ExitError1}
			}
			return nil
		},
	}
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "show only what is wrong")
	return cmd
}

// newDoctor creates a Doctor from the settings. If the config file is invalid, that becomes a finding and the other
// checks run without the file.
func newDoctor(a *cli.App, files []string) (*Doctor, error) {
	if a.ConfigFile == "" {
		a.ConfigFile, _ = a.LookupEnv("SEATKEEPER_CONFIG")
	}
	d := &Doctor{files: files, TryDir: tryDir, apart: cmp.Or(a.ClockApart, clockApart)}
	cfg, err := config.Load(a.ConfigFile, a.LookupEnv, a.Flags)
	var bad *config.Error
	if a.ConfigFile != "" && errors.As(err, &bad) {
		d.badConfig(bad)
		cfg, err = config.Load("", a.LookupEnv, a.Flags)
	} else if a.ConfigFile != "" && err == nil {
		d.Server = cfg
	}
	if err != nil {
		return nil, err
	}
	a.Cfg = cfg
	if err := cli.CheckFormat(cfg.Client.Format); err != nil {
		return nil, err
	}
	d.client = cfg.Client
	if t := cfg.TLS; t.Cert != "" { // on a node, default to the node's own TLS files
		if d.client.CACert == "" {
			d.client.CACert = t.CA
		}
		if d.client.ClientCert == "" && t.ClientCerts != config.ClientCertsNone {
			d.client.ClientCert, d.client.ClientKey = t.Cert, t.Key
		}
	}
	return d, nil
}

func problemsOf(list []Finding) (rest []Finding) {
	for _, x := range list {
		if x.Level != LevelOK {
			rest = append(rest, x)
		}
	}
	return rest
}

func drawReport(t *cli.Table, r *Report) {
	mark := map[string]string{LevelOK: "ok  ", LevelWarn: "WARN", LevelFail: "FAIL"}
	for _, x := range r.Findings {
		t.Text("%s  %s: %s", mark[x.Level], x.Check, x.What)
		if x.Do != "" {
			t.Text("      do: %s", x.Do)
		}
	}
	t.Text("%d failed, %d warnings, %d ok; %d nodes answered", r.Failed, r.Warnings, r.OK, r.Reached)
}
