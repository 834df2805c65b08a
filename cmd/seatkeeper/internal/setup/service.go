package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/server"
	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
)

const (
	// serviceName is the name of the packaged systemd unit, and of the user that it runs as.
	serviceName = "seatkeeper"
	dataDropIn  = "/etc/systemd/system/seatkeeper.service.d/data-dir.conf"
	// readyTimeout is how long a new node may take to hear from the leader.
	readyTimeout = 30 * time.Second
)

// pendingFile holds the config until the host is completely set up.
func (h *host) pendingFile() string { return h.configFile() + ".new" }

// complete gives the node's files to the service's user, and puts the config file in place.
func (h *host) complete(c *config.Config) error {
	if err := errors.Join(os.Chmod(h.caFile(), 0o644), h.giveToService(c.DataDir)); err != nil {
		return err
	}
	if err := os.Rename(h.pendingFile(), h.configFile()); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(h.configFile()))
}

// giveToService does nothing unless the files are for the packaged service. The service may read its config and the CA's
// key, but not change them.
func (h *host) giveToService(dataDir string) error {
	account, _ := user.Lookup(serviceName) // nil if the package is not installed
	if account == nil || h.configFile() != serviceConfig || os.Geteuid() != 0 {
		return nil
	}
	uid, _ := strconv.Atoi(account.Uid)
	gid, _ := strconv.Atoi(account.Gid)
	err := os.Chown(filepath.Dir(serviceConfig), -1, gid)
	for _, file := range []string{h.pendingFile(), h.caKeyFile()} {
		err = errors.Join(err, os.Chown(file, 0, gid), os.Chmod(file, 0o640))
	}
	root, openErr := os.OpenRoot(dataDir)
	if openErr != nil {
		return openErr
	}
	defer root.Close()
	return errors.Join(err, fs.WalkDir(root.FS(), ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return root.Lchown(path, uid, gid)
	}))
}

// start enables and starts the packaged service, and reports whether there is one.
func (h *host) start(ctx context.Context, c *config.Config) (started bool, err error) {
	if h.configFile() != serviceConfig {
		return false, nil
	}
	if state, _ := systemctl(ctx, "show", "--property=LoadState", "--value", serviceName); state != "loaded" {
		return false, nil
	}
	if c.DataDir != config.Default().DataDir && !exists(dataDropIn) { // the service's sandbox blocks other locations
		text := "[Service]\nReadWritePaths=" + strconv.Quote(strings.ReplaceAll(c.DataDir, "%", "%%")) + "\n"
		if err := errors.Join(os.MkdirAll(filepath.Dir(dataDropIn), 0o755), os.WriteFile(dataDropIn, []byte(text), 0o644)); err != nil {
			return false, err
		}
	}
	for _, args := range [][]string{{"daemon-reload"}, {"enable", "--now", serviceName}} {
		if out, err := systemctl(ctx, args...); err != nil {
			return false, fmt.Errorf("the node is set up, but its service did not start (%w: %s): see `journalctl -u seatkeeper`, fix the cause and run this command again", err, out)
		}
	}
	return true, nil
}

func systemctl(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// awaitReady waits until the node knows the leader and has begun to apply the log.
func awaitReady(ctx context.Context, c *config.Config) (err error) {
	for deadline := time.Now().Add(readyTimeout); time.Now().Before(deadline) && ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
		if _, err = server.AskHealth(ctx, c, "/readyz", server.HealthTimeout); err == nil {
			break
		}
	}
	return err
}

// startCommand tells the user how to run the node on a host without the systemd service.
func (h *host) startCommand() string {
	return "Start the node with this command, under a process supervisor of your choice:\n\n    seatkeeper server --config " + shellWord(h.configFile()) + "\n"
}

var plainWord = regexp.MustCompile(`^[\w./-]+$`)

func shellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
