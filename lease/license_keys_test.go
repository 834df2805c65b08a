package lease_test

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// signedBy gives a license a fake signed text with one signature line for each key. Each key is given as one byte, which is
// repeated to form the key's ID.
func signedBy(x lease.License, keys ...byte) lease.License {
	x.Text = fmt.Appendf(nil, "%s %s %d %v %v\n\n", x.ID, x.Cluster, x.Issued, x.Revoked, x.Entitlements)
	for _, k := range keys {
		x.Text = fmt.Appendf(x.Text, "%s%s %s\n", lease.SignatureMark, x.Vendor, base64.StdEncoding.EncodeToString([]byte{k, k, k, k, 0, 0}))
	}
	return x
}

const oldKey, newKey, zetaKey = "acme+01010101", "acme+02020202", "zeta+03030303"

func (w *world) replace(x lease.License) {
	w.t.Helper()
	w.must(lease.InstallLicense{License: x, Replace: true})
}

func ofZeta(x lease.License) lease.License {
	x.Vendor = "zeta"
	return signedBy(x, 3)
}

func boundAndSigned(x lease.License) lease.License {
	x.Cluster = lease.ClusterKeyPrefix + "site"
	return signedBy(x, 1)
}

func variant(name string, e lease.Entitlement) lease.Entitlement {
	e.Variant = name
	return e
}

func accepting(c lease.Checkout, a lease.Accept) lease.Checkout {
	c.Items = []lease.Item{{Feature: c.Items[0].Feature, Count: c.Items[0].Count, Accept: a}}
	return c
}

func issuedOn(day int, x lease.License) lease.License {
	x.Issued = startDate - lease.Date(100-day)*24*3600*1000
	return x
}

func TestEveryKindOfRequestGetsSeatsOnlyFromTheVendorThatTheClientAccepts(t *testing.T) {
	w := newWorld(t)
	render := feature("render", 2)
	render.BorrowHours = 24
	w.replace(signedBy(license("a", render), 1))
	w.replace(ofZeta(license("z", render)))
	zeta := lease.Accept{Keys: zetaKey}
	item := lease.Item{Feature: "render", Count: 1, Accept: zeta}
	w.must(lease.RotateBorrowKey{Kid: "k", Public: [32]byte{1}, Seed: [32]byte{2}})

	w.equal("vendor of a borrowed seat", w.must(lease.Borrow{Session: session(1), Principal: lease.Principal{User: "ann", Host: "ws"}, Item: item, For: time.Hour}).Leases[0].Vendor, "zeta")
	w.must(lease.MakeBooking{ID: "job", For: time.Hour, Items: []lease.Item{item}})
	w.TakeEvents()
	w.mustRefuse(lease.NoSeats, accepting(checkout(2, "render", 1), zeta))
	w.equal("vendor of the denial", w.TakeEvents()[0].Vendor, "zeta")
	preview, granted := w.Preview(accepting(checkout(2, "render", 1), zeta))
	w.equal("preview", fmt.Sprint(granted, preview[0].Free), "false 0")

	w.wantQueuedAt(1, waiting(accepting(checkout(2, "render", 1), zeta)))
	w.equal("a waiter does not block the other vendor's seats", w.must(checkout(3, "render", 2)).Leases[0].Vendor, "acme")
	w.must(lease.CheckIn{Session: session(3), Close: true})
	w.wantQueue(2)
	w.must(lease.CancelBooking{ID: "job"})
	w.equal("vendor of the seat from the queue", w.must(lease.Renew{Session: session(2)}).Leases[0].Vendor, "zeta")
}

