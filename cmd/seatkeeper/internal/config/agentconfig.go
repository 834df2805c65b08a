package config

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strconv"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/timetext"
	"github.com/seatkeeper/seatkeeper/rpc/agent"
)

// Agent holds the settings of "seatkeeper agent". The agent also uses the client section of the config file.
type Agent struct {
	// Socket is the path of the Unix socket, or "none" to disable it. If Socket is empty, SocketPath chooses a default
	// path.
	Socket      string `yaml:"socket"`
	SocketMode  string `yaml:"socket_mode"`
	SocketGroup string `yaml:"socket_group"`
	// Listen is a loopback TCP address. Callers that use the TCP address must present the token stored in TokenFile.
	Listen       string   `yaml:"listen"`
	TokenFile    string   `yaml:"token_file"`
	StateDir     string   `yaml:"state_dir"`
	Host         string   `yaml:"host"`
	OnExit       string   `yaml:"on_exit"`
	DefaultTTL   string   `yaml:"default_ttl"`
	Rejoin       string   `yaml:"rejoin"`
	TrustedUsers []string `yaml:"trusted_users"`

	Sessions           int `yaml:"sessions"`
	SessionsPerUser    int `yaml:"sessions_per_user"`
	Connections        int `yaml:"connections"`
	ConnectionsPerUser int `yaml:"connections_per_user"`
	InFlight           int `yaml:"in_flight"`
	InFlightPerUser    int `yaml:"in_flight_per_user"`
	Waiting            int `yaml:"waiting"`
	WaitingPerUser     int `yaml:"waiting_per_user"`
}

// These are the allowed values of agent.on_exit.
const (
	onExitKeep   = "keep"
	onExitReturn = "return"
)

func defaultAgent() Agent {
	return Agent{SocketMode: "0600", OnExit: onExitKeep, DefaultTTL: agent.DefaultTTL.String(), Rejoin: agent.DefaultRejoin.String(),
		Sessions: agent.DefaultSessions, SessionsPerUser: agent.DefaultUserSessions, Connections: agent.DefaultConnections,
		ConnectionsPerUser: agent.DefaultUserConnections, InFlight: agent.DefaultInFlight, InFlightPerUser: agent.DefaultUserInFlight,
		Waiting: agent.DefaultWaiting, WaitingPerUser: agent.DefaultUserWaiting}
}

// noSocket is the value of agent.socket that disables the Unix socket, so that the agent listens only on TCP.
const noSocket = "none"

// SocketPath returns the path of the agent's Unix socket, or "" if there is none.
func (c *Agent) SocketPath(lookupEnv func(string) (string, bool)) string {
	switch {
	case c.Socket == noSocket, c.Socket == "" && runtime.GOOS == "windows":
		return ""
	case c.Socket != "":
		return c.Socket
	}
	if dir, _ := lookupEnv("XDG_RUNTIME_DIR"); dir != "" {
		return filepath.Join(dir, "seatkeeper", "agent.sock")
	}
	if os.Getuid() == 0 {
		return "/run/seatkeeper-agent/agent.sock"
	}
	return filepath.Join(ownFolder(os.UserCacheDir), "agent.sock")
}

// States returns the directory in which the agent stores its sessions.
func (c *Agent) States() string {
	switch {
	case c.StateDir != "":
		return c.StateDir
	case os.Getuid() == 0:
		return "/var/lib/seatkeeper-agent"
	}
	return filepath.Join(ownFolder(os.UserConfigDir), "agent")
}

func (c *Agent) TokenPath() string {
	if c.TokenFile != "" {
		return c.TokenFile
	}
	return filepath.Join(c.States(), "token")
}

// ownFolder returns Seatkeeper's subdirectory of a per-user directory, such as os.UserCacheDir. If the user has no home
// directory, ownFolder returns a temporary directory named after the user ID.
func ownFolder(of func() (string, error)) string {
	dir, err := of()
	if err != nil {
		return filepath.Join(os.TempDir(), "seatkeeper-"+strconv.Itoa(os.Getuid()))
	}
	return filepath.Join(dir, "seatkeeper")
}

// Settings returns the settings that can be reloaded while the agent is running.
func (c *Agent) Settings() agent.Settings {
	return agent.Settings{Sessions: c.Sessions, UserSessions: c.SessionsPerUser, Connections: c.Connections,
		UserConnections: c.ConnectionsPerUser, InFlight: c.InFlight, UserInFlight: c.InFlightPerUser, Waiting: c.Waiting,
		UserWaiting: c.WaitingPerUser, TrustedUsers: c.TrustedUsers, ReturnOnExit: c.OnExit == onExitReturn}
}

// Times returns the settings agent.default_ttl and agent.rejoin as durations. An invalid duration is returned as 0.
func (c *Agent) Times() (defaultTTL, rejoin time.Duration) {
	defaultTTL, _ = timetext.ParseDuration(c.DefaultTTL)
	rejoin, _ = timetext.ParseDuration(c.Rejoin)
	return defaultTTL, rejoin
}

// Mode returns the file mode of the socket.
func (c *Agent) Mode() (os.FileMode, error) {
	switch c.SocketMode {
	case "0600", "0660", "0666":
		n, err := strconv.ParseUint(c.SocketMode, 8, 32)
		return os.FileMode(n), err
	}
	return 0, fmt.Errorf("invalid mode %q: use \"0600\" (the agent's user only), \"0660\" (also agent.socket_group) or \"0666\" (all local users, identified by user ID)", c.SocketMode)
}

// validate calls the callback for each invalid setting that would prevent the agent from starting.
func (c *Agent) validate(bad func(key, format string, args ...any)) {
	if _, err := c.Mode(); err != nil {
		bad("agent.socket_mode", "%v", err)
	}
	if c.SocketGroup != "" && c.SocketMode != "0660" {
		bad("agent.socket_group", "requires agent.socket_mode: \"0660\"")
	}
	if c.Listen != "" {
		if host, err := splitAddress(c.Listen); err != nil {
			bad("agent.listen", "%v", err)
		} else if !IsLoopback(host) {
			bad("agent.listen", "%s is reachable from other hosts: use 127.0.0.1 or [::1]", c.Listen)
		}
	}
	if c.OnExit != onExitKeep && c.OnExit != onExitReturn {
		bad("agent.on_exit", "invalid value %q: use keep (hold the seats for the agent's next run) or return (release them)", c.OnExit)
	}
	if _, err := durationIn(c.DefaultTTL, agent.MinTTL, agent.MaxTTL); err != nil {
		bad("agent.default_ttl", "%v", err)
	}
	if _, err := durationIn(c.Rejoin, time.Second, agent.MaxTTL); err != nil {
		bad("agent.rejoin", "%v", err)
	}
	for _, f := range fieldsOf("agent.", reflect.ValueOf(*c)) {
		if f.Value.Kind() == reflect.Int && f.Value.Int() < 1 {
			bad(f.Key, "%d is out of range: must be at least 1", f.Value.Int())
		}
	}
}
