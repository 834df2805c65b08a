//go:build !windows

package hint

import (
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

// Commands and places on this host.
const (
	Reload        = "systemctl reload seatkeeper"
	ReadLog       = "`journalctl -u seatkeeper`"
	CheckOwnNode  = "run systemctl status seatkeeper, and read the node's log with journalctl -u seatkeeper"
	SyncOwnClock  = "chronyc makestep or systemctl restart systemd-timesyncd"
	HostsFile     = "/etc/hosts"
	Administrator = "root"
	OwnerOnly     = "mode 0600"
	// ConfigDir ends with a separator. Examples use it, so it is a word for the shell.
	ConfigDir = "/etc/seatkeeper/"
	DataDir   = "/var/lib/seatkeeper"
	LogDir    = "/var/log/seatkeeper/"
	// AllowBackups follows the advice to make backups.dir writable.
	AllowBackups = " (with systemd, also add it to ReadWritePaths=)"
	// GiveFiles lets the server's user read FILES.
	GiveFiles = "chown seatkeeper: FILES"
)

// Steps on another host.
const (
	CheckNode   = "run systemctl status seatkeeper"
	RestartNode = "run systemctl restart seatkeeper"
	StopNode    = "with systemctl stop seatkeeper, or send SIGTERM to seatkeeper server"
	SyncClock   = "with " + SyncOwnClock
	JobSettings = "/etc/seatkeeper-jobs.env"
)

// Paragraphs of the help.
const (
	ServerHelp = `Runs one node until it receives SIGINT or SIGTERM. If the node is the leader, it
transfers leadership before it stops. On Windows, the server is a preview. It is
not supported on macOS.

SIGHUP reloads the config file and the certificates, and reopens the audit log.`
	Service = "systemd service"
)

// UnreadableConfig says what to do if the process may not read a config file.
func UnreadableConfig(file string) string {
	return "run this command as the file's owner, or make the server's user its owner (chown seatkeeper: " + file + ")"
}

// SetMode returns the command that gives a file a mode. Without a file, it returns the beginning of that command.
func SetMode(mode, file string) string { return strings.TrimSpace("chmod " + mode + " " + file) }

var plainWord = lazyregexp.New(`^[\w./-]+$`)

// Word quotes a path for the shell.
func Word(path string) string {
	if plainWord().MatchString(path) {
		return path
	}
	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}
