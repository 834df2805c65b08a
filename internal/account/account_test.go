//go:build unix

package account

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func mockGetent(t *testing.T, script string) {
	t.Helper()
	before := getentPath
	t.Cleanup(func() { getentPath = before })
	getentPath = filepath.Join(t.TempDir(), "getent")
	if err := os.WriteFile(getentPath, []byte("#!/bin/sh\n"+script), 0o700); err != nil {
		t.Fatal(err)
	}
}

func TestAccountsOfADirectoryAreFound(t *testing.T) {
	mockGetent(t, `case "$*" in
		"passwd 51234" | "passwd ann.test") printf '%s\n' 'CORP\ann.test:*:51234:51300:Ann:/home/ann:/bin/sh' ;;
		"group domain users") echo 'domain users:*:51300:ann.test,bob' ;;
		esac`)
	want := User{Name: "ann.test", UID: "51234", GID: "51300", Home: "/home/ann"}

	if got, err := ByID(t.Context(), 51234); got != want {
		t.Errorf("by ID: %+v, %v", got, err)
	}
	if got, err := ByName(t.Context(), "ann.test"); got != want {
		t.Errorf("by name: %+v, %v", got, err)
	}
	if got, err := GroupID(t.Context(), "domain users"); got != 51300 {
		t.Errorf("group: %d, %v", got, err)
	}
}

func TestAccountIsUnknownUnlessGetentPrintsAnEntry(t *testing.T) {
	for _, script := range []string{"exit 2", "echo ann:x", "echo ::1:1:::", "echo ann:x:1:1:::; exit 1"} {
		mockGetent(t, script)
		if got, err := ByID(t.Context(), 51234); !errors.Is(err, ErrUnknown) {
			t.Errorf("%s: %+v, %v", script, got, err)
		}
	}

	getentPath += ".missing"
	if got, err := ByID(t.Context(), 51234); !errors.Is(err, ErrUnknown) {
		t.Errorf("without getent: %+v, %v", got, err)
	}
}

func TestDirectoryThatDoesNotRespondCausesATimeoutOnlyForItsOwnUsers(t *testing.T) {
	mockGetent(t, "exec sleep 600")
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()

	if got, err := ByID(ctx, 51234); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a user of the directory: %+v, %v", got, err)
	}
	if got, err := ByID(ctx, 0); got.Name != "root" {
		t.Errorf("a local user: %+v, %v", got, err)
	}
}
