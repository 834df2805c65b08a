package encode

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/fsm/fsmtest"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// attributes maps each field of lease.Entitlement to a function that sets it to another valid value. The function is nil if
// a license file cannot set the field, because the ledger derives it from a suite.
var attributes = map[string]func(e *lease.Entitlement){
	"Feature":               func(e *lease.Entitlement) { e.Feature = "other" },
	"Version":               func(e *lease.Entitlement) { e.Version = "2" },
	"Count":                 func(e *lease.Entitlement) { e.Count = 2 },
	"Start":                 func(e *lease.Entitlement) { e.Start = someDay },
	"Expiry":                func(e *lease.Entitlement) { e.Expiry += oneDay },
	"Serial":                func(e *lease.Entitlement) { e.Serial = "other" },
	"Profile.Lifespan":      func(e *lease.Entitlement) { e.Profile.Lifespan = time.Minute },
	"Profile.Grace":         func(e *lease.Entitlement) { e.Profile.Grace = time.Minute },
	"Share.By":              func(e *lease.Entitlement) { e.Share.By = lease.MaskUser },
	"Share.MaxSessions":     func(e *lease.Entitlement) { e.Share.MaxSessions = 2 },
	"Share.Total":           func(e *lease.Entitlement) { e.Share.Total = 9 },
	"Terms.Suite":           nil,
	"Terms.Uncounted":       func(e *lease.Entitlement) { e.Uncounted, e.Count = true, 0 },
	"Terms.BorrowHours":     func(e *lease.Entitlement) { e.BorrowHours = 5 },
	"Terms.LingerMin":       func(e *lease.Entitlement) { e.LingerMin = time.Hour },
	"Terms.IdleFloor":       func(e *lease.Entitlement) { e.IdleFloor = time.Hour },
	"Terms.MinCheckout":     func(e *lease.Entitlement) { e.MinCheckout = time.Hour },
	"Terms.MaxLeaseTime":    func(e *lease.Entitlement) { e.MaxLeaseTime = time.Hour },
	"Terms.NoBorrowReclaim": func(e *lease.Entitlement) { e.NoBorrowReclaim = true },
	"Terms.EndAtExpiry":     func(e *lease.Entitlement) { e.EndAtExpiry = true },
	"Terms.NamedUsers": func(e *lease.Entitlement) {
		e.NamedUsers, e.Share = true, lease.ShareRule{By: lease.MaskUser, MaxSessions: 2, Total: 2}
	},
	"Terms.Variant":      func(e *lease.Entitlement) { e.Variant = "site" },
	"Terms.Draw.Of":      func(e *lease.Entitlement) { e.Draw = lease.Draw{Of: "units", Cost: 1, Per: 1} },
	"Terms.Draw.Cost":    func(e *lease.Entitlement) { e.Draw = lease.Draw{Of: "units", Cost: 2, Per: 1} },
	"Terms.Draw.Per":     nil,
	"Terms.Draw.Suite":   nil,
	"Terms.Draw.Version": nil,
	"Overdraft":          func(e *lease.Entitlement) { e.Overdraft = 1 },
	"GraceDays":          func(e *lease.Entitlement) { e.GraceDays = 3 },
	"Issued":             func(e *lease.Entitlement) { e.Issued = someDay },
	"Supersedes":         func(e *lease.Entitlement) { e.Supersedes = []string{"old"} },
	"Attributes":         func(e *lease.Entitlement) { e.Attributes = []string{"SN=1"} },
	"Zone":               func(e *lease.Entitlement) { e.Zone, e.Expiry = 60, e.Expiry-oneDay/24 },
	"Package.Components": func(e *lease.Entitlement) { e.Package.Components = someParts },
	"Package.Suite":      func(e *lease.Entitlement) { e.Package = lease.Package{Suite: true, Components: someParts} },
}

const (
	oneDay  = lease.Date(24 * time.Hour / time.Millisecond)
	someDay = 20_000 * oneDay
)

var someParts = []lease.Component{{Feature: "part", Count: 1}}

func fieldNames(kind reflect.Type, prefix string) (names []string) {
	for f := range kind.Fields() {
		if f.Type.Kind() == reflect.Struct {
			names = append(names, fieldNames(f.Type, prefix+f.Name+".")...)
		} else {
			names = append(names, prefix+f.Name)
		}
	}
	return names
}

