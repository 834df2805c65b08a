//go:build unix

package seats

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/child"
)

const (
	// notifyTimeout limits the program that shows a notification, because the seats stay checked out while it runs.
	notifyTimeout = 5 * time.Second
	// displayTimeout limits the connection to a display on another host.
	displayTimeout = time.Second
	// firstX11Port is the TCP port of display 0.
	firstX11Port = 6000
)

// displayAddress is an address on which a display server may listen.
type displayAddress struct{ network, address string }

// hasDesktop reports whether a display of the command accepts connections. A variable alone proves nothing, because a batch
// job inherits it from its submitter. A desktop that was there before is gone only if it refuses, because the outage that has
// cost the seat may also hide a remote display.
func hasDesktop(before bool) bool {
	var console syscall.Stat_t // on macOS, it belongs to the user who is logged in
	if runtime.GOOS == "darwin" && syscall.Stat("/dev/console", &console) == nil && int(console.Uid) == os.Getuid() && console.Uid != 0 {
		return true
	}

	tried := map[displayAddress]bool{}
	for _, env := range append([][]string{os.Environ()}, commandEnvironments()...) {
		for _, display := range displaysOf(env) {
			if !tried[display] && display.exists(before) {
				return true
			}
			tried[display] = true
		}
	}
	return false
}

func (d displayAddress) exists(before bool) bool {
	conn, err := net.DialTimeout(d.network, d.address, displayTimeout)
	if err != nil {
		return before && d.network == "tcp" && !errors.Is(err, syscall.ECONNREFUSED)
	}
	defer conn.Close()
	return !servedByCommand(conn)
}

// displaysOf returns the addresses of the Wayland display and the X11 display that an environment names.
func displaysOf(env []string) (all []displayAddress) {
	variables := map[string]string{}
	for _, entry := range env {
		name, value, _ := strings.Cut(entry, "=")
		variables[name] = value
	}

	if socket := variables["WAYLAND_DISPLAY"]; filepath.IsAbs(socket) {
		all = append(all, displayAddress{"unix", socket})
	} else if socket != "" {
		all = append(all, displayAddress{"unix", filepath.Join(variables["XDG_RUNTIME_DIR"], socket)})
	}
	return append(all, x11Addresses(variables["DISPLAY"])...)
}

// x11Addresses parses a display of the form [PROTOCOL/][HOST]:NUMBER[.SCREEN].
func x11Addresses(display string) []displayAddress {
	colon := strings.LastIndexByte(display, ':')
	digits, _, _ := strings.Cut(display[colon+1:], ".")
	number, err := strconv.Atoi(digits)
	if colon < 0 || err != nil {
		return nil
	}

	host := display[:colon]
	host = strings.Trim(host[strings.LastIndexByte(host, '/')+1:], "[]")
	if host != "" && host != "unix" {
		return []displayAddress{{"tcp", net.JoinHostPort(host, strconv.Itoa(firstX11Port+number))}}
	}
	socket := "/tmp/.X11-unix/X" + strconv.Itoa(number)
	return []displayAddress{{"unix", socket}, {"unix", "@" + socket}} // a private /tmp leaves only the abstract socket
}

// notify shows a notification, if the desktop has a program for that.
func (u *user) notify(level urgency, text string) {
	u.notifying.Lock()
	defer u.notifying.Unlock()

	args := []string{"notify-send", "--urgency=normal", "Seatkeeper", text}
	if level == urgent {
		args[1] = "--urgency=critical" // stays until the user closes it
	}
	if runtime.GOOS == "darwin" {
		args = []string{"osascript", "-e", "on run argv", "-e", `display notification (item 1 of argv) with title "Seatkeeper"`, "-e", "end run", text}
	}

	ctx, cancel := context.WithTimeout(context.Background(), notifyTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	// If GLib finds a display but no session bus, it starts a bus as a daemon, which would keep the seats checked out.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, "DISPLAY=") })
	child.RunOutsideTree(cmd)
}
