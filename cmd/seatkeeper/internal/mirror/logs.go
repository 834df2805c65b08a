package mirror

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/debuglog"
)

// followSettings returns the settings that all followed logs have in common.
func followSettings(c *config.Mirror) (cfg debuglog.FollowConfig, err error) {
	cfg = debuglog.FollowConfig{Mirror: c.Name, Prefix: c.Prefix, Zone: time.Local}
	cfg.Sharing, err = debuglog.ParseSharing(c.DebugLogSharing)
	if err != nil {
		return cfg, cli.Exitf(cli.ExitConfig, "mirror.debug_log_sharing: %w", err)
	}
	cfg.Encoding, err = debuglog.ParseEncoding(c.DebugLogEncoding)
	if err != nil {
		return cfg, cli.Exitf(cli.ExitConfig, "mirror.debug_log_encoding: %w", err)
	}
	return cfg, nil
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

// splitLog splits PORT@HOST=PATH. Anything else is a path.
func splitLog(entry string) (server, path string) {
	if server, path, found := strings.Cut(entry, "="); found && strings.Contains(server, "@") && !strings.ContainsAny(server, `/\`) {
		return server, path
	}
	return "", entry
}
