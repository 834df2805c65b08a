package server

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
)

// How often a node looks for what it would otherwise notice at its next start, or under load.
const (
	fileLook = 2 * time.Second
	pathLook = 10 * time.Second
	// pathTries in a row must fail: a path that only loses packets now and then has no MTU hole.
	pathTries = 3
)

// watchFaults keeps the node's alarms about itself current until ctx ends. Each check has its own
// goroutine, so that a hung disk hides nothing else.
func watchFaults(ctx context.Context, node *cluster.Node, dataDir string, keys *certs.Files) {
	watch := func(kind string, every time.Duration, check func() error) {
		for {
			select {
			case <-time.After(every):
				node.SetFault(kind, check())
			case <-ctx.Done():
				return
			}
		}
	}
	go watch(cluster.FaultDataDir, fileLook, func() error { return storage.CheckPresent(dataDir, node.ID()) })
	go watch(cluster.FaultMTU, pathLook, func() error { return checkPaths(ctx, node) })
	if keys != nil {
		go watch(cluster.FaultCertificate, fileLook, keys.Check)
	}
}

func checkPaths(ctx context.Context, node *cluster.Node) error {
	narrow := node.Peers()
	for range pathTries {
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
	return fmt.Errorf("only small packets arrive at %s", strings.Join(names, ", "))
}
