//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"testing"

	"github.com/seatkeeper/seatkeeper/rpc/console"
)

// "make sample-site" runs this test, which serves the realistic site until it is interrupted.
func TestServeRealisticSiteUntilInterrupted(t *testing.T) {
	if os.Getenv("SEATKEEPER_SAMPLE_SITE") == "" {
		t.Skip("make sample-site runs it")
	}
	interrupted, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	t.Cleanup(stop) // a second signal must not interrupt the removal of the cluster
	fmt.Println("Starting three nodes with a year of sample usage...")
	s := startRealisticSite(t)
	fmt.Printf(`
Dashboard:  %s
Manager:    %s
User bob:   %s

Sign in with one of these access tokens. Your browser warns about the certificate, because the cluster has its own CA:
%s

The seats and waiting requests last for a day. Press Ctrl-C to stop the site and delete its data.
`, s.url(s.Nodes[0])+console.Path, s.managerToken, s.userTokens["bob"], s.caFile())
	<-interrupted.Done()
}
