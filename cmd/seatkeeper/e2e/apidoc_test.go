//go:build linux

package e2e

import (
	"encoding/json"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// Each curl example in the API reference must get a response with the fields that the page shows.
func TestAPIPageShowsRealResponses(t *testing.T) {
	inFull(t)
	t.Parallel()
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is missing")
	}
	page, err := os.ReadFile("../../../docs/api.md")
	if err != nil {
		t.Fatal(err)
	}
	examples := regexp.MustCompile("```sh\n([^`]+)```\n\n```json\n([^`]+)```").FindAllStringSubmatch(string(page), -1)
	if len(examples) != 3 {
		t.Fatalf("found %d examples, want 3", len(examples))
	}
	node, _, _ := strings.Cut(startStory(t, unshared("cad", 1, lease.DefaultProfile)).Address(), ",")
	sh := startShell(t)
	for _, example := range examples {
		var shown any
		if err := json.Unmarshal([]byte(example[2]), &shown); err != nil {
			t.Fatal(err)
		}
		_, got := sh.answer(strings.ReplaceAll(example[1], client.DefaultAddress, node))
		sameKeys(t, example[1], shown, got)
	}
}
