package license

import (
	"reflect"
	"slices"
	"testing"
)

// FuzzMachineLicense checks that an accepted machine license is within its limits and survives a round trip. No cluster may
// install it, and it must be valid on no machine that it does not name.
func FuzzMachineLicense(f *testing.F) {
	signer, _ := keyPair(f, "acme")
	several := machineOrder(machineCodes(MaxMachines)...)
	for _, document := range []string{
		machineOrder(someMachine),
		several + "start: 2026-03-01\ntz: +01:00\ngrace: 3 days\nend-at-expiry: yes\nvariant: pro\n#@attribute: SN=1\n",
		several + "package: all\nversion: 1\nexpiry: never\nserial: 2\ncomponent: cad:1:8\ncount: 8\n",
	} {
		f.Add([]byte(document))
		f.Add(signed(f, document, signer))
	}
	f.Add([]byte(several + "borrow: 1h\n"))
	f.Add([]byte(several + "package: all\nversion: 1\nexpiry: never\nserial: 2\ncomponent: cad:1:8\ncount: 9\n"))
	f.Add([]byte(machineOrder(machineCodes(MaxMachines + 1)...)))
	f.Fuzz(func(t *testing.T, file []byte) {
		l, err := Parse(file)
		if err != nil {
			if l, _, err = Inspect(file); err != nil {
				checkRefusal(t, err)
				return
			}
		}
		if len(l.Machines) == 0 {
			return // FuzzParse covers floating licenses
		}
		checkLimits(t, l)
		if len(l.Machines) > MaxMachines || l.Cluster != "" || l.Final || l.Revoked {
			t.Errorf("header of a machine license: %+v", l)
		}
		for _, e := range l.Entitlements {
			seats := []int{e.Count}
			for _, c := range e.Package.Components {
				seats = append(seats, e.Count*c.Count)
			}
			if slices.Max(seats) > MaxMachineSeats {
				t.Errorf("too many seats: %+v", e)
			}
		}
		wantCode(t, CheckInstall(l, "c1", l.Issued, nil), MachineOnly)
		wantCode(t, CheckMachine(l, MachineCode("unlicensed", l.Vendor), l.Issued), WrongMachine)
		for _, code := range l.Machines {
			if err := CheckMachine(l, code, l.Issued); CodeOf(err) == WrongMachine {
				t.Error(err)
			}
		}
		text := Format(l)
		if len(text) > MaxFileBytes {
			return // Format adds default values
		}
		again, err := Parse(text)
		if err != nil || !slices.Equal(again.Machines, l.Machines) || !reflect.DeepEqual(again.Entitlements, l.Entitlements) {
			t.Errorf("round trip: %v\n%+v\n%+v", err, again, l)
		}
	})
}
