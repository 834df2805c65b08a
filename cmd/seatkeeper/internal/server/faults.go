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

// How often a node looks for what it would otherwise notice at its next start, or under load.
const (
	fileLook = 2 * time.Second
	fileWait = time.Second
	pathLook = 10 * time.Second
	// pathTries in a row must fail: a path that only loses packets now and then has no MTU hole.
	pathTries = 3
)

// watchFaults keeps the node's alarms about itself current until ctx ends.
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
	go repeat(fileLook, checkFiles)
	go repeat(pathLook, func() { node.SetFault(cluster.FaultMTU, checkPaths(ctx, node)) })
}

// fileChecker returns what updates the alarms about the node's files. A hung disk costs it one
// goroutine, and its callers fileWait.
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
		case <-time.After(fileWait):
		}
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
