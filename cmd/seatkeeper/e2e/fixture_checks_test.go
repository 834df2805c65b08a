//go:build linux

package e2e

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// eventually retries check until it returns nil, and fails the test after a timeout.
func eventually(t testing.TB, what string, check func() error) {
	t.Helper()
	if err := cli.WaitFor(t.Context(), what, waitTimeout, func(context.Context) error { return check() }); err != nil {
		t.Fatal(err)
	}
}

// elapse sleeps for d. Use it only if a test needs real time to pass, and not to wait for a condition.
func elapse(t *testing.T, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-t.Context().Done():
	}
}

// runConcurrently runs subtests at the same time, because they spend most of their time waiting.
func runConcurrently(t *testing.T, parts map[string]func(t *testing.T)) {
	t.Helper()
	var wg sync.WaitGroup
	for name, part := range parts {
		wg.Go(func() { t.Run(name, part) })
	}
	wg.Wait()
}

func wantWords(t *testing.T, what, text string, words ...string) {
	t.Helper()
	for _, word := range words {
		if !strings.Contains(text, word) {
			t.Errorf("%s does not say %q:\n%s", what, word, text)
		}
	}
}

func mustJSON(t testing.TB, text string, into proto.Message) {
	t.Helper()
	if err := protojson.Unmarshal([]byte(text), into); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
}

func textBetween(text, before, after string) string {
	_, rest, _ := strings.Cut(text, before)
	found, _, _ := strings.Cut(rest, after)
	return found
}

func replaceAll(text string, by map[string]string) string {
	var list []string
	for from, to := range by {
		list = append(list, from, to)
	}
	return strings.NewReplacer(list...).Replace(text)
}
