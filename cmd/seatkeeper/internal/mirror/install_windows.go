package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/winservice"
	"github.com/seatkeeper/seatkeeper/internal/private"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// activeTimeout is how long a new service may take to claim its mirror.
const activeTimeout = 30 * time.Second

type installResult struct {
	Service string `json:"service"`
	Account string `json:"account"`
	Config  string `json:"config"`
	Log     string `json:"log"`
}

func install(ctx context.Context, a *cli.App) error {
	if a.FindConfigFile(false); a.ConfigFile == "" {
		return cli.Usagef("no config file: add --config FILE")
	}
	if !winservice.Elevated() {
		return cli.Exitf(cli.ExitNotAllowed, "only an administrator can install a service: run the command in an elevated prompt")
	}
	if err := loadAsService(a); err != nil {
		return err
	}
	if _, err := exec.LookPath(a.Cfg.Mirror.Command[0]); err != nil {
		return cli.Exitf(cli.ExitConfig, "mirror.command: %w", err)
	}
	if err := checkCluster(ctx, a); cli.ReasonOf(err) == string(client.Unauthenticated) {
		return cli.Exitf(cli.ExitNotAllowed, "the cluster refuses the file's access token: set client.token to one from `seatkeeper token create --role mirror`")
	} else if err != nil {
		return err
	}
	text, err := os.ReadFile(a.ConfigFile)
	if err != nil {
		return err
	}

	name := a.Cfg.Mirror.Name
	file := filepath.Join(config.ServiceDir(), "mirror-"+name+".yaml")
	service := winservice.Service{Name: "seatkeeper-mirror-" + name, DisplayName: "Seatkeeper mirror " + name, Args: []string{"mirror", "--config", file}}
	if err := service.MakeDirs(); err != nil {
		return err
	}
	if err := private.Write(file, text, private.Access{Managed: true, Reader: service.SID()}); err != nil {
		return err
	}
	if err := service.Install(ctx, a, true); err != nil {
		return err
	}
	if err := awaitActive(ctx, a, service); err != nil {
		return fmt.Errorf("the service %s is installed, but %w: see %s, fix the cause and run this command again", service.Name, err, service.LogFile())
	}

	r := installResult{Service: service.Name, Account: service.Account(), Config: file, Log: service.LogFile()}
	return a.Print(r, func(t *cli.Table) {
		t.Text("The service %s is running. Windows services are a preview.", r.Service)
		t.Text("It uses the copy %s of your file, and its log is %s.", r.Config, r.Log)
		t.Text("Its account %s must be able to run mirror.command and to read the debug logs. To check that, run:\n\n    seatkeeper mirror list", r.Account)
	})
}

// loadAsService loads the settings without this user's environment and saved connection, which the service does not have.
func loadAsService(a *cli.App) error {
	cfg, err := config.Load(a.ConfigFile, func(string) (string, bool) { return "", false }, map[string]string{"client.format": cmp.Or(a.Flags["client.format"], "table")})
	if err != nil {
		return err
	}
	if err := cfg.CheckMirror(); err != nil {
		return err
	}
	if _, err := followSettings(&cfg.Mirror); err != nil {
		return err
	}
	if cfg.Origin["client.addr"] == "" {
		return cli.Exitf(cli.ExitConfig, "client.addr is missing: set it to the cluster's address, or to a connection string")
	}

	paths := [][2]string{{"mirror.command", cfg.Mirror.Command[0]}, {"client.cacert", cfg.Client.CACert}, {"client.client_cert", cfg.Client.ClientCert}, {"client.client_key", cfg.Client.ClientKey}}
	for _, entry := range cfg.Mirror.DebugLogs {
		_, path := splitLog(entry)
		paths = append(paths, [2]string{"mirror.debug_logs", path})
	}
	for _, setting := range paths {
		if key, path := setting[0], setting[1]; path != "" && !filepath.IsAbs(path) {
			return cli.Exitf(cli.ExitConfig, "%s: a service cannot find %s: give the full path, with its drive letter", key, path)
		}
	}

	cfg.Client.SpellOutTLS()
	return a.Use(cfg)
}

// awaitActive waits until some process is active for the mirror, or until the service has stopped.
func awaitActive(ctx context.Context, a *cli.App, service winservice.Service) error {
	a.AdoptTenant(ctx)
	err := a.WithConn(func(conn *cli.Conn) error {
		return cli.WaitFor(ctx, "it has not contacted the cluster", activeTimeout, func(ctx context.Context) error {
			list, err := pb.NewMirrorsClient(conn.Client).MirrorList(ctx, &pb.MirrorListRequest{Tenant: conn.Client.Tenant()})
			active := slices.ContainsFunc(list.GetMirrors(), func(m *pb.MirrorStatus) bool { return m.Name == a.Cfg.Mirror.Name && m.Running })
			if active || service.Stopped() {
				return nil
			}
			return cmp.Or(err, errors.New("no process is active"))
		})
	})
	if err == nil && service.Stopped() {
		return errors.New("it has stopped")
	}
	return err
}
