//go:build linux

package e2e

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// TestScreenshotsOfTheManual shows a small site in the dashboard of a real cluster. "make screenshots"
// saves the pages in docs/images.
func TestScreenshotsOfTheManual(t *testing.T) {
	inFull(t)
	t.Parallel()
	p := openBrowser(t)
	s := startStory(t, unshared("cad", 10, longProfile), unshared("solver", 8, longProfile), unshared("mesh", 2, longProfile))
	defer p.leave()
	for i := 1; i <= 6; i++ {
		s.checkout(t, "cad", fmt.Sprintf("designer-%d", i), fmt.Sprintf("ws-%02d", i))
	}
	for i := 1; i <= 3; i++ {
		s.checkout(t, "solver", "batch", fmt.Sprintf("farm-%02d", i))
	}
	for i := 1; i <= 5; i++ {
		err := s.ask(t.Context(), &pb.CheckoutRequest{Feature: "mesh", User: fmt.Sprintf("analyst-%d", i), Host: fmt.Sprintf("ws-%02d", 10+i)})
		if denied := client.ReasonOf(err) == lease.NoSeats; denied != (i > 2) || !denied && err != nil {
			t.Fatalf("checkout %d of two mesh seats: %v", i, err)
		}
	}
	p.look(1200, 640, false)
	p.do(chromedp.Navigate("http://" + s.follower(t).API + "/ui/"))
	for _, page := range []struct{ section, file, shows string }{
		{"overview", "overview", "solver"},
		{"allocations", "leases", "designer-6"},
		{"denials", "denials", "analyst-5"},
	} {
		p.open(page.section)
		p.see("main", page.shows)
		p.screenshot(page.file)
	}
}
