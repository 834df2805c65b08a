package cli

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/internal/hint"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// FindConfigFile sets ConfigFile if --config was not given. An administrative command falls back to the node's admin.yaml,
// unless an address is set or the user has saved a connection.
func (a *App) FindConfigFile(administrative bool) {
	a.administrative = administrative
	if a.ConfigFile == "" {
		a.ConfigFile, _ = a.LookupEnv("SEATKEEPER_CONFIG")
	}
	addr, _ := a.LookupEnv(client.EnvAddr)
	if a.ConfigFile != "" || !administrative || addr != "" || a.Flags["client.addr"] != "" {
		return
	}
	own := connection.UserFile(a.LookupEnv)
	saved := func(vendor string) bool { return readable(connection.VendorFile(own, vendor)) }
	if readable(own) || slices.ContainsFunc(a.vendors, saved) {
		return
	}
	if file := a.findLocal(config.AdminFile); readable(file) {
		a.ConfigFile = file
	}
}

// findLocal returns the path of a file of this host's node, or "".
func (a *App) findLocal(file string) string {
	path, ignored := config.FindLocal(file)
	if ignored != nil {
		a.Warnf("%v", ignored)
	}
	return path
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
	if err := cfg.UseSavedConnection(a.LookupEnv, a.vendors); err != nil {
		return nil, err
	}
	if a.administrative {
		cfg.UseLocalNode(a.findLocal(config.NodeFile))
	}
	cfg.Client.SpellOutTLS()
	cfg.NoteTokenOrigin(a.LookupEnv)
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

// nameSettings adds to an error where the address, the access token or the tenant came from, if the user may not know that.
func (a *App) nameSettings(err error) {
	refused, ok := errors.AsType[*Refused](err)
	if !ok || a.Cfg == nil {
		return
	}
	namedBySDK := a.Cfg.Client.SavedIn != "" && strings.Contains(refused.Message, a.Cfg.Client.SavedIn)
	name := func(what, key string) {
		origin := a.Cfg.Origin[key]
		if namedBySDK && key == "client.addr" {
			return
		}
		if variable, found := strings.CutPrefix(origin, "env "); found || origin != "" && origin == a.Cfg.Client.SavedIn {
			refused.Message += "; the " + what + " is from " + variable
		}
	}
	switch reason := lease.Reason(refused.Reason); {
	case refused.Detail == client.DetailCannotConnect && a.Cfg.Origin["client.addr"] == "" && a.Cfg.File == "":
		refused.Message += "; no cluster is configured, so run `seatkeeper connect STRING` with the connection string from your administrator"
	case reason == client.Unreachable && readable(cmp.Or(a.Cfg.Client.SavedIn, connection.UserFile(a.LookupEnv))):
		name("address", "client.addr")
	case reason == lease.NoFeature:
		if cluster := strings.Join(config.SplitList(a.Cfg.Client.Addr), ", "); !strings.Contains(refused.Message, cluster) {
			refused.Message += "; the license server is " + cluster // for commands such as preview, which get no error from the SDK
		}
		name("address", "client.addr")
		name("tenant", "client.tenant")
	case refused.Detail == wire.DetailOtherTenant:
		name("tenant", "client.tenant")
	case reason == client.Unauthenticated && refused.Detail != wire.DetailNoTokensYet && a.Cfg.Client.Token == "",
		reason == lease.Forbidden && a.Cfg.Client.Token != "": // the SDK adds TokenAdvice only if a token is invalid
		refused.Message += a.TokenHint()
	}
}

// TokenHint returns a clause for the end of a refusal, or "". It says where the access token came from. If there is none
// and this host is a node, it says how root gets one.
func (a *App) TokenHint() string {
	if a.Cfg.Client.Token == "" {
		if a.Cfg.Node == nil {
			return ""
		}
		return "; " + hint.Administrator + " can create an admin token on the leader's host with `seatkeeper acl bootstrap --reset --config " + a.Cfg.Node.File + "`"
	}
	return connection.TokenOrigin(a.Cfg.Client.TokenOrigin)
}

// BorrowFolder returns the directory for borrow tokens. The command-line flag takes precedence over
// SEATKEEPER_BORROW_FOLDER, which takes precedence over the default.
func BorrowFolder(a *App, flag string) (string, error) {
	if flag == "" {
		flag, _ = a.LookupEnv("SEATKEEPER_BORROW_FOLDER")
	}
	if flag != "" {
		return flag, nil
	}
	return client.BorrowFolder()
}
