package flexnet

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/consumer"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func mirroredPools() []*pb.PoolStatus {
	return []*pb.PoolStatus{
		{Feature: "cad", Vendor: "acme", Total: 9, Reserved: 6, Ends: []*pb.PoolEnd{{Seats: 4, At: "2027-01-01T00:00:00Z"}},
			ReservedFor: []*pb.PoolReservation{{WhoType: "user", Who: "batch", Seats: 3}},
			External: &pb.ExternalPool{HighestVersion: "9.0", Headroom: 1, Reservations: []*pb.ExternalReservation{{WhoType: "user", Who: "batch", Seats: 3}, {Seats: 2}},
				Queue: []*pb.ExternalWaiter{{User: "eve", Host: "ws5", Version: "7.0", Count: 4}, {Count: 5}}}},
		{Feature: "fem", Vendor: "acme", Total: 2, Reserved: 1, External: &pb.ExternalPool{ExpiryUnknown: true, Stale: true, Queue: []*pb.ExternalWaiter{{User: "gone", Count: 1}}}},
	}
}

func TestLmstatShowsMissingDetailsOfThirdPartyServerPoolsAsUnknown(t *testing.T) {
	const since = "2026-02-16T09:05:00Z"
	var out bytes.Buffer
	writeSystem(&out, systemOf(&lmState{now: time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC),
		status: &pb.StatusResponse{Leader: "n", Nodes: []*pb.NodeStatus{{Id: "n", Address: "n:7800", Role: "leader"}}, Pools: mirroredPools()},
		leases: []*pb.LeaseEntry{
			{Handle: 101, Vendor: "acme", Feature: "cad", Version: "9.0", RequestedVersion: "8.0", User: "ann", Host: "ws1", Count: 1, Since: since, External: &pb.ExternalLease{Linger: true}},
			{Handle: 102, Vendor: "acme", Feature: "fem", User: "bob", Count: 1, Since: since, External: &pb.ExternalLease{}},
		}}), lmView{})
	const want = `Users of cad:  (Total of 9 licenses issued;  Total of 7 licenses in use)

  "cad" v9.0, vendor: acme, expiry: 1-jan-0
  floating license

	3 RESERVATIONs for USER batch (n/7800)
	2 RESERVATIONs for GROUP unknown (n/7800)
	1 RESERVATION for GROUP headroom (n/7800)
    ann ws1 - (v8.0) (n/7800 101), start Mon 2/16 9:05  (linger: 0 / 0)
    eve ws5 - 7.0 (v9.0) (n/7800 200000001) queued for 4 licenses
    unknown unknown - unknown (v9.0) (n/7800 200000002) queued for 5 licenses

Users of fem:  (Total of 2 licenses issued;  Total of 2 licenses in use)

  "fem" vunknown, vendor: acme
  floating license

	1 RESERVATION for GROUP stale_report (n/7800)
    bob unknown - (vunknown) (n/7800 102), start Mon 2/16 9:05

`
	if _, err := consumer.Read(out.String()); err != nil || !strings.HasSuffix(out.String(), want) {
		t.Errorf("%v\n%s\nwant:\n%s", err, &out, want)
	}
}

func TestFlexNetToolsOmitLicensesWhoseExpiryDateIsUnknown(t *testing.T) {
	var table, sums bytes.Buffer
	list := licensesOfPools(mirroredPools(), nil)
	writeLicenses(&table, list, false)
	writeCksums(&sums, list)
	if got := strings.Join(strings.Fields(table.String()), " "); !strings.HasSuffix(got, "_ cad 9.0 4 31-dec-2026 acme cad 9.0 5 1-jan-0 acme") {
		t.Errorf("lmstat -i:\n%s", &table)
	}
	if got := sums.String(); got != "FEATURE cad acme 9.0 31-dec-2026 4\nINCREMENT cad acme 9.0 1-jan-0 5\n" {
		t.Errorf("lmcksum:\n%s", got)
	}
	if again := licensesOfPools(mirroredPools(), list); len(again) > 0 {
		t.Errorf("seats of installed licenses are listed twice: %v", again)
	}
}