func TestRefusalSaysWhyNoLicenseIsAcceptableToTheClient(t *testing.T) {
	w := newWorld(t)
	w.replace(signedBy(license("a", variant("basic", feature("cad", 2))), 1))
	ended := feature("cad", 2)
	ended.Expiry = startDate - 1
	w.replace(ofZeta(license("z", ended)))
	for accept, want := range map[lease.Accept]lease.Reason{
		{Keys: newKey}:                  lease.NotGenuine,
		{Keys: oldKey, Bound: true}:     lease.NotGenuine,
		{Keys: "other"}:                 lease.NoFeature,
		{Keys: oldKey, Variant: "pro"}:  lease.NoFeature,
		{Keys: zetaKey}:                 lease.LicenseExpired,
		{Keys: "acme+1"}:                lease.Invalid,
		{Keys: strings.Repeat("v ", 9)}: lease.Invalid,
	} {
		w.mustRefuse(want, waiting(accepting(checkout(1, "cad", 1), accept)))
	}
	w.must(accepting(checkout(1, "cad", 1), lease.Accept{Keys: "other acme", Variant: "basic"}))
}

func TestASessionCanHoldTwoEditionsOfAFeature(t *testing.T) {
	w := newWorld(t)
	w.replace(license("basic", variant("basic", feature("cad", 1))))
	w.replace(license("pro", variant("pro", feature("cad", 1))))
	for _, edition := range []string{"pro", "basic", "pro"} {
		w.equal("edition", w.must(accepting(checkout(1, "cad", 1), lease.Accept{Variant: edition})).Leases[0].Origin.Variant, edition)
	}
	w.equal("seats in use", w.used("cad"), 2)
}

func TestPurchasedSeatsAreGrantedBeforeSeatsOfATrialLicense(t *testing.T) {
	w := newWorld(t)
	w.replace(signedBy(license("trial", feature("draw", 2)), 1))
	w.replace(boundAndSigned(license("paid", feature("draw", 2))))
	strict := lease.Accept{Keys: oldKey, Bound: true}
	w.equal("a released program's license", w.must(checkout(1, "draw", 1)).Leases[0].Origin.Licence, "paid")
	w.equal("seat", w.must(accepting(checkout(2, "draw", 1), strict)).Leases[0].Seats[0], 2)
	w.mustRefuse(lease.NoSeats, accepting(checkout(3, "draw", 1), strict))
	w.equal("the remaining license", w.must(checkout(3, "draw", 1)).Leases[0].Origin.Licence, "trial")
}

func TestClientSpendsTokensOnlyFromLicensesThatItAccepts(t *testing.T) {
	w := newWorld(t)
	solve := feature("solve", 9)
	solve.Draw = lease.Draw{Of: "units", Cost: 2, Per: 1}
	w.replace(signedBy(license("trial", feature("units", 10)), 1))
	w.replace(boundAndSigned(license("solver", solve)))
	strict := lease.Accept{Keys: oldKey, Bound: true}
	w.mustRefuse(lease.NotGenuine, accepting(checkout(1, "solve", 1), strict))
	w.replace(boundAndSigned(license("paid", feature("units", 2))))
	w.must(accepting(checkout(1, "solve", 1), strict))
	w.wantQueuedAt(1, waiting(accepting(checkout(2, "solve", 1), strict)))
	w.must(checkout(3, "units", 10))
}

func TestClientThatTrustsTwoSigningKeysGetsSeatsSignedWithTheNewKeyFirst(t *testing.T) {
	w := newWorld(t)
	w.replace(signedBy(license("first", feature("cad", 1)), 1))
	w.replace(signedBy(license("second", feature("cad", 1)), 2))
	w.equal("a new program's license", w.must(accepting(checkout(1, "cad", 1), lease.Accept{Keys: oldKey + " " + newKey})).Leases[0].Origin.Licence, "second")
	w.equal("a released program's license", w.must(checkout(2, "cad", 1)).Leases[0].Origin.Licence, "first")
}

func TestALicenseWithTwoSignaturesCountsOnce(t *testing.T) {
	w := newWorld(t)
	order := license("order", feature("cad", 2))
	w.replace(signedBy(order, 1))
	w.must(accepting(checkout(1, "cad", 1), lease.Accept{Keys: oldKey}))
	w.must(lease.InstallLicense{License: signedBy(order, 2)})
	w.mustRefuse(lease.Invalid, lease.InstallLicense{License: signedBy(order, 1)})
	w.replace(signedBy(order, 2))
	w.equal("keys", w.Licenses("")[0].Provenance().Keys, oldKey+" "+newKey)
	w.equal("pools", len(w.Pools("")), 1)
	w.must(accepting(checkout(2, "cad", 1), lease.Accept{Keys: newKey}))
	w.mustRefuse(lease.NoSeats, accepting(checkout(3, "cad", 1), lease.Accept{Keys: oldKey}))
	w.mustRefuse(lease.Invalid, lease.InstallLicense{License: signedBy(order, 4, 5, 6), Replace: true})
}

