//go:build unix

package mirror

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/mirror/report"
)

// convert runs an example script as a mirror does, with a shell command as the status command. It describes the pools.
func convert(t *testing.T, script, status string) (string, error) {
	data, err := runReportCommand(t.Context(), &config.Mirror{Format: string(report.List),
		Command: []string{"../../../../deploy/examples/mirror/" + script, "sh", "-c", status}})
	if err != nil {
		return "", err
	}
	r, err := report.Parse(report.List, data, nil, time.Now())
	if err != nil {
		t.Fatalf("%s: %v:\n%s", script, err, data)
	}
	var pools []string
	for _, p := range r.Pools {
		text := fmt.Sprintf("%s %d", p.Feature, p.Total)
		for _, h := range p.Holders {
			text += fmt.Sprintf(" %s=%d", h.Name(), h.Count)
		}
		pools = append(pools, text)
	}
	slices.Sort(pools)
	return strings.Join(pools, "; "), nil
}

// The samples follow the layout of each server's status. They are not the output of real servers.
func TestExampleScriptsConvertTheStatusOfOtherServersToAList(t *testing.T) {
	for script, want := range map[string]string{
		"lmx":    "mesh 5 bob@example.com@ws3=1; units 90000 ann@ws1.example.com=21000 Lab_User@ws2=19000 unlisted@unknown=6000",
		"dsls":   "CAD 3 bob@ws3=1; IDL 4; SIM 150 ann@cn01=12 Lab_User@cn02=8 unlisted@unknown=5",
		"lsdyna": "LS-DYNA 144 ann@cn01.example.com=64 bob@cn02=32 eve@ws5=4; OPTIMIZER 8 unlisted@unknown=2",
	} {
		for _, printer := range []string{"cat", `awk '{ print $0 "\r" }'`} {
			if got, err := convert(t, script, printer+" testdata/"+script+".txt"); got != want {
				t.Errorf("%s, %s: %v\n got %s\nwant %s", script, printer, err, got, want)
			}
		}
	}
}

func TestExampleScriptsFailIfTheStatusCommandFailsOrNothingIsRecognized(t *testing.T) {
	for script, other := range map[string]string{"lmx": "dsls", "dsls": "lsdyna", "lsdyna": "lmx"} {
		sample := " testdata/" + script + ".txt"
		for status, want := range map[string]string{
			"true":                           "status lists no",
			"echo cannot connect to lic1":    "status lists no",
			"head -n 4" + sample:             "status lists no",
			"cat testdata/" + other + ".txt": "status lists no",
			"cat" + sample + "; exit 3":      "exit status 3",
		} {
			if got, err := convert(t, script, status); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s, %s: got %q and %v, want an error with %q", script, status, got, err, want)
			}
		}
	}
	if got, err := convert(t, "dsls", "sed s/,50,0,/,many,0,/ testdata/dsls.txt"); err == nil || !strings.Contains(err.Error(), "line 9") {
		t.Errorf("a row without a count: got %q and %v", got, err)
	}
}
