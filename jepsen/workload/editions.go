package workload

import (
	"context"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Editions describes a feature that is sold in several variants, and whose license is renewed during the run.
type Editions struct {
	Feature  string
	Variants []string
	// Renewals are signed license files with the same ID, which are applied in turn.
	Renewals [][]byte
}

// runEditionUser repeatedly holds a seat of one edition. It does not wait in the queue, so that each denial means that
// the edition is full.
func runEditionUser(ctx context.Context, w *worker) error {
	e := &w.cfg.Editions
	x := &waiter{worker: w, edition: history.Item{Feature: e.Feature, Variant: e.Variants[w.number%len(e.Variants)], Count: 1}}
	return x.run(ctx)
}

// runRenewer renews the license of the editions again and again.
func runRenewer(ctx context.Context, w *worker) error {
	a, err := newSDK(w.place, w.cfg.Addresses)
	if err != nil {
		return err
	}
	files := w.cfg.Editions.Renewals
	for n := 1; ctx.Err() == nil && w.control.Mode() != Closing; n++ {
		if w.control.Mode() == Load {
			call, cancel := context.WithTimeout(ctx, callTimeout)
			// The checker reads from the log which renewals took effect.
			_, _ = a.c.Cluster().LicenseApply(call, &pb.LicenseApplyRequest{File: files[n%len(files)], Replace: true})
			cancel()
		}
		Sleep(ctx, changeEvery+time.Duration(w.rng.Int64N(int64(changeEvery))))
	}
	return nil
}