func TestAddingASignatureToALicenseKeepsItsSeatsInUseInTheSamePool(t *testing.T) {
	w := newWorld(t)
	first, second := license("first", feature("cad", 1)), license("second", feature("cad", 1))
	w.replace(signedBy(first, 1))
	w.replace(signedBy(second, 1))
	w.replace(signedBy(license("other", feature("mesh", 1)), 1))
	w.must(checkout(1, "cad", 2))
	w.must(checkout(2, "mesh", 1))
	for _, x := range []lease.License{signedBy(first, 1, 2), signedBy(second, 1, 2), signedBy(license("other", feature("mesh", 2)), 2)} {
		w.replace(x)
		w.equal("pools and alarms", fmt.Sprint(len(w.Pools("")), w.Alarms("")), "2 []")
	}
}

func TestPoolsMergeOnceTheirLicensesAreSignedWithTheSameKeys(t *testing.T) {
	w := newWorld(t)
	first := license("first", feature("cad", 1))
	w.replace(signedBy(first, 1))
	w.replace(signedBy(license("second", feature("cad", 1)), 1, 2))
	w.equal("an old program's license", w.must(accepting(checkout(1, "cad", 1), lease.Accept{Keys: oldKey})).Leases[0].Origin.Licence, "first")
	w.must(lease.CheckIn{Session: session(1), Close: true})
	w.replace(signedBy(first, 1, 2))
	w.must(checkout(2, "cad", 2))
}

func TestPurchasedLicenseTokensAreUsedBeforeSeatsOfATrialLicense(t *testing.T) {
	w := newWorld(t)
	paid := feature("draw", 1)
	paid.Draw = lease.Draw{Of: "units", Cost: 1, Per: 1}
	w.replace(signedBy(license("trial", feature("draw", 1)), 1))
	w.replace(boundAndSigned(license("paid", paid, feature("units", 1))))
	w.replace(ofZeta(license("z", feature("draw", 1))))
	w.equal("license", w.must(checkout(1, "draw", 1)).Leases[0].Origin.Licence, "paid")
}

func TestLicensesThatSharedAPoolBeforeAnUpgradeStillShareItAfterward(t *testing.T) {
	w := newWorld(t)
	w.equal("error from setting log version 4", w.SetLogVersion(4), error(nil))
	w.replace(signedBy(license("unbound", feature("cad", 2)), 1))
	w.replace(boundAndSigned(license("bound", feature("cad", 2))))
	w.equal("error from setting the latest log version", w.SetLogVersion(lease.LatestLogVersion), error(nil))
	w.replace(boundAndSigned(license("bound", feature("cad", 3))))
	w.must(checkout(1, "cad", 5))
}

// A vendor can read the denial records that name it. A denial must therefore name the right vendor, and must not reveal
// another vendor's license token pool.
func TestDenialNamesTheVendorWhoseLicenseCoversTheRequestedVersion(t *testing.T) {
	w := newWorld(t)
	old, current := feature("cad", 1), feature("cad", 1)
	old.Version, current.Version, old.Draw = "1.0", "2.0", lease.Draw{Of: "units", Cost: 5, Per: 1}
	w.replace(license("a", old, feature("units", 1)))
	w.replace(ofZeta(license("z", current)))
	request := checkout(1, "cad", 2)
	request.Items[0].Version = "2.0"
	w.TakeEvents()
	w.mustRefuse(lease.TooManyRequested, request)
	denial := w.TakeEvents()[0]
	w.equal("vendor", denial.Vendor, "zeta")
	w.equal("token pool", denial.Payment.Feature, "")
}
