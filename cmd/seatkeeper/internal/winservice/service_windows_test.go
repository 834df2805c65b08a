package winservice

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/windows/svc"
)

// Microsoft documents the identifier of this service.
func TestSIDIsTheOneThatWindowsDerives(t *testing.T) {
	const want = "S-1-5-80-956008885-3418522649-1831038044-1853292631-2271478464"
	if got := (Service{Name: "TrustedInstaller"}).SID(); got != want {
		t.Errorf("got %s", got)
	}
}

func TestServiceIsRestartedOnlyIfThatCanHelp(t *testing.T) {
	for _, c := range []struct {
		exit      int
		request   svc.Cmd // 0 if the command ends by itself
		restarted bool
	}{
		{exit: 1, restarted: true},
		{exit: 0, restarted: true},
		{exit: 77, restarted: true},
		{exit: 2},
		{exit: 78},
		{exit: 0, request: svc.Stop},
		{exit: 1, request: svc.Stop},
		{exit: 0, request: svc.PreShutdown},
	} {
		restarted := false
		h := handler{crash: func(int) { restarted = true }}
		h.run = func(ctx context.Context) int {
			if c.request != 0 {
				<-ctx.Done()
			}
			return c.exit
		}
		requests := make(chan svc.ChangeRequest, 1)
		if c.request != 0 {
			requests <- svc.ChangeRequest{Cmd: c.request}
		}

		_, code := h.Execute(nil, requests, make(chan svc.Status, 2))
		if restarted != c.restarted || int(code) != c.exit {
			t.Errorf("%+v: restarted is %t, and the exit code is %d", c, restarted, code)
		}
	}
}

func TestLogIsRotatedAndLosesNoLineWhileAViewerHasItOpen(t *testing.T) {
	log := &logFile{path: filepath.Join(t.TempDir(), "service.log"), limit: 8}
	write := func(words ...string) {
		for _, word := range words {
			if _, err := log.Write([]byte(word + "\n")); err != nil {
				t.Fatal(err)
			}
		}
	}
	want := func(path string, words ...string) {
		t.Helper()
		if text, err := os.ReadFile(path); err != nil || !slices.Equal(strings.Fields(string(text)), words) {
			t.Errorf("%s has %q, want %q (%v)", path, text, words, err)
		}
	}

	write("one", "two", "three")
	want(log.path+".1", "one", "two")
	viewer, err := os.Open(log.path)
	if err != nil {
		t.Fatal(err)
	}
	write("four", "five")
	viewer.Close()
	write("six")
	want(log.path+".1", "three", "four", "five")
	want(log.path, "six")
}

func TestInterruptedUpgradeStillRestartsTheService(t *testing.T) {
	path := filepath.Join(t.TempDir(), "seatkeeper.exe")
	want := func(when string, restart bool) {
		t.Helper()
		if got, err := copyProgram(path); got != restart || err != nil {
			t.Fatalf("%s: restart is %t (%v)", when, got, err)
		}
	}

	want("first installation", false)
	want("same program", false)

	if err := os.WriteFile(path, []byte("an older release"), 0o755); err != nil {
		t.Fatal(err)
	}
	want("upgrade", true)
	want("interrupted before the service has stopped", true)

	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	want("interrupted between the two renames", true)
}
