package server

import (
	"crypto/rand"
	_ "embed"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"text/template"

	"github.com/goccy/go-yaml"
	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/localnode"
	"github.com/seatkeeper/seatkeeper/internal/hint"
	"github.com/seatkeeper/seatkeeper/internal/private"
)

func ConfigCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "config",
		Short: "Create, validate and show the configuration",
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(testNotifyCommand(a), configInitCommand(a), configValidateCommand(a), configShowCommand(a))
	return cmd
}

func configInitCommand(a *cli.App) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "init [FILE]",
		Short: "Write a commented config file (default seatkeeper.yaml; - for stdout)",
		Long: `Writes a config file that lists the settings with their defaults and
descriptions. The file contains a newly generated gossip key, so only its owner
can read it. Use the same gossip key on all nodes.`,
		Example:     `  seatkeeper config init node-1.yaml`,
		Annotations: cli.Traits(cli.Offline, cli.OwnSettings, cli.NoConfig),
		Args:        cobra.MaximumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			file := "seatkeeper.yaml"
			if len(args) == 1 {
				file = args[0]
			}
			text, err := ConfigTemplate()
			if err != nil {
				return err
			}
			if file == "-" {
				return printConfig(a, []byte(text))
			}
			return writeConfig(a, file, text, force)
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "overwrite FILE")
	return cmd
}

// printConfig writes a config file to stdout. A JSON document is also a valid config file, but has no comments.
func printConfig(a *cli.App, text []byte) error {
	a.KeepPrivate(a.Stdout)
	if a.Flags["client.format"] != "json" {
		_, err := a.Stdout.Write(text)
		return err
	}
	converted, err := yaml.YAMLToJSON(text)
	if err != nil {
		return err
	}
	return a.Print(json.RawMessage(converted), nil)
}

func writeConfig(a *cli.App, file, text string, force bool) error {
	mode := os.O_EXCL
	if force {
		mode = os.O_TRUNC
	}
	f, err := private.Create(file, mode, private.Access{})
	if errors.Is(err, fs.ErrExist) {
		return cli.Exitf(cli.ExitError1, "%s already exists: choose another name or add --force", file)
	}
	if err != nil {
		return err
	}
	a.KeepPrivate(f) // a file that is overwritten keeps its rights
	if _, err := f.WriteString(text); err != nil {
		f.Close()
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	fmt.Fprintf(a.Stderr, "wrote %s: set name, join and tls, then run `seatkeeper server --config %s`\n", file, file)
	return a.PrintIfStructured(map[string]string{"file": file})
}

func configValidateCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:         "validate [FILE]",
		Short:       "Validate a config file (exit code 78 if a server on this host would reject it)",
		Example:     `  seatkeeper config validate node-1.yaml`,
		Aliases:     []string{"check"},
		Annotations: cli.Traits(cli.Offline, cli.OwnSettings),
		Args:        cobra.MaximumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			l, err := localnode.LoadServerConfig(a, args)
			if err != nil {
				return err
			}
			log := hclog.NewNullLogger()
			if _, err := localnode.Certificates(l, log); err != nil {
				return err
			}
			if err := localnode.ClusterConfig(l, log, nil, nil).ValidateStart(); err != nil {
				return cli.Exitf(cli.ExitConfig, "%w", err)
			}
			file := a.Named(l.File)
			return a.Print(map[string]any{"file": file, "valid": true, "name": l.Name, "cluster_name": l.ClusterName}, func(t *cli.Table) {
				t.Text("%s is valid: node %s of cluster %s", file, l.Name, l.ClusterName)
			})
		},
	}
}

func configShowCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "show",
		Short: "Show every setting and where its value comes from",
		Example: `  seatkeeper config show
  seatkeeper config show --config ` + hint.ConfigDir + `seatkeeper.yaml`,
		Annotations: cli.Traits(cli.PerTenant, cli.OwnTimeouts),
		Args:        cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			list := a.Cfg.Settings()
			return a.Print(list, func(t *cli.Table) {
				t.Row("KEY", "VALUE", "SOURCE")
				for _, s := range list {
					t.Row(s.Key, s.Value, s.Source)
				}
			})
		},
	}
}

//go:embed config.yaml.tmpl
var configText string

func ConfigTemplate() (string, error) {
	c := config.Default()
	var key [config.GossipKeyBytes]byte
	rand.Read(key[:])
	c.Gossip.Key = base64.StdEncoding.EncodeToString(key[:])
	var b strings.Builder
	err := template.Must(template.New("config").Parse(configText)).Execute(&b, c)
	examples := strings.NewReplacer("/etc/seatkeeper/", hint.ConfigDir, "/var/log/seatkeeper/", hint.LogDir)
	return examples.Replace(b.String()), err
}
