//go:build linux

package e2e

import (
	"context"
	"flag"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

var proofRounds = flag.Int("proof-rounds", 0, "measure so many lone checkouts with a proof and without")

// Two programs take turns at three servers, so that both meet the same machine. It judges nothing.
//
//	go test ./cmd/seatkeeper/e2e -run TestMeasureProof -v -proof-rounds 5000
func TestMeasureProof(t *testing.T) {
	if *proofRounds <= 0 {
		t.Skip("run with -proof-rounds to measure")
	}
	s := startStory(t, unshared("cad", 1, lease.DefaultProfile))
	var sessions [2]*client.Session
	for i, keys := range [][]string{nil, {string(readAll(t, filepath.Join(s.Dir, "vendor.verifier.key")))}} {
		c, err := client.New(client.Config{Addresses: config.SplitList(s.Address()), VendorKeys: keys, MarkFile: filepath.Join(s.Dir, "marks.json")})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close(context.Background())
		if sessions[i], err = c.OpenSession(t.Context(), client.SessionConfig{}); err != nil {
			t.Fatal(err)
		}
	}
	var took [2][]time.Duration
	for range *proofRounds {
		for i, session := range sessions {
			began := time.Now()
			held := take(t, session, "cad", 1)
			took[i] = append(took[i], time.Since(began))
			if err := held.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
	slices.Sort(took[0])
	slices.Sort(took[1])
	for _, percentile := range []int{50, 90, 99} {
		at := *proofRounds * percentile / 100
		without, with := took[0][at], took[1][at]
		t.Logf("p%d: %v without a proof, %v with one: %+.1f %%", percentile, without, with, 100*float64(with-without)/float64(without))
	}
}
