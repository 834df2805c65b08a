package lease_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	licensefile "github.com/seatkeeper/seatkeeper/lease/license"
)

var (
	guideEntries = regexp.MustCompile("(?s)```text\n(.*?)```")
	guideRow     = regexp.MustCompile(`(?m)^\| (\d{4}-\d\d-\d\d) \|.*$`)
)

// Each case installs its file on the day of its first row, while ten programs run. The test then writes each row from the ledger.
func TestWorkedCasesOfTheLicenseGuideAreTrue(t *testing.T) {
	page, err := os.ReadFile("../docs/administer/licenses.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Four worked cases\n")
	section, _, _ = strings.Cut(section, "\n## ")
	cases := strings.Split(section, "\n### ")
	if len(cases) != 5 {
		t.Fatalf("found %d cases", len(cases)-1)
	}
	for _, text := range cases[1:] {
		title, _, _ := strings.Cut(text, "\n")
		t.Run(title, func(t *testing.T) {
			rows := guideRow.FindAllStringSubmatch(text, -1)
			if len(rows) == 0 {
				t.Fatal("the case has no table")
			}
			w := newWorld(t)
			w.turnTo(rows[0][1])
			w.installFromGuide("old", "2026-01-01", cases[0])
			for n := range byte(10) {
				w.must(checkout(n+1, "cad", 1))
			}
			w.installFromGuide("new", rows[0][1], text)
			for _, row := range rows {
				w.turnTo(row[1])
				w.equal("row", fmt.Sprintf("| %s | %s |", row[1], w.guideCells()), row[0])
			}
		})
	}
}

// turnTo moves the calendar to noon of a day. Cluster time stands still, so that the programs need no heartbeats.
func (w *world) turnTo(day string) {
	date, err := time.Parse(time.DateOnly, day)
	if err != nil {
		w.t.Fatal(err)
	}
	w.restartOn(lease.DateOf(date.Add(12 * time.Hour)))
}

func (w *world) installFromGuide(id, issued, text string) {
	header := fmt.Sprintf("seatkeeper-license/1\nlicense: %s\nvendor: acme\ntenant: default\ncluster: any\nissued: %s\n\n", id, issued)
	l, err := licensefile.Parse([]byte(header + guideEntries.FindStringSubmatch(text)[1] + "serial: " + id + "\nshare: none\n"))
	if err != nil {
		w.t.Fatal(err)
	}
	w.must(lease.InstallLicense{License: l})
}

// guideCells returns the seats, the running programs, the excess seats, and what one more program gets.
func (w *world) guideCells() string {
	var seats, programs []string
	over := 0
	for _, p := range w.Pools("") {
		if p.Draw.Of != "" {
			continue // a component repeats the figures of its suite
		}
		if p.Total > 0 {
			seats = append(seats, fmt.Sprintf("%d of `%s` %s", p.Total, p.Feature, p.Version))
		}
		if p.InUse > 0 {
			programs = append(programs, fmt.Sprintf("%d on `%s` %s", p.InUse, p.Feature, p.Version))
		}
		over += p.OverUse
	}
	next := "Denied"
	if w.backup().Apply(1<<20, checkout(11, "cad", 1)).Refusal == nil {
		next = "Starts"
	}
	return fmt.Sprintf("%s | %s | %d | %s", strings.Join(seats, ", "), strings.Join(programs, ", "), over, next)
}
