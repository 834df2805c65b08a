package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

const (
	// awaitInterval is how often a node looks whether it can start.
	awaitInterval = time.Second
	// awaitLogInterval is how often it says what it waits for.
	awaitLogInterval = 15 * time.Second
)

// awaitMachine waits for what comes late after a power cut: disk, clock, addresses and DNS. It
// reports false if the node was stopped meanwhile.
func awaitMachine(ctx context.Context, a *cli.App, l *config.Loaded, log hclog.Logger, stopped <-chan os.Signal) bool {
	ctx, cancel := signal.NotifyContext(ctx, cli.StopSignals...) // also ends a question to a silent resolver
	defer cancel()
	var logged time.Time
	for {
		late := whatIsLate(ctx, l, mountNote(a, l))
		if late == nil {
			return true
		}
		if ctx.Err() == nil && time.Since(logged) >= awaitLogInterval {
			logged = time.Now()
			log.Warn("waiting to start", "reason", late)
			_ = a.NotifyStatus("waiting to start: " + late.Error()) // the log has it too
		}
		select {
		case <-time.After(awaitInterval):
		case <-stopped:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// whatIsLate returns the first obstacle that may go away without a change of the config. The start
// itself reports all others.
func whatIsLate(ctx context.Context, l *config.Loaded, note string) error {
	if err := storage.CheckMount(note, l.DataDir); err != nil {
		return err
	}
	if err := certs.CheckBegun(l.TLS, time.Now()); err != nil {
		return err
	}
	for _, bind := range []string{l.API.Bind, l.Raft.Bind, l.Gossip.Bind} {
		host, _, _ := net.SplitHostPort(bind)
		if config.IsWildcard(host) || config.IsLoopback(host) {
			continue
		}
		var unresolved *net.DNSError
		switch probe, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, "0")); {
		case err == nil:
			probe.Close()
		case errors.As(err, &unresolved):
			return fmt.Errorf("bind address %s does not resolve: %w", bind, unresolved)
		case errors.Is(err, syscall.EADDRNOTAVAIL):
			return fmt.Errorf("bind address %s is no address of this machine: bring its network up, or correct the config and restart", bind)
		}
	}
	if host, _, err := net.SplitHostPort(l.Gossip.Advertise); err == nil && !config.IsLoopback(host) {
		if _, err := net.DefaultResolver.LookupHost(ctx, host); err != nil {
			return fmt.Errorf("gossip.advertise %s does not resolve: %w", l.Gossip.Advertise, err)
		}
	}
	return nil
}

// mountNote is the file for storage.NoteMount: next to the config, unless systemd gives the service
// a folder for it.
func mountNote(a *cli.App, l *config.Loaded) string {
	dir := filepath.Dir(l.File)
	if given, _ := a.LookupEnv("CACHE_DIRECTORY"); given != "" {
		dir = filepath.SplitList(given)[0]
	}
	return filepath.Join(dir, l.Name+".disk")
}
