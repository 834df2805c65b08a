package fsm_test

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

func TestPricesAreInSnapshots(t *testing.T) {
	f, _ := raised(t, fsm.LatestVersion)
	raise(t, f, fsm.LatestVersion)
	st := f.Status()
	change := lease.PriceChange{PriceKey: lease.PriceKey{Vendor: "acme", Feature: "cad", Version: "2.0"}, Cents: 123456}
	data, err := fsm.EncodeBatch(st.Epoch.Index, st.Now.Add(time.Second), st.Calendar,
		[]lease.Command{lease.SetPrices{Tenant: "lab", Changes: []lease.PriceChange{change}}})
	if err != nil {
		t.Fatal(err)
	}
	f.Apply(&raft.Log{Index: st.AppliedIndex + 1, Term: st.Epoch.Term, Data: data})

	restored := fsm.New(fsm.Options{})
	if err := restored.Restore(io.NopCloser(bytes.NewReader(bytesOf(t, f)))); err != nil {
		t.Fatal(err)
	}
	var got []lease.Price
	restored.Read(func(b *lease.Ledger) { got = b.Prices("") })
	if want := (lease.Price{Tenant: "lab", PriceKey: change.PriceKey, Cents: 123456}); len(got) != 1 || got[0] != want {
		t.Errorf("prices after a restore: %v, want %v", got, want)
	}
}
