package license

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
)

const (
	someMachineID = "0123456789abcdef0123456789abcdef"
	// someMachine was computed with Python's hmac and zlib. A change would invalidate every signed machine license.
	someMachine = "machine-2K0AJl_wowLXIke80paVQ-gQCEM"

	order = `seatkeeper-license/1
license: order-1
vendor: acme
tenant: default
customer: Müller
cluster: any
issued: 2026-02-10

feature: draw
version: 2
count: 64
expiry: 2026-12-31
serial: 1
`
)

func machineOrder(codes ...string) string {
	return strings.Replace(order, "issued:", "machine: "+strings.Join(codes, "\nmachine: ")+"\nissued:", 1)
}

func machineCodes(n int) (codes []string) {
	for i := range n {
		codes = append(codes, MachineCode(fmt.Sprint("id", i), "acme"))
	}
	return codes
}

func TestMachineCodeIsStableAndDiffersByMachineAndVendor(t *testing.T) {
	if got := MachineCode(strings.ToUpper(someMachineID)+"\n", "acme"); got != someMachine {
		t.Errorf("got %s, want %s", got, someMachine)
	}
	for _, other := range []string{MachineCode(someMachineID, "zeta"), MachineCode("1"+someMachineID[1:], "acme")} {
		if other[:16] == someMachine[:16] {
			t.Errorf("%s resembles %s", other, someMachine)
		}
	}
}

func TestSigningRefusesEveryMistypedMachineCode(t *testing.T) {
	signer, _ := keyPair(t, "acme")
	wrong := []string{MachineCode(someMachineID, "Acme"), strings.ToLower(someMachine)}
	for i := len(machinePrefix); i < len(someMachine); i++ {
		before, char, after := someMachine[:i], someMachine[i:i+1], someMachine[i+1:]
		wrong = append(wrong, before+after, before+char+char+after, before[:i-1]+char+before[i-1:]+after)
		for c := byte('!'); c <= '~'; c++ {
			wrong = append(wrong, before+string(c)+after)
		}
	}
	for _, code := range wrong {
		if code == someMachine {
			continue
		}
		if _, err := signFor([]byte(order), []byte(code), signer); CodeOf(err) != BadSyntax {
			t.Errorf("request %s: %v", code, err)
		}
		if _, err := Sign([]byte(machineOrder(code)), signer); CodeOf(err) != BadSyntax {
			t.Errorf("document with %s: %v", code, err)
		}
	}
}

func TestMachineLicenseHasOnlyTermsThatNeedNoServer(t *testing.T) {
	document := machineOrder(machineCodes(4)...)
	const pack = "package: all\nversion: 1\nexpiry: never\nserial: 2\ncomponent: cad:1:8\n"
	l, err := Parse([]byte(document + "start: 2026-03-01\ntz: +01:00\ngrace: 3 days\nend-at-expiry: yes\nvariant: pro\n#@attribute: SN=1\n" + pack + "count: 8\n"))
	if err != nil || !slices.Equal(l.Machines, machineCodes(4)) {
		t.Fatalf("%v, %v", l.Machines, err)
	}
	again, err := Parse(Format(l))
	if err != nil {
		t.Fatal(err)
	}
	sameLicense(t, again, l)

	refused := map[string]string{
		"65 seats":           strings.Replace(document, "count: 64", "count: 65", 1),
		"72 component seats": document + pack + "count: 9\n",
		"suite":              document + strings.Replace(pack, "package", "suite", 1) + "count: 1\n",
		"cluster":            strings.Replace(document, "cluster: any", "cluster: c1", 1),
		"final":              strings.Replace(document, "issued:", "final: yes\nissued:", 1),
		"revocation":         document[:strings.Index(document, "feature:")] + "revoked: yes\n",
	}
	for _, term := range []string{"profile: lan", "share: none", "tokens: 1 of units", "overdraft: 1", "borrow: 1h", "linger: 1m", "idle-floor: 1m",
		"min-checkout: 1m", "max-lease-time: 1h", "#@borrow-reclaim: off", "issued: 2026-01-01", "supersedes: draw", "named-users: yes"} {
		refused[term] = document + term + "\n"
	}
	for name, text := range refused {
		if _, err := Parse([]byte(text)); CodeOf(err) != BadSyntax || !strings.Contains(err.Error(), "machine license") {
			t.Errorf("%s: %v", name, err)
		}
	}
	for want, codes := range map[string][]string{"at most 4": machineCodes(5), "twice": {someMachine, someMachine}} {
		if _, err := Parse([]byte(machineOrder(codes...))); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v", codes, err)
		}
	}
}

