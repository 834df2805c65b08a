package report

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	utf16 "golang.org/x/text/encoding/unicode"

	"github.com/seatkeeper/seatkeeper/lease"
)

var (
	zone = time.FixedZone("", -5*3600)
	now  = time.Date(2026, 3, 2, 10, 0, 0, 0, zone)
)

const triad = "27000@old-a,27000@old-b,27000@old-c"

var samples = map[Format][]string{
	Lmstat: {
		triad + "/acme/flow/<=2026.0 50 ends:50@2028-01-01 ann@ws-01.example.com=4 bob@ws-02=1 müller@LAPTOP7=16 tina@cn01=2 " +
			"reserved:group:design=2 reserved:host:lab-1=1 queued:eve@ws-03:2026.0=30",
		triad + "/acme/shared/ 3 ann@ws-01=1 bob@ws-02=1",
		triad + "/acme/hidden/1.0 9 ends:9@never unlisted=3 reserved::=2",
		triad + "/acme/overdrawn/ 1 dan@ws-04=2",
		"27000@other/acme/flow/<=2026.0 1 dan@ws-04=1",
	},
	Rlmstat: {
		"old-r/acme/paint/2025.0 10 ends:10@2028-01-01 ann@ws-01=3 bob@corp@ws-02=1 reserved::=2",
		"old-r/acme/paint/2026.0 2 ends:2@never render farm@cn01=1",
		"old-r/acme/sculpt/1.0 1 ends:1@never",
	},
	List: {"//crash/ 64 ann@cn01=16 ann@cn01=16 bob@cn02=8"},
}

