//go:build linux

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// supervise restarts a node one second after each exit, as systemd does. If the node exits with a code for which the systemd unit
// does not restart it, supervise returns that code.
func supervise(n *dev.Node, stop <-chan struct{}) (code int, err error) {
	for {
		if err := n.Start(); err != nil {
			return 0, err
		}
		<-n.Exited
		switch code := n.Cmd.ProcessState.ExitCode(); {
		case code == cli.ExitOK, code == cli.ExitUsage, code == cli.ExitConfig:
			return code, nil
		}
		select {
		case <-time.After(time.Second):
		case <-stop:
			return 0, errors.New("the node is still in a restart loop")
		}
	}
}

// After "operator recover" on one node, the other two nodes restart with their old data. They form a quorum of the old cluster,
// and their configs do not name the recovered node. They must exit permanently without granting a seat.
func TestOldNodesExitWithoutGrantingSeatsAfterRecovery(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const total = 10
	s := startCluster(t, withFeatures(unsharedFeature("cad", total, shortProfile)))
	for _, n := range s.Nodes {
		n.Kill()
	}
	old, left := s.Nodes[:2], s.Nodes[2]
	for _, n := range s.Nodes {
		editNodeConfig(t, n, func(c *config.Config) { c.Join = []string{old[0].Gossip, old[1].Gossip} })
	}
	if code, _, stderr := recoverNode(t, left, "--yes", "--fence", "1s"); code != cli.ExitOK {
		t.Fatalf("recover: %d %s", code, stderr)
	}
	if err := left.Start(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the recovered node leads", func() error { // otherwise the old nodes would continue without it
		if code, _, stderr := run(t, s.adminEnv(left), "status"); code != cli.ExitOK {
			return errors.New(stderr)
		}
		return nil
	})
	grants := func(n *dev.Node, user string) bool { // sends one checkout for all seats
		web := s.newWebSession(t, user, nil)
		body, err := protojson.Marshal(web.checkoutRequest(&pb.Item{Feature: "cad", Count: total}))
		if err != nil {
			t.Error(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var got pb.CheckoutResponse
		r, err := post(ctx, web.http, s.url(n), "/v1/checkout", string(body), &got)
		return err == nil && r == nil && len(got.Leases) > 0
	}

	stop := make(chan struct{})
	var ends, clients sync.WaitGroup
	for _, n := range old {
		ends.Go(func() {
			if code, err := supervise(n, stop); code != cli.ExitConfig || err != nil {
				t.Errorf("%s exits with %d, %v", n.Name, code, err)
			}
		})
	}
	ended := make(chan struct{})
	clients.Go(func() {
		for i := 0; !dev.IsClosed(ended); i++ {
			if grants(old[i%len(old)], fmt.Sprintf("old%d", i)) {
				t.Errorf("the old nodes grant %d seats although the cluster was recovered without them", total)
				return
			}
		}
	})
	time.AfterFunc(waitTimeout, func() { close(stop) })
	ends.Wait()
	close(ended)
	clients.Wait()

	eventually(t, "the recovered cluster to grant all seats", func() error {
		if !grants(left, "new") {
			return errors.New("none")
		}
		return nil
	})
	for _, n := range old {
		wantPermanentExit(n, t, "recovered without this node")
	}
}

// A new cluster on the same machines replaces a lost cluster by restoring its backup. One node then restarts with its old data
// directory, and its config does not name the other nodes. That node must exit permanently.
func TestOldDataDirectoryIsRejectedAfterRestoreIntoNewCluster(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withFeatures(unsharedFeature("cad", 1, shortProfile)))
	backup := filepath.Join(s.Dir, "cluster.snap")
	must := func(args ...string) {
		t.Helper()
		eventually(t, args[0]+" "+args[1], func() error {
			if code, _, stderr := s.cli(t, args...); code != cli.ExitOK {
				return errors.New(stderr)
			}
			return nil
		})
	}
	program := s.startVerifyingProgram(t)
	must("snapshot", "save", backup)
	program.mustRenewWithProof(t)
	for _, n := range s.Nodes {
		n.Kill()
		if err := os.Rename(n.Dir, n.Dir+".old"); err != nil {
			t.Fatal(err)
		}
	}
	s.replaceWithNewCluster(t)
	must("snapshot", "restore", backup, "--yes", "--force-cluster-id")
	program.mustRenewWithProof(t)

	old := s.Nodes[0]
	old.Kill()
	if err := errors.Join(os.RemoveAll(old.Dir), os.Rename(old.Dir+".old", old.Dir)); err != nil {
		t.Fatal(err)
	}
	editNodeConfig(t, old, func(c *config.Config) { c.Join = []string{old.Gossip} })
	for range 2 {
		wantPermanentExit(old, t, "replaced from a backup")
	}
}

// wantPermanentExit starts a node and checks that it exits with a code that keeps its supervisor from restarting it. The last
// line of its log must give the reason and say what to do.
func wantPermanentExit(n *dev.Node, t *testing.T, why string) {
	t.Helper()
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	select {
	case <-n.Exited:
	case <-time.After(waitTimeout):
		t.Fatalf("%s is still running", n.Name)
	}
	code, last := n.Cmd.ProcessState.ExitCode(), n.LastLog()
	if code != cli.ExitConfig || !strings.Contains(last, why) || !strings.Contains(last, n.Dir+" can no longer be used: move it away and restart with an empty one") {
		t.Errorf("%s exits with %d: %s", n.Name, code, last)
	}
}
