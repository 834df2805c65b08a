package mirror

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"golang.org/x/text/encoding"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/codepage"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/debuglog"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/mirror/report"
)

// followSettings returns the settings that all followed logs have in common.
func followSettings(c *config.Mirror) (cfg debuglog.FollowConfig, err error) {
	cfg = debuglog.FollowConfig{Mirror: c.Name, Prefix: c.Prefix, Zone: time.Local}
	cfg.Sharing, err = debuglog.ParseSharing(c.DebugLogSharing)
	if err != nil {
		return cfg, cli.Exitf(cli.ExitConfig, "mirror.debug_log_sharing: %w", err)
	}
	cfg.Encoding, err = serverCodePage(c)
	return cfg, err
}

// serverCodePage returns the code page of the server's status reports and debug logs.
func serverCodePage(c *config.Mirror) (encoding.Encoding, error) {
	page, err := codepage.Parse(c.DebugLogEncoding)
	if err != nil {
		return nil, cli.Exitf(cli.ExitConfig, "mirror.debug_log_encoding: %w", err)
	}
	return page, nil
}

// followLogs imports the debug logs of mirror.debug_logs as they grow, until ctx is done.
func followLogs(ctx context.Context, s *settings, common debuglog.FollowConfig, logs []string, alarm func(key, text string)) {
	var followers sync.WaitGroup
	defer followers.Wait()
	for i, entry := range logs {
		cfg := common
		cfg.Client = s.client
		cfg.Tenant = s.client.Tenant()
		cfg.Logger = s.logger
		cfg.Server, cfg.Path = splitLog(entry)
		cfg.Problem = func(text string) { alarm(fmt.Sprint("log/", i+1), text) }
		followers.Go(func() {
			defer cfg.Problem("")
			_ = debuglog.Follow(ctx, cfg) // fails only when ctx is done
		})
	}
}

// checkLogs says what a mirror would import from its debug logs. It only warns of problems, because the mirror polls its
// server even without a log. Its text goes to standard error, where it does not disturb the scripts that read the report.
func checkLogs(ctx context.Context, a *cli.App, pools []report.Pool) {
	c := &a.Cfg.Mirror
	cfg, err := followSettings(c)
	if err != nil {
		a.Warnf("%v", err)
		return
	}
	cfg.Logger = cli.Logger(a)
	logged := map[string]bool{"": true} // a report may name no vendor
	for _, entry := range c.DebugLogs {
		cfg.Server, cfg.Path = splitLog(entry)
		summary, err := debuglog.Check(ctx, cfg)
		if err != nil {
			a.Warnf("cannot import the debug log %s: %s", cfg.Path, cli.Printable(files.Message(err)))
			continue
		}
		for _, v := range summary.Vendors {
			logged[v.Vendor] = true
			fmt.Fprintf(a.Stderr, "%s: the mirror would import %s and %s of %s, from %s to %s\n", cfg.Path, cli.Plural(v.Checkouts, "checkout"),
				cli.Plural(v.Denials, "denial"), cli.Printable(v.Vendor), v.From.In(cfg.Zone).Format(time.DateTime), v.To.In(cfg.Zone).Format(time.DateTime))
		}
		for _, x := range summary.Examples {
			a.Warnf("%s:%d: not understood: %s", x.File, x.Line, cli.Printable(x.Text))
		}
	}
	for _, p := range pools {
		if len(c.DebugLogs) > 0 && !logged[p.Vendor] {
			logged[p.Vendor] = true
			a.Warnf("no debug log has usage lines of the vendor daemon %s: check mirror.debug_logs", cli.Printable(p.Vendor))
		}
	}
}

// splitLog splits PORT@HOST=PATH. Anything else is a path.
func splitLog(entry string) (server, path string) {
	if server, path, found := strings.Cut(entry, "="); found && strings.Contains(server, "@") && !strings.ContainsAny(server, `/\`) {
		return server, path
	}
	return "", entry
}
