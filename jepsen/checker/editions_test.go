package checker

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// installEditionsCmd returns a command that licenses two editions of cad: basic as version major.1 and pro as version major.2.
func installEditionsCmd(major string, basic, pro int) history.Command {
	return history.Command{Kind: history.KindInstall, License: &history.LicenseFile{Entitlements: []history.Entitlement{
		{Feature: "cad", Version: major + ".1", Serial: "basic", Count: basic},
		{Feature: "cad", Version: major + ".2", Serial: "pro", Count: pro},
	}}}
}

func checkoutVersionCmd(id uint64, user, version string) history.Command {
	c := checkoutCmd(id, user, int(id))
	c.Result.Leases[0].Version = version
	return c
}

func deniedEditionCmd(name string) history.Command {
	return history.Command{Kind: history.KindCheckout, Items: []history.Item{{Feature: "cad", Variant: name, Count: 1}}, Result: history.CommandResult{Reason: "no_seats"}}
}

func TestSeatsOfEachEditionAreCountedAcrossLicenseRenewals(t *testing.T) {
	downgrade := installEditionsCmd("2", 1, 1)
	for name, c := range map[string]struct {
		then []any
		want Result
	}{
		"the excess drains":           {[]any{downgrade, deniedEditionCmd("pro"), checkoutVersionCmd(3, "cy", "2.1"), checkinCmd(1, "ann"), checkinCmd(2, "bob"), checkoutVersionCmd(4, "di", "2.2")}, Valid},
		"the new version is granted":  {[]any{downgrade, checkinCmd(1, "ann"), checkoutVersionCmd(3, "cy", "2.2")}, Invalid},
		"the other edition is denied": {[]any{downgrade, deniedEditionCmd("basic")}, Invalid},
		"no renewal has fewer seats":  {[]any{installEditionsCmd("2", 1, 2), deniedEditionCmd("pro")}, Unknown},
	} {
		t.Run(name, func(t *testing.T) {
			start := []any{installEditionsCmd("1", 1, 2), checkoutVersionCmd(1, "ann", "1.2"), checkoutVersionCmd(2, "bob", "1.2")}
			r := rulesRun(t, nil, append(start, c.then...)...)
			r.Editions = "cad"
			if got := CheckEditions(r); got.Result != c.want {
				t.Errorf("got %+v, want %v", got, c.want)
			}
		})
	}
}

func TestGrantOfAHeldSeatNumberIsAViolationUnlessARenewalHasMovedItsLease(t *testing.T) {
	for between, violates := range map[string]bool{"1": true, "2": false} {
		second := checkoutVersionCmd(2, "bob", "1.2")
		second.Result.Leases[0].Seats = []int{1}
		r := rulesRun(t, nil, installEditionsCmd("1", 1, 2), checkoutVersionCmd(1, "ann", "1.2"), installEditionsCmd(between, 1, 2), installEditionsCmd("1", 1, 2), second)
		r.Editions = "cad"
		if got := CheckBorrowed(r); (got.Result == Invalid) != violates {
			t.Errorf("with version %s in between: got %+v", between, got)
		}
	}
}
