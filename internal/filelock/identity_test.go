package filelock

import (
	"os"
	"path/filepath"
	"testing"
)

func identityAt(t *testing.T, path string) Identity {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	return Identify(f)
}

func TestIdentitySurvivesAMoveAndNewPermissionsButNotACopy(t *testing.T) {
	parent := t.TempDir()
	dir, moved, copied := filepath.Join(parent, "job"), filepath.Join(parent, "moved"), filepath.Join(parent, "copy")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	recorded := identityAt(t, filepath.Join(dir, "lock"))

	for _, err := range []error{os.CopyFS(copied, os.DirFS(dir)), os.Rename(dir, moved), os.Chmod(filepath.Join(moved, "lock"), 0o660)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if got := identityAt(t, filepath.Join(moved, "lock")); !got.Wrote(&recorded) {
		t.Errorf("the original was %+v, and is now %+v", recorded, got)
	}
	if got := identityAt(t, filepath.Join(copied, "lock")); got.Wrote(&recorded) {
		t.Errorf("the copy has the identity %+v of the original", got)
	}
}

func TestDoubtfulIdentityDoesNotCountAsTheWriter(t *testing.T) {
	for name, c := range map[string]struct {
		now      Identity
		recorded *Identity
		want     bool
	}{
		"the same number on another volume":  {Identity{12, 500}, &Identity{12, 100}, false},
		"a file system without numbers":      {Identity{}, &Identity{}, false},
		"a sandbox that hides the time":      {Identity{12, 0}, &Identity{12, 100}, true},
		"another number in such a sandbox":   {Identity{13, 0}, &Identity{12, 100}, false},
		"data that records no lock identity": {Identity{12, 100}, nil, true},
	} {
		if got := c.now.Wrote(c.recorded); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
