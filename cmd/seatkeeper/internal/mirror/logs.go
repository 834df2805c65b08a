package mirror

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/debuglog"
)

// followLogs imports the debug logs of mirror.debug_logs as they grow, until ctx is done.
func followLogs(ctx context.Context, s *settings, logs []string, alarm func(key, text string)) {
	var followers sync.WaitGroup
	defer followers.Wait()
	for i, entry := range logs {
		problem := func(text string) { alarm(fmt.Sprint("log/", i+1), text) }
		server, path := splitLog(entry)
		followers.Go(func() {
			defer problem("")
			_ = debuglog.Follow(ctx, debuglog.FollowConfig{Client: s.client, Tenant: s.client.Tenant(), Mirror: s.name, Server: server, // fails only when ctx is done
				Prefix: s.prefix, Path: path, Zone: time.Local, Logger: s.logger, Problem: problem})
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
