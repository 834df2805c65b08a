//go:build unix

package client

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// Opening a named pipe blocks like a file on an unreachable server. The test runs on real time, because such a wait stops
// virtual time.
func TestHungMemberListBlocksNeitherCheckoutsNorTheExit(t *testing.T) {
	useOwnCache(t)
	f := newSecuredFake(t, "a:1", "token")
	f.setMembers(t, "a:1", "b:1", "c:1")
	c, _ := f.open(t, f.withString(), SessionConfig{})
	file := c.recall.membersFile()
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mkfifo(file, 0o600); err != nil {
		t.Skip(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()
	c.refreshMembers(ctx, "")
	f.stop("a:1")
	f.set(func() { f.leader = "" })
	if _, err := c.Status(context.WithValue(ctx, oneLap{}, true), false); ReasonOf(err) != Unreachable {
		t.Errorf("without a leader: %v", err)
	}
	f.setMembers(t, "b:1", "c:1")
	s, err := c.OpenSession(ctx, SessionConfig{})
	if err != nil {
		t.Fatal(err)
	}
	mustCheckout(t, s, "cad")
	if err := c.Close(ctx); err != nil {
		t.Error(err)
	}
}
