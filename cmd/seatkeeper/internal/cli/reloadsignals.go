package cli

import (
	"net"
	"os"
	"os/signal"
	"slices"
)

// ReloadsFromTheStart starts catching SIGHUP if the command line runs a server or an agent. Call ReloadsFromTheStart as
// early as possible, because an uncaught SIGHUP terminates the process. A SIGHUP that arrives during startup is
// buffered until the process can reload. Other commands do not catch SIGHUP, because they must exit when their terminal
// closes. For those commands, ReloadsFromTheStart returns nil.
func ReloadsFromTheStart(args []string) chan os.Signal {
	if len(args) == 0 || args[0] != "server" && args[0] != "agent" || slices.Contains(args, "status") {
		return nil
	}
	caught := make(chan os.Signal, 1)
	notifySignals(caught, ReloadSignals)
	return caught
}

// CatchReloads returns a channel that receives reload signals, and a function that stops catching the signals.
func (a *App) CatchReloads() (caught chan os.Signal, stop func()) {
	caught = a.Reloads
	if caught == nil {
		caught = make(chan os.Signal, 1)
		notifySignals(caught, ReloadSignals)
	}
	return caught, func() { signal.Stop(caught) }
}

// notifySignals is like signal.Notify, except that an empty list selects no signals instead of all signals.
func notifySignals(c chan<- os.Signal, signals []os.Signal) {
	if len(signals) > 0 {
		signal.Notify(c, signals...)
	}
}

// NotifyReady tells systemd (Type=notify) that the process is serving requests and handling signals. NotifyReady does
// nothing if NOTIFY_SOCKET is not set.
func (a *App) NotifyReady() error {
	err := a.notify("READY=1")
	_ = a.NotifyStatus("") // clears the "waiting to start" status; systemd may no longer be listening
	return err
}

// NotifyStatus sets the status line that "systemctl status" shows.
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
