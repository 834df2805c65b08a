package fsm_test

import (
	"bytes"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

func TestPricesAndProductsAreInSnapshots(t *testing.T) {
	f, _ := fsmRaisedToVersion2(t, fsm.LatestVersion)
	apply := func(c lease.Command) {
		st := f.Status()
		data, err := fsm.EncodeBatch(st.Epoch.Index, st.Now.Add(time.Second), st.Calendar, []lease.Command{c})
		if err != nil {
			t.Fatal(err)
		}
		f.Apply(&raft.Log{Index: st.AppliedIndex + 1, Term: st.Epoch.Term, Data: data})
	}
	cad := lease.PriceKey{Vendor: "acme", Feature: "cad", Version: "2.0"}
	pro := lease.PriceKey{Vendor: "acme", Feature: "sim", Variant: "pro"}
	raiseVersion(t, f, 5)
	apply(lease.SetPrices{Tenant: "lab", Changes: []lease.PriceChange{{PriceKey: cad, Cents: 100}}})
	raiseVersion(t, f, fsm.LatestVersion)
	later := f.Status().Calendar + 1e9
	apply(lease.SetPrices{Tenant: "lab", From: later, Changes: []lease.PriceChange{{PriceKey: cad, Cents: 200}, {PriceKey: pro, Cents: 300}}})
	apply(lease.SetProducts{Tenant: "lab", From: later, Changes: []lease.ProductChange{
		{Vendor: "acme", Server: "lic1", Name: "Design Suite", Features: []string{"cad"}, Renewal: 7, Seats: new(int64(0)), Cents: new(int64(5))}}})

	restored := fsm.New(fsm.Options{})
	if err := restored.Restore(io.NopCloser(bytes.NewReader(snapshotBytes(t, f)))); err != nil {
		t.Fatal(err)
	}
	from := func(value int64) lease.Dated { return lease.Dated{From: later, Value: value, Explicit: true} }
	prices := []lease.Price{
		{Tenant: "lab", PriceKey: cad, Cents: 100, History: lease.Timeline{{Value: 100}, from(200)}},
		{Tenant: "lab", PriceKey: pro, Cents: 300, History: lease.Timeline{from(300)}},
	}
	products := []lease.Product{{Tenant: "lab", Vendor: "acme", Server: "lic1", Name: "Design Suite", Features: []string{"cad"},
		Renewal: 7, Seats: lease.Timeline{from(0)}, Price: lease.Timeline{from(5)}, Ended: lease.Timeline{{Value: 1}, from(0)}}}
	restored.Read(func(ld *lease.Ledger) {
		if got := ld.Prices("lab"); !reflect.DeepEqual(got, prices) {
			t.Errorf("prices after a restore: %v, want %v", got, prices)
		}
		if got := ld.Products("lab"); !reflect.DeepEqual(got, products) {
			t.Errorf("products after a restore: %v, want %v", got, products)
		}
	})
}

func TestTheLargestSetProductsCommandFitsInALogEntry(t *testing.T) {
	const nameBytes = lease.MaxProductBytes / lease.MaxProducts
	c := lease.SetProducts{Tenant: strings.Repeat("t", lease.MaxNameLen), By: strings.Repeat("b", lease.MaxNameLen), From: 1 << 47}
	for i := range lease.MaxProducts {
		c.Changes = append(c.Changes, lease.ProductChange{Vendor: "v", Server: "s", Name: fmt.Sprintf("%0128d", i),
			Features: []string{strings.Repeat("f", nameBytes-133)}, Renewal: 1 << 47,
			Seats: new(int64(lease.MaxSeats)), Cents: new(int64(100 * lease.MaxPrice)), Remove: true})
	}
	if refusal := c.Check(); refusal != nil {
		t.Fatal(refusal)
	}
	if _, err := fsm.EncodeBatch(1, 1, 1, []lease.Command{c}); err != nil {
		t.Error(err)
	}
}
