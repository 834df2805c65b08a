package view

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// wantTable compares a table with the expected lines, ignoring the padding.
func wantTable(t *testing.T, draw func(*cli.Table), want ...string) {
	t.Helper()
	var out bytes.Buffer
	table := cli.NewTable(&out)
	draw(table)
	if err := table.Flush(); err != nil {
		t.Fatal(err)
	}
	var got []string
	for line := range strings.Lines(out.String()) {
		got = append(got, strings.Join(strings.Fields(line), " "))
	}
	if got, want := strings.Join(got, "\n"), strings.Join(want, "\n"); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func TestPoolTablePrintsUnknownForValuesMissingFromAThirdPartyServer(t *testing.T) {
	pools := []*pb.PoolStatus{
		{Feature: "cad", Vendor: "acme", Total: 9, Reserved: 6, Free: new(int32(3)), Expiry: "2027-01-01T00:00:00Z", ReservedFor: []*pb.PoolReservation{{WhoType: "user", Who: "batch", Seats: 3, Of: 3}},
			External: &pb.ExternalPool{Mirror: "old", Server: "27000@lic1", HighestVersion: "8.0", Headroom: 1,
				Reservations: []*pb.ExternalReservation{{WhoType: "user", Who: "batch", Seats: 3}, {Seats: 2}}}},
		{Feature: "cad", Vendor: "acme", Total: 2, Reserved: 2, External: &pb.ExternalPool{Mirror: "new", ExpiryUnknown: true, Stale: true, ReportAgeMs: 300_000}},
		{Feature: "own", Version: "1.0", Vendor: "acme", Total: 1, Free: new(int32(1))},
	}
	wantTable(t, func(table *cli.Table) { DrawPools(table, pools); DrawReserved(table, pools) },
		"FEATURE VERSION VENDOR TOTAL IN USE FREE EXPIRING EXPIRY NOTES SERVER",
		"cad 8.0 acme 9 0 3 0 2026-12-31 headroom 1, 2 reserved for unknown owners 27000@lic1",
		"cad unknown acme 2 0 0 0 unknown stale (last report 5m0s ago) mirror:new",
		"own 1.0 acme 1 0 1 0 never - -",
		"reserved: 3 of 3 seats of cad 8.0 on 27000@lic1 for user batch")
}

func TestLeaseTablePrintsUnknownForValuesMissingFromAThirdPartyServer(t *testing.T) {
	const since = "2026-02-16T09:00:00Z"
	leases := []*pb.LeaseEntry{
		{Handle: 101, Feature: "cad", Version: "9.0", RequestedVersion: "8.0", Count: 1, User: "ann", State: "active", Since: since, RemainingMs: 90_000,
			External: &pb.ExternalLease{Server: "27000@lic1", Linger: true}},
		{Handle: 102, Feature: "cad", Count: 1, User: "bob", State: "active", Since: since, External: &pb.ExternalLease{Mirror: "new", StartUnknown: true, Stale: true}},
	}
	wantTable(t, func(table *cli.Table) { DrawLeases(table, leases, time.Now()) },
		"HANDLE FEATURE VERSION COUNT SEATS USER HOST DISPLAY STATE REMAINING SINCE LEASE TOKEN VENDOR LICENCE ENDS VARIANT CUSTOMER SERVER",
		"101 cad 8.0 1 - ann - - active (linger) - "+cli.LocalTime(since)+" 0 - - - - - - 27000@lic1",
		"102 cad unknown 1 - bob - - active (stale) - unknown 0 - - - - - - mirror:new")
}
