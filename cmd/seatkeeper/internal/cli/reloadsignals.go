package cli

import (
	"net"
	"os"
	"os/signal"
	"slices"
)

// ReloadsFromTheStart catches the signals to reload before anything else is done, if the
// arguments are those of a server or an agent: uncaught, SIGHUP ends a process. It keeps one
// that comes before the process can reload. nil for all other commands, which a terminal
// that is closed has to end.
func ReloadsFromTheStart(args []string) chan os.Signal {
	if len(args) == 0 || args[0] != "server" && args[0] != "agent" || slices.Contains(args, "status") {
		return nil
	}
	caught := make(chan os.Signal, 1)
	notifyOf(caught, ReloadSignals)
	return caught
}

// CatchReloads returns where signals to reload come, and what ends that.
func (a *App) CatchReloads() (caught chan os.Signal, stop func()) {
	caught = a.Reloads
	if caught == nil {
		caught = make(chan os.Signal, 1)
		notifyOf(caught, ReloadSignals)
	}
	return caught, func() { signal.Stop(caught) }
}

// notifyOf is signal.Notify, but no signals are none and not all.
func notifyOf(c chan<- os.Signal, signals []os.Signal) {
	if len(signals) > 0 {
		signal.Notify(c, signals...)
	}
}

// NotifyReady reports to the supervisor that it serves and takes signals, by systemd's
// protocol (Type=notify); where nobody wants to know it does nothing.
func (a *App) NotifyReady() error {
	err := a.notify("READY=1")
	_ = a.NotifyStatus("") // takes back what it waited for; the supervisor may have stopped listening
	return err
}

// NotifyStatus gives the supervisor a line for "systemctl status".
func (a *App) NotifyStatus(text string) error {
	if text == a.status {
		return nil
	}
	a.status = text
	return a.notify("STATUS=" + OneLine(text))
}

func (a *App) notify(state string) error {
	socket, _ := a.LookupEnv("NOTIFY_SOCKET")
	if socket == "" {
		return nil
	}
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Net: "unixgram", Name: socket})
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.Write([]byte(state))
	return err
}
