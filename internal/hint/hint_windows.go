package hint

import "github.com/seatkeeper/seatkeeper/internal/lazyregexp"

const serverDir = `C:\ProgramData\seatkeeper-server\`

// Commands and places on this host.
const (
	Reload        = "sc.exe control seatkeeper paramchange"
	ReadLog       = LogDir + "service.log"
	CheckOwnNode  = "run sc.exe query seatkeeper, and read the node's log in " + ReadLog
	SyncOwnClock  = "w32tm /resync"
	HostsFile     = "the hosts file"
	Administrator = "an administrator"
	OwnerOnly     = "private"
	// ConfigDir ends with a separator. Examples use it, so it is a word for the shell.
	ConfigDir = serverDir
	DataDir   = `C:\ProgramData\seatkeeper-data`
	LogDir    = serverDir + `logs\seatkeeper\`
	// AllowBackups follows the advice to make backups.dir writable.
	AllowBackups = ` (for the service, NT SERVICE\seatkeeper)`
	// GiveFiles lets the server's user read FILES.
	GiveFiles = `icacls FILE /grant "NT SERVICE\seatkeeper:R"`
)

// Steps on another host.
const (
	CheckNode   = "check the service seatkeeper"
	RestartNode = "restart the service seatkeeper"
	StopNode    = "by stopping its service"
	SyncClock   = "with NTP"
	JobSettings = "seatkeeper-jobs.env on the scheduler's Linux hosts"
)

// Paragraphs of the help.
const (
	ServerHelp = `Runs one node until Ctrl-C is pressed or its service is stopped. If the node is
the leader, it transfers leadership before it stops. On Windows, the server is a
preview. "seatkeeper init" and "seatkeeper join" install it as a service.

"` + Reload + `" makes the service reload the config file
and the certificates, and reopen the audit log.`
	Service = "Windows service (a preview)"
)

// UnreadableConfig says what to do if the process may not read a config file.
func UnreadableConfig(file string) string {
	return "run this command in an elevated prompt, or let the service read the file (icacls " + Word(file) + ` /grant "NT SERVICE\seatkeeper:R")`
}

// SetMode has no command to offer, because Windows has no modes.
func SetMode(_, file string) string { return "the Security tab in the properties of " + file }

var plainWord = lazyregexp.New(`^[\w.:\\/-]+$`)

// Word quotes a path for PowerShell and cmd.exe. A path cannot contain a quotation mark.
func Word(path string) string {
	if plainWord().MatchString(path) {
		return path
	}
	return `"` + path + `"`
}