// When lease.Entitlement gets a new field, each failure of this test names a piece of code that must handle the field. The test
// is in this package because encoding the API message is the last step that the field passes through.
func TestLicenseFilesRaftEntriesAndTheAPIKeepEveryEntitlementField(t *testing.T) {
	plain := lease.Entitlement{Feature: "cad", Version: "1", Count: 1, Expiry: someDay + 9*oneDay, Serial: "1", Profile: lease.DefaultProfile, Share: lease.DefaultShareRule}
	shown := []*pb.License{License(licenseWith(plain), nil, someDay)}
	for _, name := range fieldNames(reflect.TypeFor[lease.Entitlement](), "") {
		change, known := attributes[name]
		if !known {
			t.Errorf("%s is new: add it to attributes. Also give it a limit in Entitlement.Check, a place in docs/reference/license-format.md, and show it in "+
				"cmd/seatkeeper/internal/view and, if it is one of lease.Terms, in addLicenseTerms", name)
		}
		if change == nil {
			continue
		}
		t.Run(name, func(t *testing.T) {
			e := plain
			change(&e)
			l := licenseWith(e)
			if read, err := license.Parse(license.Format(l)); err != nil || !reflect.DeepEqual(read.Entitlements, l.Entitlements) {
				t.Errorf("the license file format loses the field (%v): see Format and Parse in lease/license", err)
			}
			if got := ledgerWith(t, e).Licenses("")[0].Entitlements; !reflect.DeepEqual(got, l.Entitlements) {
				t.Error("the Raft log loses the field: see fsm/entitlement.go; a license that has the field needs a new kind of command")
			}
			message := License(l, nil, someDay)
			if slices.ContainsFunc(shown, func(m *pb.License) bool { return proto.Equal(m, message) }) {
				t.Error("the API does not show the field: see License in rpc/encode")
			}
			shown = append(shown, message)

			if !strings.HasPrefix(name, "Terms.") && !strings.HasPrefix(name, "Profile.") && !strings.HasPrefix(name, "Share.") {
				return // the field does not affect which pool the seats belong to
			}
			other := plain
			other.Serial = "2"
			ordered := name == "Terms.Variant" // the license decides the order of its editions
			if maps.Equal(seatsUsedByCheckout(t, "cad", e, other), seatsUsedByCheckout(t, "cad", other, e)) == ordered {
				t.Error("the order of the entries must decide between editions, and only between those: see compareTerms and PoolKey.compare in lease")
			}
			// The rest of the test turns the entitlement into a suite. Skip entitlements that cost license tokens (Draw) or are
			// uncounted, because a suite cannot cost license tokens and its components are always uncounted.
			if e.Draw.Of != "" || e.Uncounted {
				return
			}
			e.Package = lease.Package{Suite: true, Components: someParts}
			other.Package = e.Package
			for _, p := range ledgerWith(t, e, other).Pools("") {
				if p.Total != 1 {
					t.Errorf("%s is paid by %d seats and its suite has one: see paidBy and Entitlement.part in lease", p.Feature, p.Total)
				}
			}
		})
	}
}

func licenseWith(lines ...lease.Entitlement) lease.License {
	return lease.License{ID: "L", Vendor: "acme", Tenant: lease.DefaultTenant, Issued: someDay, Entitlements: lines}
}

// ledgerWith returns a ledger in which a license was installed through an encoded Raft log entry.
func ledgerWith(t *testing.T, lines ...lease.Entitlement) (ledger *lease.Ledger) {
	t.Helper()
	data, err := fsmtest.Batch(0, 0, someDay, []lease.Command{fsm.RaiseVersion{Version: fsm.LatestVersion}, lease.InstallLicense{License: licenseWith(lines...)}})
	if err != nil {
		t.Fatal(err)
	}
	f := fsm.New(fsm.Options{})
	if r := f.Apply(&raft.Log{Index: 1, Data: data}).(fsm.Outcome).Replies[1].Refusal; r != nil {
		t.Fatal(r)
	}
	f.Read(func(ld *lease.Ledger) { ledger = ld }) // keeping the ledger after Read returns is safe, because f is not used again
	return ledger
}

// seatsUsedByCheckout returns how many seats one checkout uses in each pool.
func seatsUsedByCheckout(t *testing.T, feature string, lines ...lease.Entitlement) map[lease.PoolKey]uint32 {
	t.Helper()
	b, charged := ledgerWith(t, lines...), map[lease.PoolKey]uint32{}
	if r := b.Apply(2, lease.Checkout{Session: lease.SessionRef{ID: lease.SessionID{1}}, Items: []lease.Item{{Feature: feature, Count: 1}}}).Refusal; r != nil {
		t.Fatal(r)
	}
	for _, p := range b.Freeze().Pools {
		charged[p.PoolKey] = p.Charged
	}
	return charged
}