func sample(t testing.TB, f Format) string {
	data, err := os.ReadFile("testdata/" + string(f) + ".txt")
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// summary describes each pool as "SERVER/VENDOR/FEATURE/VERSION TOTAL DETAILS", followed by each server that is down.
func summary(r *Report) (all []string) {
	for _, p := range r.Pools {
		s := fmt.Sprintf("%s/%s/%s/%s", p.Server, p.Vendor, p.Feature, p.Version)
		if p.Highest != "" {
			s += "<=" + p.Highest
		}
		s += fmt.Sprint(" ", p.Total)
		for _, e := range p.Ends {
			s += fmt.Sprintf(" ends:%d@%s", e.Seats, strings.Replace(e.At.Format(time.DateOnly), "0001-01-01", "never", 1))
		}
		for _, h := range p.Holders {
			s += fmt.Sprintf(" %s=%d", h.Name(), h.Count)
		}
		for _, r := range p.Reservations {
			s += fmt.Sprintf(" reserved:%s:%s=%d", r.Type, r.Name, r.Seats)
		}
		for _, w := range p.Queue {
			s += fmt.Sprintf(" queued:%s@%s:%s=%d", w.User, w.Host, w.Version, w.Count)
		}
		all = append(all, s)
	}
	for _, f := range r.Failures {
		all = append(all, "down "+f.Server)
	}
	return all
}

// parse parses a license server's status report, and fails the test if the parser does not understand every line.
func parse(t *testing.T, text string) *Report {
	t.Helper()
	r, err := Parse(Guess([]byte(text)), []byte(text), nil, now)
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range r.Lines {
		if l.Fate == NotUnderstood || l.Becomes == "" {
			t.Errorf("%+v", l)
		}
	}
	return r
}

func expect(t *testing.T, text string, want ...string) {
	t.Helper()
	if got := summary(parse(t, text)); !slices.Equal(got, want) {
		t.Errorf("got:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestEachStatusReportFormatIsParsedInEachTextEncoding(t *testing.T) {
	for format, want := range samples {
		text := sample(t, format)
		crlf := strings.ReplaceAll(text, "\n", "\r\n")
		ansi, _ := charmap.Windows1252.NewEncoder().String(crlf)
		wide, _ := utf16.UTF16(utf16.LittleEndian, utf16.UseBOM).NewEncoder().String(crlf)
		forms := map[string]string{"UTF-8": text, "Windows-1252": ansi, "UTF-16": wide}
		if format != List {
			forms["listed twice"] = text + text
		}
		for form, data := range forms {
			t.Run(string(format)+"/"+form, func(t *testing.T) { expect(t, data, want...) })
		}
	}
}

// The following functions build the parts of an lmstat report.

func server(name string) string { return "-------------\nLicense server status: " + name + "\n" }

func daemon(name string) string { return name + ": UP v11.19.0\nFeature usage info:\n" }

func header(total, inUse int) string {
	return fmt.Sprintf("Users of f:  (Total of %d licenses issued;  Total of %d licenses in use)\n", total, inUse)
}

func terms(version, vendor, expiry string) string {
	return fmt.Sprintf("  \"f\" v%s, vendor: %s, expiry: %s\n  floating license\n", version, vendor, expiry)
}

func holder(names string) string { return names + " (v1.0) (s/1 101), start Mon 3/2 8:00\n" }

func part(version string, total, inUse, queued, reserved int) string {
	return fmt.Sprintf(`Feature "f" v%s, vendor: acme, expiry: permanent(no expiration date) (Total of %d licenses issued; `+
		"Total of %d floating non-reserved licenses in use)\n(Total of %d users queued; Total of %d licenses reserved)\n", version, total, inUse, queued, reserved)
}

const (
	note     = "NOTE: lmstat -i does not give information from the server,\n but only reads the license file.\n"
	oldTable = note + "Feature Version #licenses Expires Vendor\n_______ _______ _________ _______ ______\n"
	newTable = note + "Feature Version #licenses Vendor Expires\n_______ _______ _________ ______ _______\n"
	rlmPools = "acme license pool status on r (port 40100)\n"
	rlmUsage = "acme license usage status on r (port 40100)\n"
)

func TestParseBuildsPoolsFromEachLayoutOfALicenseServerStatusReport(t *testing.T) {
	for _, c := range []struct{ name, text, want string }{
		{"reservations are not in use", header(9, 7) + holder("ann a a") + "3 RESERVATIONs for USER batch (s/1)\n1 RESERVATION for HOST_GROUP farm (s/1)\n" +
			"1 RESERVATION for USER batch (s/1)\n1 RESERVATION for PROJECT big bridge (s/1)",
			"//f/ 9 ann@a=1 reserved:user:batch=4 reserved:host_group:farm=1 reserved:project:big bridge=1"},
		{"a header without the reservations", header(9, 1) + holder("ann a a") + "3 RESERVATIONs for USER batch (s/1)", "//f/ 9 ann@a=1 reserved:user:batch=3"},
		{"overuse does not raise the total", header(5, 7), "//f/ 5 unlisted=7"},
		{"two servers", server("1@a") + header(5, 3) + server("1@b") + header(5, 2), "1@a//f/ 5 unlisted=3; 1@b//f/ 5 unlisted=2"},
		{"two daemons", daemon("acme") + header(5, 0) + daemon("acme2") + header(2, 1) + terms("9.0", "acme2", "1-jan-0") + holder("ann a a"),
			"/acme/f/ 5; /acme2/f/<=9.0 2 ends:2@never ann@a=1"},
		{"two daemons with one list", "acme: UP v1\n" + daemon("zeta") + header(5, 0) + header(2, 1) + terms("9.0", "acme", "?"), "//f/ 5; /acme/f/<=9.0 2 unlisted=1"},
		{"the table names the vendor", "acme: UP v1\n" + daemon("zeta") + header(5, 0) + oldTable + "f 1.0 4 1-jan-0 acme", "/acme/f/<=1.0 5 ends:5@never"},
		{"a daemon serves another vendor's feature", daemon("acme") + header(5, 1) + terms("1.0", "bought", "?"), "/acme/f/<=1.0 5 unlisted=1"},
		{"the earliest date and the highest version", header(5, 0) + terms("10.0", "acme", "1-jan-0") + terms("9.5", "acme", "04-MAR-2026") + terms("11.a", "acme", "1-jan-2030"),
			"/acme/f/<=10.0 5 ends:5@2026-03-05"},
		{"the table gives the seats of each version", header(9, 4) + terms("2.00", "acme", "1-jan-0") + holder("ann a a") + "1 RESERVATION for USER x (s/1)\n" +
			terms("1.0", "acme", "1-jan-0") + holder("bob b b") + "eve e e 1.0 (v1.0) (s/1 9) queued for 4 licenses\n" + newTable +
			"f 2.0 2 acme permanent(no expiration date)\nf 1.0 4 acme 31-MAY-0\nf 2 1 acme 2-mar-2026\nf 2.0 2 acme 2-mar-2026\nf 3.0 7 acme 1-mar-2026\nf 4.0 0 acme 1-jan-0",
			"/acme/f/1.0 4 ends:4@never bob@b=1 queued:eve@e:1.0=4; /acme/f/2.0 5 ends:3@2026-03-03 ends:2@never ann@a=1 unlisted=1 reserved:user:x=1"},
		{"seats of an unknown version", header(4, 3) + oldTable + "f 1.0 2 1-jan-0 acme\nf 2.0 2 1-jan-0 acme",
			"/acme/f/1.0 2 ends:2@never unlisted=1; /acme/f/2.0 2 ends:2@never unlisted=2"},
		{"a table with an invalid version", header(4, 0) + oldTable + "f 1.0 3 1-jan-0 acme\nf 2.0.1 1 1-jan-2030 acme", "/acme/f/<=1.0 4 ends:1@2030-01-02 ends:3@never"},
		{"one table for two servers", server("1@a") + header(2, 0) + server("1@b") + header(2, 0) + oldTable + "f 1.0 2 1-jan-2030 acme",
			"1@a/acme/f/<=1.0 2; 1@b/acme/f/<=1.0 2"},
		{"a table for each server", server("1@a") + header(2, 0) + oldTable + "f 1.0 2 1-jan-0 acme\n" + server("1@b") + header(2, 0) + oldTable + "f 2.0 2 1-jan-0 acme",
			"1@a/acme/f/1.0 2 ends:2@never; 1@b/acme/f/2.0 2 ends:2@never"},
		{"a table for two daemons", daemon("acme") + header(2, 0) + daemon("zeta") + header(3, 0) + oldTable + "f 1.0 2 1-jan-0 acme\nf 2.0 3 1-jan-0 zeta",
			"/acme/f/1.0 2 ends:2@never; /zeta/f/2.0 3 ends:3@never"},
		{"no user info", part("1.0", 4, 1, 0, 1) + part("2.0", 2, 2, 3, 0) + part("1.0", 4, 0, 0, 1),
			"/acme/f/1.0 8 ends:8@never unlisted=1 reserved::=2; /acme/f/2.0 2 ends:2@never unlisted=2 queued:unlisted@:=3"},
		{"no user info below a header", header(6, 3) + part("1.0", 4, 1, 0, 1) + part("2.0", 2, 1, 0, 0),
			"/acme/f/1.0 4 ends:4@never unlisted=1 reserved::=1; /acme/f/2.0 2 ends:2@never unlisted=1"},
		{"RLM pools of one version", rlmPools + "f v1.0, pool: 1\ncount: 2, # res: 0, inuse: 1, exp: permanent\nf v1.00, pool: 2\ncount: 3, inuse: 1, exp: 2027-01-31",
			"r/acme/f/1.0 5 ends:3@2027-02-01 ends:2@never unlisted=2"},
		{"an RLM version that is not a number", rlmPools + "f v1.2.3\ncount: 2, inuse: 1\n" + rlmUsage + "f v1.2.3: ann@a 1/0 at 02/10 08:12 (handle: 1)", "r/acme/f/ 2 ann@a=1"},
		{"an uncounted RLM version", rlmPools + "f v1\nUNCOUNTED, inuse: 1\nf v2\ncount: 2, inuse: 1\n" + rlmUsage +
			"f v1: ann@a 1/0 at 02/10 08:12 (handle: 1)\nf v2: bob@b 1/0 at 02/10 08:12 (handle: 2)", "r/acme/f/2 2 bob@b=1"},
		{"all RLM seats are reserved", rlmPools + "f v1\ncount: 0, # reservations: 2, inuse: 0", "r/acme/f/1 2 reserved::=2"},
		{"a filled RLM reservation frees no seat", rlmPools + "f v1\ncount: 1, # reservations: 1, inuse: 1\n" + rlmUsage +
			"f v1: ann@a 1/0 at 02/10 08:12 (handle: 1)\n" + strings.Repeat("f v1: bob@b 0/1 at 02/10 08:12 (handle: 2)\n", 2), "r/acme/f/1 2 ann@a=1 bob@b=1"},
		{"a list without a total", "ann a f 2", "//f/ -1 ann@a=2"},
	} {
		t.Run(c.name, func(t *testing.T) { expect(t, c.text, strings.Split(c.want, "; ")...) })
	}
}

func TestParseReportsServersAndDaemonsThatAreDown(t *testing.T) {
	const (
		refused = "Cannot connect to license server system. (-15,570:111 \"Connection refused\")\n"
		down    = "zeta: The desired vendor daemon is down. (-97,121)\n"
		daemons = "Vendor daemon status (on a):\n"
	)
	up, rlmUp := server("1@a")+daemons+daemon("acme")+header(5, 0), "rlm status on r (port 5053), up 1d\n"+rlmPools+"f v1\ncount: 1, inuse: 0\n"
	const pool, rlmPool = "1@a/acme/f/ 5", "r/acme/f/1 1"
	for _, c := range []struct{ name, text, want string }{
		{"no heading", up + "-----------\nError getting status: " + refused, pool + "; down "},
		{"before a running server", "Error getting status: " + refused + up, pool + "; down "},
		{"a heading", up + server("1@b") + "Error getting status: " + refused, pool + "; down 1@b"},
		{"lmgrd", server("1@b") + "lmgrd is not running: " + refused + up, pool + "; down 1@b"},
		{"a triad without quorum", up + server("1@x,1@y,1@z") + "x: license server UP v11\ny: " + refused + "z: " + refused, pool + "; down 1@x,1@y,1@z"},
		{"one member of a triad", server("1@x,1@y,1@z") + "z: " + refused + daemons + daemon("acme") + header(5, 0), "1@x,1@y,1@z/acme/f/ 5"},
		{"the last daemon", up + down, pool + "; down 1@a"},
		{"the first daemon", server("1@a") + daemons + down + daemon("acme") + header(5, 0), pool + "; down 1@a"},
		{"a lost connection", up + strings.Repeat("Users of g: Cannot get users of g: No socket connection to license server manager (-7,10015)\n", 2), pool + "; down 1@a"},
		{"an unknown feature", up + "Users of g: Cannot get users of g: No such feature exists. (-5,222)", pool},
		{"an ISV server", "rlm status on q (port 5053)\nName Port Running Restarts\nzeta 0 No 3\n" + rlmUp, rlmPool + "; down q"},
		{"rlm", rlmUp + "Error connecting to \"rlm\" server\nConnection attempted to host: \"q\" on port 5053\nCommunications error with license server (-17)", rlmPool + "; down q"},
	} {
		t.Run(c.name, func(t *testing.T) { expect(t, c.text, strings.Split(c.want, "; ")...) })
	}
}

func TestParseSplitsUserHostAndDisplayNamesThatContainSpaces(t *testing.T) {
	for _, c := range []struct{ words, other, want string }{
		{"cad lab PC7 pc7 3068", "", "cad lab|PC7|pc7 3068"},
		{"ann ws :0 Solver 2 2", "", "ann|ws|:0 Solver 2 2"},
		{"lab lab lab", "", "lab|lab|lab"},
		{"Lab User pc7 /dev/pts/1", "", "Lab User|pc7|/dev/pts/1"},
		{"Lab User pc7 thin3", "", "Lab|User|pc7 thin3"},
		{"Lab User pc7 thin3", "bob PC7 PC7", "Lab User|pc7|thin3"},
		{"bob farm1 pc7 mesher", "bob pc7 pc7", "bob|farm1|pc7 mesher"},
	} {
		text := header(5, 2) + holder(c.words)
		if c.other != "" {
			text += holder(c.other)
		}
		if h := parse(t, text).Pools[0].Holders[0]; h.User+"|"+h.Host+"|"+h.Display != c.want {
			t.Errorf("%q with the other holder %q: %+v, want %s", c.words, c.other, h, c.want)
		}
	}
}

func TestParseReadsTheStartTimeVersionAndLingerTimeOfACheckout(t *testing.T) {
	const lastYear = "Flexible License Manager status on Thu 1/2/2025 0:10\n"
	for _, c := range []struct{ date, start, want string }{
		{"", "Mon 2/16 8:00", "2026-02-16 08:00:00"},
		{"", "Sun 2/16 8:00", "2025-02-16 08:00:00"},
		{"", "Thu 2/29 8:00", "2024-02-29 08:00:00"},
		{"", "Mon 3/2 18:00", "2026-03-02 18:00:00"}, // a start time can be in the future if the server's time zone is ahead
		{"", "Di 12/30 8:00", "2025-12-30 08:00:00"},
		{"", "Mon 2/10/2025 9:25:07", "2025-02-10 09:25:07"},
		{"", "Mon 13/45 8:00", ""},
		{lastYear, "Tue 12/31 23:59", "2024-12-31 23:59:00"},
		{lastYear, "Di 12/30 8:00", "2024-12-30 08:00:00"},
	} {
		want, _ := time.ParseInLocation(time.DateTime, c.want, zone)
		p := parse(t, c.date+header(5, 2)+terms("9.0", "acme", "31-dec-2030")+"ann a a (v8.0) (s/1 101), start "+c.start+", 2 licenses (linger: 60 / 600)").Pools[0]
		if h := p.Holders[0]; !h.Start.Equal(want) || h.Version != "8.0" || h.PoolVersion != "9.0" || !h.Linger || h.Count != 2 {
			t.Errorf("%s: %+v, want the start %s", c.start, h, want)
		}
		if want := time.Date(2031, 1, 1, 0, 0, 0, 0, zone); !p.Ends[0].At.Equal(want) {
			t.Errorf("the pool expires at %s, want %s", p.Ends[0].At, want)
		}
	}
	h := parse(t, sample(t, Rlmstat)).Pools[0].Holders[0]
	if !h.Start.Equal(time.Date(2026, 2, 10, 8, 12, 0, 0, zone)) || h.PoolVersion != "2025.0" || h.Linger {
		t.Errorf("%+v", h)
	}
}

func TestCheckoutKeepsItsIDAcrossSuccessiveLmstatReports(t *testing.T) {
	const ann = "ann a a (v1.0) (s/1 101), start Mon 3/2 8:00, 2 licenses"
	first := parse(t, header(9, 2)+ann).Pools[0].Holders[0].ID
	for text, same := range map[string]bool{
		header(9, 3) + holder("bob b b") + ann:                 true,
		header(9, 2) + ann + " (linger: 60 / 600)":             true,
		header(9, 4) + ann + "\n" + ann:                        true,
		header(9, 1) + ann:                                     false,
		header(9, 2) + strings.Replace(ann, "101", "102", 1):   false,
		header(9, 2) + strings.Replace(ann, "8:00", "9:00", 1): false,
	} {
		if got := slices.ContainsFunc(parse(t, text).Pools[0].Holders, func(h Holder) bool { return h.ID == first }); got != same {
			t.Errorf("same ID: %t, want %t:\n%s", got, same, text)
		}
	}
}

func TestParseShortensOrRejectsNamesThatAreTooLong(t *testing.T) {
	long := strings.Repeat("é", lease.MaxNameLen)
	r := parse(t, server(long+"a")+header(1, 1)+holder(long+" "+long+" "+long)+server(long+"b")+header(1, 0))
	if checkInvariants(t, r); len(r.Pools) != 2 {
		t.Error(summary(r))
	}
	for format, texts := range map[Format][]string{
		Lmstat:  {strings.Replace(header(1, 0), " f:", " "+long+":", 1), daemon(long), header(1, 0) + terms("1", long, "1-jan-0"), oldTable + "f 1 1 1-jan-0 " + long},
		Rlmstat: {rlmPools + long + " v1\ncount: 1, inuse: 0", long + rlmPools + "f v1\ncount: 1, inuse: 0"},
		List:    {"total " + long + " 1", "ann a " + long + " 1"},
	} {
		for _, text := range texts {
			r, _ := Parse(format, []byte(text), nil, now)
			if checkInvariants(t, r); !slices.ContainsFunc(r.Lines, func(l Line) bool { return l.Fate == NotUnderstood && l.Becomes == nameTooLong }) {
				t.Errorf("%+v", r.Lines)
			}
		}
	}
}

func TestParseRejectsEmptyMalformedOrOversizedStatusReports(t *testing.T) {
	for _, c := range []struct {
		format     Format
		text, want string
	}{
		{Lmstat, "", "the report is empty"},
		{Lmstat, "Error getting status: Cannot connect to license server system. (-15,570)", "-15,570"},
		{Lmstat, "Users of flow:  (Total of 5 licenses issued;  Total of 1", "no counted feature"},
		{Rlmstat, sample(t, Lmstat), "no counted feature"},
		{List, "ann ws flow 1\nbob ws flow -1", "line 2"},
		{List, strings.Repeat("#\n", maxLines+1), "more than 1000000 lines"},
		{"xml", "", "use lmstat"},
	} {
		if _, err := Parse(c.format, []byte(c.text), nil, now); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s %.40q: %v, want %q", c.format, c.text, err, c.want)
		}
	}
}

// checkInvariants checks that a parsed status report satisfies the constraints that are documented on the Report type.
func checkInvariants(t *testing.T, r *Report) {
	t.Helper()
	keys := map[[4]string]bool{}
	for _, p := range r.Pools {
		key := [4]string{p.Server, p.Vendor, p.Feature, p.Version}
		ok := !keys[key] && p.Feature != "" && (p.Version == "" || p.Highest == "") && p.Total <= lease.MaxCount && p.InUse() <= lease.MaxCount
		keys[key] = true
		names, versions, ids, ending := key[:], []string{p.Version, p.Highest}, map[string]bool{}, 0
		for i, e := range p.Ends {
			ending += e.Seats
			ok = ok && e.Seats > 0 && (i == 0 || !p.Ends[i-1].At.IsZero() && (e.At.IsZero() || e.At.After(p.Ends[i-1].At)))
		}
		for _, h := range p.Holders {
			ok, ids[h.ID] = ok && !ids[h.ID] && h.Count > 0 && h.User != "", true
			names, versions = append(names, h.ID, h.User, h.Host, h.Display), append(versions, h.Version, h.PoolVersion)
		}
		for _, res := range p.Reservations {
			ok, names = ok && res.Seats > 0 && (res.Type == "") == (res.Name == ""), append(names, res.Name)
		}
		for _, w := range p.Queue {
			ok, names, versions = ok && w.Count > 0, append(names, w.User, w.Host), append(versions, w.Version)
		}
		for _, s := range names {
			ok = ok && len(s) <= lease.MaxNameLen && utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
		}
		if !ok || len(p.Ends) > 0 && ending != p.Total || slices.ContainsFunc(versions, func(v string) bool { return lease.CheckVersion(v) != nil }) {
			t.Errorf("%+v", p)
		}
	}
}

// FuzzParse checks the invariants of every parsed report. The seeds are the sample reports with one line removed, duplicated
// or truncated.
func FuzzParse(f *testing.F) {
	for format := range samples {
		text := sample(f, format)
		for line := range strings.Lines(text) {
			for _, damaged := range []string{"", line + line, line[:len(line)/2] + "\n"} {
				f.Add(string(format), strings.Replace(text, line, damaged, 1))
			}
		}
	}
	f.Fuzz(func(t *testing.T, format, text string) {
		r, _ := Parse(Format(format), []byte(text), nil, now)
		checkInvariants(t, r)
	})
}

// FuzzPoolsAddUpToTheHeader checks that a feature's pools add up to the total and the seats in use in its header, whatever
// lines follow the header.
func FuzzPoolsAddUpToTheHeader(f *testing.F) {
	f.Add(uint8(4), uint8(3), holder("ann a a")+holder("ann a a"), "f 1.0 2 1-jan-0 acme\nf 2.0 2 1-jan-0 acme")
	f.Add(uint8(4), uint8(9), terms("1.0", "acme", "1-jan-0")+holder("ann a a")+"2 RESERVATIONs for USER x (s/1)\n", "f 1.0 3 1-jan-0 acme\nf 2.0 1 1-jan-0 acme")
	f.Fuzz(func(t *testing.T, total, inUse uint8, details, rows string) {
		if strings.Contains(details+rows, "Total") {
			t.Skip("another header")
		}
		r, _ := Parse(Lmstat, []byte(header(int(total), int(inUse))+details+"\n"+oldTable+rows), nil, now)
		checkInvariants(t, r)
		seats, held, reserved := 0, 0, 0
		for _, p := range r.Pools {
			seats, held, reserved = seats+p.Total, held+p.InUse(), reserved+p.Reserved()
		}
		if reserved <= int(inUse) {
			held += reserved
		}
		if seats != int(total) || held != int(inUse) {
			t.Error(summary(r))
		}
	})
}

// BenchmarkParse parses the output of lmstat -a -i with two holders for each feature.
func BenchmarkParse(b *testing.B) {
	for _, features := range []int{5_000, 50_000} {
		var text, table strings.Builder
		text.WriteString(server("27000@licenses.example.com") + daemon("acme"))
		for i := range features {
			name := fmt.Sprintf("Layout_Optimizer_%05d", i)
			fmt.Fprintf(&text, "Users of %s:  (Total of 50 licenses issued;  Total of 2 licenses in use)\n\n"+
				"  %[1]q v2026.0, vendor: acme, expiry: 31-dec-2030\n  floating license\n\n", name)
			for h := range 2 {
				fmt.Fprintf(&text, "    user%d ws-%d.example.com /dev/pts/12 (v2026.0) (licenses.example.com/27000 %d), start Mon 3/2 8:00\n", i%3000, i%999, 2*i+h)
			}
			fmt.Fprintf(&table, "%-31s 2026.0      50           acme          31-dec-2030\n", name)
		}
		data := []byte(text.String() + newTable + table.String())
		b.Run(fmt.Sprint(features), func(b *testing.B) {
			b.SetBytes(int64(len(data)))
			for b.Loop() {
				if r, err := Parse(Lmstat, data, nil, now); err != nil || len(r.Pools) != features || len(data) > MaxBytes {
					b.Fatal(err, len(r.Pools), len(data))
				}
			}
		})
	}
}
