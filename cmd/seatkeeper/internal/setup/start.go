package setup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/localnode"
	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
	"github.com/seatkeeper/seatkeeper/internal/hint"
)

// readyTimeout is how long a new node may take to hear from the leader.
const readyTimeout = 30 * time.Second

// pendingFile holds the config until the host is completely set up.
func (h *host) pendingFile() string { return h.configFile() + ".new" }

// complete gives the node's files to the service's user, and puts the config file in place.
func (h *host) complete(c *config.Config) error {
	if err := errors.Join(os.Chmod(h.caFile(), 0o644), h.giveToService(c)); err != nil {
		return err
	}
	if err := atomicfile.Rename(h.pendingFile(), h.configFile()); err != nil {
		return err
	}
	h.created = true
	return atomicfile.SyncDir(filepath.Dir(h.configFile()))
}

// awaitReady waits until the node knows the leader and has begun to apply the log.
func awaitReady(ctx context.Context, c *config.Config) (err error) {
	for deadline := time.Now().Add(readyTimeout); time.Now().Before(deadline) && ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
		if _, err = localnode.AskHealth(ctx, c, "/readyz", localnode.HealthTimeout); err == nil {
			break
		}
	}
	return err
}

// startCommand tells the user how to run the node on a host without the service.
func (h *host) startCommand() string {
	return "Start the node with this command, under a process supervisor of your choice:\n\n    seatkeeper server --config " + hint.Word(h.configFile()) + "\n" + h.serviceAdvice()
}
