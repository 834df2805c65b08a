package history_test

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// workOneDay lets some people use a seat at the end of a day, and denies them another feature. All their names begin with the prefix.
func workOneDay(site *simulated.Site, prefix string, people int) {
	site.Pass(day - 2*time.Hour)
	for _, pause := range []time.Duration{time.Hour, time.Hour} {
		for i := range people {
			name := fmt.Sprint(prefix, "-", i)
			who := lease.Principal{User: name, Host: name + "-desk", Display: name + "-tty", VendorDefined: name, Project: "bridge"}
			c := site.Checkout("cad", 1, who)
			c.InstanceID = name
			site.Apply(c)
			site.ApplyAfter(time.Second, simulated.CheckIn(c))
			site.Apply(site.Checkout("cad", 11, who))
		}
		site.Pass(pause - time.Duration(people)*time.Second)
	}
}

// namesOnDisk closes the node, and counts the names with the prefix "gone" in its files.
func (n *node) namesOnDisk() (count int) {
	n.close()
	for _, path := range must(filepath.Glob(filepath.Join(n.dir, "*"))) {
		data := must(os.ReadFile(path))
		found := regexp.MustCompile(`gone\d*-`).FindAllIndex(data, -1)
		count += len(found)
	}
	return count
}

func (n *node) keys(by hv1.Part) []string {
	return slices.Sorted(maps.Keys(must(n.read(by)).totals))
}

func TestDeletedHistoryIsOverwritten(t *testing.T) {
	site := simulated.NewSite("c1", monday)
	nodes := map[string]*node{
		"summary_days": open(t, site, history.Config{Retention: history.Retention{RecordDays: 3, SummaryDays: 3}}),
		"name_days":    open(t, site, history.Config{Retention: history.Retention{NameDays: 3}}),
	}
	installLicense(site)
	days, people := 20, 600
	if testing.Short() {
		days, people = 6, 150
	}
	for i := range days {
		prefix := fmt.Sprint("gone", i)
		if i >= days-3 {
			prefix = fmt.Sprint("kept", i)
		}
		workOneDay(site, prefix, people/(1+i%4))
		for _, n := range nodes {
			n.maintain()
		}
	}
	for setting, n := range nodes {
		if count := n.namesOnDisk(); count > 0 {
			t.Errorf("%s: the files have %d deleted names", setting, count)
		}
	}
}

func TestExpiredNamesKeepTheirTotalsAndDoNotComeBack(t *testing.T) {
	site := simulated.NewSite("c1", monday)
	full := open(t, site, history.Config{})
	upgraded := open(t, site, history.Config{})
	installLicense(site)
	for _, prefix := range []string{"gone", "gone", "kept", "kept"} {
		workOneDay(site, prefix, 2)
	}
	site.Pass(3 * time.Hour)
	full.maintain()
	upgraded.maintain()
	upgraded.close()

	setting := history.Retention{NameDays: 2}
	upgraded = open(t, site, history.Config{Dir: upgraded.dir, Retention: setting})
	joined := open(t, site, history.Config{Retention: setting})
	site.Pass(0)
	upgraded.maintain()
	for _, path := range must(filepath.Glob(filepath.Join(upgraded.dir, "*.db"))) {
		if bytes.Contains(must(os.ReadFile(path)), []byte("gone-")) {
			t.Error("the database file of the running node has expired names")
		}
	}
	upgraded.close()
	switchedOff := open(t, site, history.Config{Dir: upgraded.dir})
	site.Pass(0)

	for name, n := range map[string]*node{"a new node": joined, "a node that no longer has the setting": switchedOff} {
		n.fetch(full)
		users := must(n.read(hv1.Part_PART_USER))
		if got := fmt.Sprint(n.keys(hv1.Part_PART_USER), n.keys(hv1.Part_PART_HOST), n.keys(hv1.Part_PART_PROJECT)); got !=
			"[cad (expired) cad kept-0 cad kept-1] [cad (expired) cad kept-0-desk cad kept-1-desk] [cad bridge]" {
			t.Errorf("%s has the totals %s", name, got)
		}
		if total := users.totals["cad (expired)"]; total.GetCheckouts() != 8 || total.GetCharged() != 8000 {
			t.Errorf("%s: the total of the expired names is %v", name, total)
		}
		if got, want := n.contents().totals["cad "].String(), full.contents().totals["cad "].String(); got != want {
			t.Errorf("%s: the feature's total is %s, want %s", name, got, want)
		}
		if parts := n.fetch(full); parts > 0 {
			t.Errorf("%s fetches %d parts again", name, parts)
		}
		if earliest := must(n.LogState(t.Context(), history.Source{}, 0)).Earliest; earliest != lease.DateOf(monday.Add(2*day)) {
			t.Errorf("%s accepts a log from %v", name, earliest.Time())
		}
		if count := n.namesOnDisk(); count > 0 {
			t.Errorf("%s has %d expired names in its files", name, count)
		}
	}
}

func TestJumpOfTheCalendarExpiresNoName(t *testing.T) {
	site := simulated.NewSite("c1", monday)
	n := open(t, site, history.Config{Retention: history.Retention{NameDays: 2}})
	installLicense(site)
	workOneDay(site, "kept", 1)
	site.Outage(365 * day)
	site.Pass(time.Hour)
	n.maintain()
	if got := fmt.Sprint(n.keys(hv1.Part_PART_USER)); got != "[cad kept-0]" {
		t.Errorf("the totals are %s", got)
	}
}
