package config

import (
	"os"
	"path/filepath"
	"testing"
)

func loadBackups(t *testing.T, text string) *Loaded {
	t.Helper()
	file := filepath.Join(t.TempDir(), "seatkeeper.yaml")
	if err := os.WriteFile(file, []byte("data_dir: data\n"+text), 0o600); err != nil {
		t.Fatal(err)
	}
	l, err := Load(file, func(string) (string, bool) { return "", false }, nil)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func TestBackupsAreOnByDefaultAndAnOwnDirectoryHasNoBudget(t *testing.T) {
	inData := filepath.Join("data", "backups")
	for text, want := range map[string]Backups{
		``: {inData, "1h", 0, 2048},
		`backups: {dir: "", keep: 48, max_mib: 0}`:  {inData, "1h", 48, 0},
		`backups: {dir: off}`:                       {"", "1h", 0, 2048},
		`backups: {dir: nas}`:                       {"nas", "1h", 0, 0},
		`backups: {dir: nas, keep: 48}`:             {"nas", "1h", 48, 0},
		`backups: {dir: nas, keep: 5, max_mib: 10}`: {"nas", "1h", 5, 10},
	} {
		l := loadBackups(t, text)
		got := l.Backups
		got.Dir = l.BackupDir()
		if got != want {
			t.Errorf("%s: got %+v, want %+v", text, got, want)
		}
		if written := l.SharedYAML(); loadBackups(t, written).Backups != l.Backups {
			t.Errorf("%s: a joining node gets other settings from:\n%s", text, written)
		}
	}
}

func TestFingerprintOfBackupsDependsOnlyOnTheirEffect(t *testing.T) {
	// A node of the last release reports these values.
	for text, want := range map[string]string{
		``: "d88d6fb7",
		`backups: {dir: data/backups, keep: 0, max_mib: 2048}`: "d88d6fb7",
		`backups: {dir: nas, keep: 0}`:                         "d88d6fb7",
		`backups: {dir: nas, keep: 48}`:                        "90eaaa64",
		`backups: {dir: off}`:                                  "",
	} {
		if got := loadBackups(t, text).SharedFingerprints()["backups"]; got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}