func TestSigningFindsMachineCodesInRequestsEmailsAndErrors(t *testing.T) {
	signer, _ := keyPair(t, "acme")
	request := string(MachineRequest(someMachine, "acme"))
	forms := resaved(t, request)
	forms["bare code"] = someMachine
	forms["quoted twice"] = "Is it machine-independent?\n> > " + strings.ReplaceAll(request+request, "\n", "\n> > ")
	forms["error message"] = "draw: no license (see /etc/machine-id); this machine’s code is\n" + someMachine + "."
	want := signed(t, machineOrder(someMachine), signer)
	for how, form := range forms {
		for _, document := range []string{order, machineOrder(someMachine)} {
			if got, err := signFor([]byte(document), []byte(form), signer); !bytes.Equal(got, want) {
				t.Errorf("%s: %v\n%s", how, err, got)
			}
		}
	}

	cluster := string(Request(oneKey, "c1"))
	if _, err := signFor([]byte(order), []byte("Sent from machine-Learning-01\n"+cluster), signer); err != nil {
		t.Errorf("a cluster's request that mentions a host: %v", err)
	}
	for want, c := range map[string]struct{ document, request string }{
		"both a cluster and a machine": {order, request + cluster},
		"at most 4":                    {order, strings.Join(machineCodes(5), " ")},
		"mistyped":                     {order, request + machineCodes(1)[0][:25]},
		"not in a request":             {machineOrder(machineCodes(1)...), request},
		"is from a machine":            {strings.Replace(order, "any", "c1", 1), request},
		"line 14, column 1":            {order + "borrow: 1h\n", request},
	} {
		if _, err := signFor([]byte(c.document), []byte(c.request), signer); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestMachineLicenseIsValidOnlyOnItsMachines(t *testing.T) {
	l, err := Parse([]byte(machineOrder(machineCodes(2)...)))
	if err != nil {
		t.Fatal(err)
	}
	today := day(2026, 6, 1)
	wantCode(t, CheckMachine(l, machineCodes(2)[1], today), "")
	wantCode(t, CheckMachine(l, machineCodes(2)[1], day(2027, 1, 1)), Expired)
	wantCode(t, CheckMachine(l, someMachine, today), WrongMachine)
	wantCode(t, CheckInstall(l, "c1", today, nil), MachineOnly)
}

func TestEverySingleByteChangeInvalidatesAMachineLicense(t *testing.T) {
	signer, trusted := keyPair(t, "acme")
	file := signed(t, machineOrder(someMachine), signer)
	for at := range bytes.Index(file, []byte(signatureMark)) {
		for difference := 1; difference < 256; difference++ {
			if testing.Short() && difference&(difference-1) != 0 {
				continue
			}
			changed := bytes.Clone(file)
			changed[at] ^= byte(difference)
			// A tab instead of a space is repaired, which restores the signed text.
			if l, err := Verify(changed, []string{trusted}); err == nil && !bytes.Equal(l.Text, file) {
				t.Fatalf("accepted with byte %d changed to %q", at, changed[at])
			}
		}
	}
}

func TestMachineLicenseWithTwoSignaturesSurvivesEditorsAndEmail(t *testing.T) {
	signer, trusted := keyPair(t, "acme")
	newSigner, _ := keyPair(t, "acme")
	twice, err := AddSignature(signed(t, machineOrder(someMachine), signer), newSigner)
	if err != nil {
		t.Fatal(err)
	}
	file := string(twice)
	forms := resaved(t, file)
	forms["wrapped signature lines"] = strings.ReplaceAll(file, "— acme ", "— acme\r\n")
	forms["hyphens for em dashes"] = strings.ReplaceAll(file, "—", "-")
	for how, form := range forms {
		if l, err := Verify([]byte(form), []string{trusted}); err != nil || string(l.Text) != file {
			t.Errorf("%s: %v\n%s", how, err, l.Text)
		}
	}
}
