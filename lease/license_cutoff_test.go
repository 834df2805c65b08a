package lease_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestInstallReportsMistakesInFilesThatSupersedeOrRevokeLicenses(t *testing.T) {
	w := newWorld(t)
	office := feature("office", 1)
	office.Package.Components = []lease.Component{{Feature: "write", Count: 1}}
	w.replace(issuedOn(1, license("old", feature("cad", 10), office)))
	warnings := func(day int, supersedes ...string) int {
		e := feature("cad", 10)
		e.Supersedes = supersedes
		return len(w.Freeze().InstallWarnings(new(issuedOn(day, license("new", e)))))
	}
	w.equal("warnings", fmt.Sprint(warnings(2, "cad"), warnings(1, "cad"), warnings(2, "write"), warnings(2, "write", "office")), "0 1 1 1")
	w.equal("a superseded package", w.Freeze().InstallWarnings(new(issuedOn(2, license("new", supersedingName("office", feature("cad", 1))))))[0],
		"this file reduces write from 1 to 0 seats; check that this is what you ordered")
	revocation := issuedOn(2, license("Old"))
	revocation.Revoked, revocation.Final = true, true
	w.equal("warnings about an unknown ID", len(w.Freeze().InstallWarnings(&revocation)), 1)
	w.mustRefuse(lease.Invalid, lease.InstallLicense{License: issuedOn(500, revocation)})
}

func TestLicenseMarkedIrreversibleCannotBeReplacedByAnOlderIssue(t *testing.T) {
	order := func(day, seats int, final bool) lease.License {
		x := issuedOn(day, license("order", feature("cad", seats)))
		x.Final = final
		return signedBy(x, 1)
	}
	w := newWorld(t)
	w.replace(order(1, 10, false))
	w.replace(order(2, 5, false))
	w.equal("warnings about an older file", len(w.Freeze().InstallWarnings(new(order(1, 10, false)))), 1)
	w.replace(order(1, 10, false))

	w.replace(order(3, 3, true))
	w.must(lease.RemoveLicense{Tenant: "default", ID: "order"})
	w.mustRefuse(lease.Forbidden, lease.InstallLicense{License: order(1, 10, false)})
	w.mustRefuse(lease.Forbidden, lease.InstallLicense{License: order(3, 10, false)})
	w.replace(ofZeta(issuedOn(1, license("order", feature("mesh", 1)))))
	w.replace(order(3, 3, true))
	w.replace(order(4, 20, false))
	w.mustRefuse(lease.Forbidden, lease.InstallLicense{License: order(2, 5, false), Replace: true})
	w.equal("seats", w.pool("cad").Total, 20)
}

func TestRemovingAnIrreversibleLicenseDoesNotReviveTheSeatsThatItSuperseded(t *testing.T) {
	for _, final := range []bool{false, true} {
		w := newWorld(t)
		w.replace(issuedOn(1, license("old", feature("cad", 10), feature("mesh", 1))))
		less := feature("cad", 3)
		less.Supersedes, less.Start = []string{"cad"}, startDate+1000
		downgrade := issuedOn(2, license("new", less))
		downgrade.Final = final
		w.replace(downgrade)
		removal := lease.RemoveLicense{Tenant: "default", ID: "new"}
		if final {
			w.must(removal)
			w.equal("seats before the start", w.pool("cad").Total, 10)
			w.wait(time.Minute)
			w.mustRefuse(lease.NoFeature, checkout(1, "cad", 1))
			w.must(checkout(1, "mesh", 1))
			w.mustRefuse(lease.Forbidden, lease.InstallLicense{License: issuedOn(1, license("older", feature("cad", 10)))})
			continue
		}
		w.wait(time.Minute)
		w.equal("warnings about the removal", len(w.Freeze().RemovalWarnings(removal)), 1)
		w.must(removal)
		w.equal("seats", w.pool("cad").Total, 10)
	}
}

func TestInstallingARevocationFileRemovesTheRevokedLicense(t *testing.T) {
	for _, final := range []bool{false, true} {
		w := newWorld(t)
		order, revocation := signedBy(issuedOn(1, license("order", feature("cad", 1))), 1), issuedOn(2, license("order"))
		revocation.Revoked, revocation.Final = true, final
		w.replace(order)
		w.must(checkout(1, "cad", 1))
		w.mustRefuse(lease.Invalid, lease.InstallLicense{License: signedBy(revocation, 1)})
		w.replace(signedBy(revocation, 1))
		w.must(lease.InstallLicense{License: signedBy(revocation, 1)})
		w.mustRefuse(lease.NoFeature, checkout(2, "cad", 1))
		w.equal("running leases", len(w.must(lease.Renew{Session: session(1)}).Leases), 1)
		w.equal("the revocation is final", w.Freeze().Revocations("")[0].Final, final)
		if final {
			w.mustRefuse(lease.Forbidden, lease.InstallLicense{License: order})
			order = signedBy(issuedOn(3, order), 1)
		}
		w.equal("warnings", len(w.Freeze().InstallWarnings(&order)) > 0, !final)
		w.replace(order)
		w.equal("revocations", len(w.Freeze().Revocations("")), 0)
	}
}

func TestSeatCannotBeBorrowedPastTheDateOnWhichItsLicenseIsSuperseded(t *testing.T) {
	w := newWorld(t)
	w.must(newBorrowKey("k1"))
	w.replace(issuedOn(1, license("old", borrowable("cad", 10, 24))))
	successor := feature("mesh", 1)
	successor.Supersedes = []string{"cad"}
	successor.Start = startDate + lease.Date(time.Hour.Milliseconds())
	final := issuedOn(2, license("new", successor))
	final.Final = true
	w.replace(final)
	w.must(lease.RemoveLicense{Tenant: "default", ID: "new"})

	w.mustRefuse(lease.BorrowTooLong, borrow(1, "cad", 2*time.Hour))
	w.must(borrow(2, "cad", 30*time.Minute))
}
