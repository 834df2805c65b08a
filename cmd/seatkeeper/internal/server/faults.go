package server

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
)

// Settings of the periodic checks for problems that a node would otherwise notice only at its next start or under
// load.
const (
	fileCheckInterval = 2 * time.Second
	fileCheckTimeout  = time.Second
	mtuCheckInterval  = 10 * time.Second
	// mtuCheckAttempts is how many probes in a row must fail, so that occasional packet loss is not mistaken for an
	// MTU problem.
	mtuCheckAttempts = 3
)

// watchFaults updates the alarms about the node's files and network paths until ctx is canceled.
func watchFaults(ctx context.Context, node *cluster.Node, checkFiles func()) {
	repeat := func(every time.Duration, check func()) {
		for {
			select {
			case <-time.After(every):
				check()
			case <-ctx.Done():
				return
			}
		}
	}
	go repeat(fileCheckInterval, checkFiles)
	go repeat(mtuCheckInterval, func() { node.SetFault(cluster.FaultMTU, checkMTU(ctx, node)) })
}

// fileChecker returns a function that updates the alarms about the node's certificates and data directory. If the
// disk hangs, only one goroutine blocks, and callers return after fileCheckTimeout.
func fileChecker(node *cluster.Node, dataDir string, keys *certs.Files) func() {
	var checking singleflight.Group
	check := func() (any, error) {
		if keys != nil {
			node.SetFault(cluster.FaultCertificate, keys.Check())
		}
		node.SetFault(cluster.FaultDataDir, storage.CheckPresent(dataDir, node.ID()))
		return nil, nil
	}
	return func() {
		select {
		case <-checking.DoChan("", check):
		case <-time.After(fileCheckTimeout):
		}
	}
}

func checkMTU(ctx context.Context, node *cluster.Node) error {
	narrow := node.Peers()
	for range mtuCheckAttempts {
		narrow = slices.DeleteFunc(narrow, func(p cluster.Peer) bool {
			return p.ID == node.ID() || !transport.DropsLargePackets(ctx, p.Address)
		})
	}
	if len(narrow) == 0 {
		return nil
	}
	var names []string
	for _, p := range narrow {
		names = append(names, p.Name)
	}
	return fmt.Errorf("only small packets reach %s", strings.Join(names, ", "))
}
