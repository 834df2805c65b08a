package setup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

// serviceHost returns a host on which a mock systemctl reports that Seatkeeper's systemd service is installed.
func serviceHost(t *testing.T) *host {
	dir := t.TempDir()
	const script = "#!/bin/sh\ncase $2 in *LoadState) echo loaded ;; *) echo yes ;; esac\n"
	if err := os.WriteFile(filepath.Join(dir, "systemctl"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	return &host{app: &cli.App{Stderr: &strings.Builder{}}}
}

func TestDataDirectoryHiddenByTheSystemdSandboxIsRejected(t *testing.T) {
	h := serviceHost(t)
	for dir, refused := range map[string]bool{"/home/ann/data": true, "/root": true, "/var/tmp/data": true, "/homes/data": false, "/srv/data": false} {
		if err := h.checkSandbox(t.Context(), dir); (err != nil) != refused {
			t.Errorf("%s: %v", dir, err)
		}
	}
	h.app.ConfigFile = "/home/ann/seatkeeper.yaml"
	if err := h.checkSandbox(t.Context(), "/home/ann/data"); err != nil {
		t.Errorf("without the service: %v", err)
	}
}

func TestPrivilegedPortAddsTheBindCapabilityToTheService(t *testing.T) {
	c := config.Default()
	if got := dropIns(&c); len(got) > 0 {
		t.Errorf("the defaults need %v", got)
	}
	c.API.Bind = "0.0.0.0:443"
	if got := dropIns(&c)["port.conf"]; !strings.Contains(got, "AmbientCapabilities=CAP_NET_BIND_SERVICE") {
		t.Errorf("got %q", got)
	}
}

func TestNewNodeUsesItsDataDirectoryIfSystemdBlocksTheAuditOrBackupPath(t *testing.T) {
	h := serviceHost(t)
	for leaders, want := range map[string]string{"/var/log/seatkeeper/audit": "/var/log/seatkeeper/audit", "/logs/audit": "/data/audit", `D:\logs\audit`: "/data/audit"} {
		c := config.Config{DataDir: "/data", Audit: config.Audit{File: leaders}}
		h.placeAuditLog(t.Context(), &c)
		if c.Audit.File != want {
			t.Errorf("%s became %s, want %s", leaders, c.Audit.File, want)
		}
	}
	c := config.Config{DataDir: "/data", Backups: config.Backups{Dir: "/nfs"}}
	h.placeBackups(t.Context(), &c)
	if c.BackupDir() != "/data/backups" || c.Backups.MaxMiB == 0 {
		t.Errorf("got %+v", c.Backups)
	}
	if warnings := h.app.Stderr.(*strings.Builder).String(); strings.Count(warnings, "warning") != 2 {
		t.Errorf("want a warning for each replaced path, got:\n%s", warnings)
	}
}
