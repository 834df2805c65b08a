package cli

import (
	"errors"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// adminConfig is the file in which "seatkeeper init" saves the first admin token.
const adminConfig = "/etc/seatkeeper/admin.yaml"

// FindConfigFile sets ConfigFile if --config was not given. An administrative command falls back to the node's admin.yaml,
// unless an address is set or the user has saved a connection.
func (a *App) FindConfigFile(administrative bool) {
	if a.ConfigFile == "" {
		a.ConfigFile, _ = a.LookupEnv("SEATKEEPER_CONFIG")
	}
	addr, _ := a.LookupEnv(client.EnvAddr)
	if a.ConfigFile != "" || !administrative || addr != "" || a.Flags["client.addr"] != "" || readable(connection.UserFile(a.LookupEnv)) {
		return
	}
	if readable(adminConfig) {
		a.ConfigFile = adminConfig
	}
}

func readable(path string) bool {
	file, err := os.Open(path)
	return err == nil && file.Close() == nil
}

// LoadClientSettings returns the settings with which a command reaches the cluster. The file may be empty.
func (a *App) LoadClientSettings(file string) (*config.Loaded, error) {
	cfg, err := config.Load(file, a.LookupEnv, a.Flags)
	if err != nil {
		return nil, err
	}
	cfg.UseNodeTLS()
	if err := cfg.UseSavedConnection(connection.UserFile(a.LookupEnv), connection.MachineFile(a.LookupEnv)); err != nil {
		return nil, err
	}
	if c := &cfg.Client; c.CACert != "" || c.ClientCert != "" {
		c.Addr = config.SecureAddresses(c.Addr)
	}
	return cfg, nil
}

// settingsOf loads the settings of a command. One that does not contact the cluster works even if a saved connection is damaged.
func (a *App) settingsOf(cmd *cobra.Command) (*config.Loaded, error) {
	connects := !Offline.Of(cmd) && !LocalNode.Of(cmd) && cmd.Runnable() && cmd.HasParent()
	a.FindConfigFile(connects && !TakesSeats.Of(cmd) && !Service.Of(cmd))
	if !connects {
		return config.Load(a.ConfigFile, a.LookupEnv, a.Flags)
	}
	cfg, err := a.LoadClientSettings(a.ConfigFile)
	if err == nil && a.service {
		_, err = ClientTLS(cfg.Client) // the SDK reports an unreadable file only with the first request
	}
	return cfg, err
}

// nameSettings adds to an error where the address or the access token came from, if the user may not know that.
func (a *App) nameSettings(err error) {
	refused, ok := errors.AsType[*Refused](err)
	if !ok || a.Cfg == nil {
		return
	}
	switch saved := a.Cfg.SavedConnection; {
	case refused.Reason == string(client.Unreachable) && a.Cfg.Origin["client.addr"] == "" && a.Cfg.File == "" && strings.HasPrefix(refused.Message, "cannot connect"):
		refused.Message += "; no cluster is configured, so run `seatkeeper connect STRING` with the connection string from your administrator"
	case saved == "":
	case refused.Reason == string(client.Unreachable):
		refused.Message += "; the address is from " + saved
	case refused.Reason == string(client.Unauthenticated) && a.Cfg.Origin["client.token"] == saved:
		refused.Message += ", or ask your administrator for a new connection string; the access token is from " + saved
	}
}
