package license

import (
	"slices"
	"strings"
	"testing"
)

// FuzzRequest checks that a license that is signed for a request is valid, and is bound either to one cluster or to machines
// that the request names. No request may result in a license that works everywhere.
func FuzzRequest(f *testing.F) {
	cluster, machine := string(Request(oneKey, "c1")), string(MachineRequest(someMachine, "acme"))
	for _, request := range []string{
		cluster, machine, cluster + machine, cluster + string(Request(otherKey, "c2")), cluster[:len(cluster)-3], machine[:len(machine)-3],
		"Sent from machine-Learning-01\n> " + strings.ReplaceAll(cluster, "\n", "\r\n> "),
		strings.Join(strings.Split(machine, ""), "\x00"), // UTF-16
		strings.Join(machineCodes(MaxMachines), ", "), strings.Join(machineCodes(MaxMachines+1), ", "),
	} {
		f.Add([]byte(request))
	}
	signer, trusted := keyPair(f, "acme")
	f.Fuzz(func(t *testing.T, request []byte) {
		file, err := signFor([]byte(order), request, signer)
		if err != nil {
			if CodeOf(err) == "" || strings.ContainsAny(err.Error(), "\r\n\x1b\x00") {
				t.Errorf("%q is not one line with a code", err)
			}
			return
		}
		l, err := Verify(file, []string{trusted})
		if err != nil {
			t.Fatalf("%v\n%s", err, file)
		}
		if (l.Cluster == "") == (len(l.Machines) == 0) {
			t.Errorf("the license is bound to cluster %q and to machines %q", l.Cluster, l.Machines)
		}
		if key, _ := ParseRequest(request); key != l.Cluster {
			t.Errorf("the request is from cluster %q, but the license is for %q", key, l.Cluster)
		}
		text := strings.ReplaceAll(string(request), "\x00", "")
		for _, name := range slices.Concat(l.Machines, []string{l.Cluster}) {
			if !strings.Contains(text, name) {
				t.Errorf("%q was not requested", name)
			}
		}
	})
}
