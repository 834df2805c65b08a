package lease

import (
	"fmt"
	"strings"
	"testing"
)

// Loading a snapshot fails on duplicate records, because the ledger's indexes could not find the seats of the second record.
func TestSnapshotLoaderRejectsDuplicateSessionsAndDuplicateSharedSeats(t *testing.T) {
	ld := NewLedger()
	// Only at log version 1 is it an error for one user to have two separate groups of shared seats in a pool.
	if err := ld.SetLogVersion(1); err != nil {
		t.Fatal(err)
	}
	ld.Apply(1, InstallLicense{License: License{ID: "L", Vendor: "v", Tenant: "default", Entitlements: []Entitlement{
		{Feature: "cad", Version: "1", Count: 2, Serial: "1", Profile: DefaultProfile, Share: DefaultShareRule}}}})
	for i, user := range []string{"ann", "bob"} {
		if r := ld.Apply(uint64(i+2), Checkout{Session: testSession(i + 1), Principal: Principal{User: user, Host: "ws1"}, Items: []Item{{Feature: "cad", Count: 1}}}); r.Refusal != nil {
			t.Fatal(r.Refusal)
		}
	}
	mustBeConsistent(t, ld)
	for _, c := range []struct {
		name   string
		damage func(first, second *SessionRecord)
		want   string
	}{
		{"intact", func(_, _ *SessionRecord) {}, "<nil>"},
		{"duplicate session ID", func(first, second *SessionRecord) { second.ID = first.ID }, "duplicate session"},
		{"duplicate share key", func(first, second *SessionRecord) { second.Principal = first.Principal }, "has the same share key as another seat allocation"},
	} {
		f, load := ld.Freeze(), NewLoader(ld.Header)
		for _, x := range f.Licenses() {
			load.License(x)
		}
		f.Pools(func(i uint32, p *PoolRecord) bool { load.Pool(i, *p); return true })
		var first *SessionRecord
		f.Sessions(func(i uint32, r *SessionRecord) bool {
			x := *r
			if first == nil {
				first = &x
			}
			c.damage(first, &x)
			load.Session(i, x)
			return true
		})
		f.Charges(func(i uint32, r *ChargeRecord) bool { load.Charge(i, *r); return true })
		f.Leases(func(i uint32, r *LeaseRecord) bool { load.Lease(i, *r); return true })
		if _, err := load.Finish(); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: %v, want %s", c.name, err, c.want)
		}
	}
}
