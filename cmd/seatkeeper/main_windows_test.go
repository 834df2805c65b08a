package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

// The end-to-end tests need Linux. These tests cover what is different on Windows, with real processes.

// TestMain lets the test binary act as seatkeeper.exe, and as a program that "run" starts.
func TestMain(m *testing.M) {
	switch {
	case len(os.Args) < 2 || strings.HasPrefix(os.Args[1], "-test."):
		m.Run()
	case os.Args[1] == "test-program":
		actAsProgram(os.Args[2])
	default:
		main()
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func self() string {
	path, _ := os.Executable() // it cannot fail on Windows
	return path
}

// startNode starts a server with one seat of cad.
func startNode(t *testing.T) *dev.Cluster { return startNodeWith(t, "lifespan 5m grace 1m") }

func startNodeWith(t *testing.T, profile string) *dev.Cluster {
	port, err := dev.FreePorts(1)
	must(t, err)
	c, err := dev.NewCluster(self(), "", 1, port)
	must(t, err)
	t.Cleanup(func() { must(t, c.Stop()) })

	must(t, c.Start())
	must(t, c.WaitReady(t.Context()))
	must(t, c.InstallLicense(t.Context(), []dev.SampleFeature{{Name: "cad", Version: "1.0", Count: 1, Profile: profile}}))
	return c
}

func command(c *dev.Cluster, args ...string) *exec.Cmd {
	cmd := exec.Command(self(), args...)
	cmd.Env = append(dev.WithoutSettings(os.Environ()), "SEATKEEPER_ADDR="+c.Address())
	cmd.Stderr = os.Stderr
	return cmd
}

// seatkeeper runs a command that must succeed, and returns its output.
func seatkeeper(t *testing.T, c *dev.Cluster, args ...string) string {
	t.Helper()
	stdout, err := command(c, args...).Output()
	if err != nil {
		t.Fatalf("seatkeeper %s: %v", strings.Join(args, " "), err)
	}
	return string(stdout)
}

func TestSnapshotSaveWritesAndReplacesABackup(t *testing.T) {
	c := startNode(t)
	file := filepath.Join(t.TempDir(), "cluster.backup")
	seatkeeper(t, c, "snapshot", "save", file)
	seatkeeper(t, c, "snapshot", "save", "--force", file)
	seatkeeper(t, c, "snapshot", "inspect", file)
}
