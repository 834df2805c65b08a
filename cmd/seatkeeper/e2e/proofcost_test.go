//go:build linux

package e2e

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// BenchmarkCheckoutProof measures what a proof adds to the latency of a checkout. A client that
// checks proofs alternates with one that does not, so that both see the same load on the machine.
//
//	go test ./cmd/seatkeeper/e2e -run '^$' -bench CheckoutProof -benchtime 3000x
func BenchmarkCheckoutProof(b *testing.B) {
	s := startCluster(b, plain(), withFeatures(unsharedFeature("cad", 1, lease.DefaultProfile))) // TLS would add to both latencies
	var sessions [2]*client.Session
	for i, keys := range [][]string{nil, {string(readAll(b, filepath.Join(s.Dir, "vendor.verifier.key")))}} {
		c, err := client.New(client.Config{Addresses: config.SplitList(s.Address()), VendorKeys: keys, MarkFile: filepath.Join(s.Dir, "marks.json")})
		if err != nil {
			b.Fatal(err)
		}
		defer c.Close(context.Background())
		if sessions[i], err = c.OpenSession(b.Context(), client.SessionConfig{}); err != nil {
			b.Fatal(err)
		}
	}
	var took [2][]time.Duration
	for b.Loop() {
		for i, session := range sessions {
			began := time.Now()
			held := mustCheckout(b, session, "cad", 1)
			took[i] = append(took[i], time.Since(began))
			if err := held.Close(); err != nil {
				b.Fatal(err)
			}
		}
	}
	slices.Sort(took[0])
	slices.Sort(took[1])
	for _, percentile := range []int{50, 90, 99} {
		at := len(took[0]) * percentile / 100
		b.ReportMetric(float64(took[0][at]), fmt.Sprintf("ns-p%d-plain", percentile))
		b.ReportMetric(float64(took[1][at]), fmt.Sprintf("ns-p%d-proof", percentile))
	}
}
