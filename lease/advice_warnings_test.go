package lease_test

import (
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestInstallWarnsOfLikelyMistakesInALicense(t *testing.T) {
	cad := feature("cad", 5)
	superseding := func(e lease.Entitlement) lease.Entitlement {
		e.Supersedes = []string{"cad"}
		return e
	}
	cores := func(value string) lease.Entitlement {
		e := cad
		e.Attributes = []string{"CORES=" + value}
		return e
	}
	nextYear, thisYear := cores("64"), cores("2")
	thisYear.Expiry = startDate + 1000
	nextYear.Start = thisYear.Expiry
	first := func(ents ...lease.Entitlement) lease.License { return issuedOn(1, license("first", ents...)) }
	renewal := func(ents ...lease.Entitlement) lease.License { return issuedOn(2, license("first", ents...)) }
	second := func(ents ...lease.Entitlement) lease.License { return issuedOn(2, license("second", ents...)) }

	for name, c := range map[string]struct {
		installed, next lease.License
		warning         string
	}{
		"a dropped key":                  {signedBy(first(cad), 1, 2), signedBy(renewal(cad), 2), "not signed with " + oldKey + ","},
		"an added key":                   {signedBy(first(cad), 1), signedBy(renewal(cad), 1, 2), ""},
		"a key dropped by supersession":  {signedBy(first(cad), 1), signedBy(second(superseding(cad)), 2), "not signed with " + oldKey},
		"another key on a second order":  {signedBy(first(cad), 1), signedBy(second(cad), 2), ""},
		"a dropped binding":              {boundAndSigned(first(cad)), signedBy(renewal(cad), 1), "not bound"},
		"an added binding":               {signedBy(first(cad), 1), boundAndSigned(renewal(cad)), ""},
		"another vendor's license":       {boundAndSigned(first(cad)), ofZeta(renewal(cad)), ""},
		"a superseded edition":           {first(variant("standard", cad)), second(superseding(variant("pro", cad))), `cad (edition "standard", license first)`},
		"a replaced edition":             {signedBy(first(variant("basic", cad)), 1), signedBy(renewal(variant("pro", cad)), 1), `cad (edition "basic", license first)`},
		"an edition that is renewed":     {first(variant("pro", cad)), second(superseding(variant("pro", cad))), ""},
		"different attributes":           {first(cores("2")), second(cores("64")), "different attributes"},
		"replaced attributes":            {signedBy(first(cores("2")), 1), signedBy(renewal(cores("64")), 1), ""},
		"attributes of successive years": {first(thisYear), second(nextYear), ""},
		"attributes of two variants":     {first(cores("2")), second(variant("big", cores("64"))), ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.replace(c.installed)
			got := strings.Join(w.Freeze().InstallWarnings(&c.next), "\n")
			if (got == "") != (c.warning == "") || !strings.Contains(got, c.warning) {
				t.Errorf("got the warnings %q, want %q", got, c.warning)
			}
		})
	}
}
