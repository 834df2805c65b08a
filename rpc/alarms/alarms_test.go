package alarms

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

var today = time.Date(2027, 3, 1, 12, 0, 0, 0, time.UTC)

func in(d time.Duration) lease.Date { return lease.DateOf(today.Add(d)) }

func pool(feature, version string, total, inUse int32) *pb.PoolStatus {
	return &pb.PoolStatus{Tenant: "t", Vendor: "acme", Feature: feature, Version: version, Total: total, InUse: inUse, Free: new(max(0, total-inUse))}
}

func with(p *pb.PoolStatus, change func(*pb.PoolStatus)) *pb.PoolStatus {
	change(p)
	return p
}

func ending(feature string, end, graceEnd time.Duration) *pb.PoolStatus {
	p := pool(feature, "1", 5, 0)
	p.Ends = []*pb.PoolEnd{{Seats: 2, At: today.Add(end).Format(time.RFC3339)}}
	if graceEnd != 0 {
		p.Ends[0].GraceEnd = today.Add(graceEnd).Format(time.RFC3339)
	}
	return p
}

func token(id, tenant string, created, expires time.Duration) access.Token {
	return access.Token{ID: id, Role: access.Client, Tenant: tenant, Created: in(created), Expires: in(expires)}
}

func voters(ids ...string) (peers []cluster.Peer) {
	for _, id := range ids {
		peers = append(peers, cluster.Peer{ID: id, Voter: true})
	}
	return peers
}

func hourlyBackups(age time.Duration) *pb.BackupStatus {
	return &pb.BackupStatus{Dir: "/b", EveryMs: 3_600_000, NewestAgeMs: new(uint64(age.Milliseconds()))}
}

func TestRulesRaiseExactlyTheExpectedAlarms(t *testing.T) {
	signedIn := token("s", "", -2*day, time.Hour)
	signedIn.Description = access.SignInDescription
	joining := token("j", "", -2*day, time.Hour)
	joining.Role = access.Join
	denied := func(_, feature string) bool { return feature != "studio" }
	paidByStudio := func(p *pb.PoolStatus) { p.Draw, p.Free = &pb.PoolDraw{Feature: "studio", Cost: 2}, new(int32(0)) }
	mirroredAndFull := func(stale bool) func(*pb.PoolStatus) {
		return func(p *pb.PoolStatus) {
			p.Version, p.InUse, p.Free = "", p.Total, new(int32(0))
			p.External = &pb.ExternalPool{Server: "27000@lic1", HighestVersion: "8.0", Stale: stale}
		}
	}
	named := func(p *pb.PoolStatus) { p.Terms = &pb.PoolTerms{NamedUsers: true} }
	edition := func(name string) func(*pb.PoolStatus) {
		return func(p *pb.PoolStatus) { p.Terms = &pb.PoolTerms{Variant: name} }
	}
	for _, c := range []struct {
		name  string
		facts Facts
		// Each entry has the beginning of "SEVERITY KIND SUBJECT", followed by "|" and a part of the text.
		want []string
	}{
		{"seats that expire on the same day share an alarm",
			Facts{Pools: []*pb.PoolStatus{ending("cad", 20*day, 0), ending("mesh", 20*day, 0), ending("late", 31*day, 0), ending("soon", 3*day, 0)}},
			[]string{"critical licence_ends t/acme/2027-03-04/7d|within 3 days", "warning licence_ends t/acme/2027-03-21/30d|2 of 5 seats of cad 1, 2 of 5 seats of mesh 1"}},
		{"expired seats", Facts{Pools: []*pb.PoolStatus{ending("cad", -day, 0)}}, []string{"critical licence_expired t/acme/2027-02-28|has expired"}},
		{"grace days have one alarm, which becomes critical",
			Facts{Pools: []*pb.PoolStatus{ending("cad", -day, 2*day), ending("mesh", -day, 20*day)},
				Raised: []lease.Alarm{{Kind: lease.AlarmGrace, Subject: "t/cad", Text: "cad"}, {Kind: lease.AlarmGrace, Subject: "t/mesh", Text: "mesh"}}},
			[]string{"critical grace t/cad|cad", "warning grace t/mesh|mesh"}},
		{"a renewal date", Facts{Products: []lease.Product{{Tenant: "t", Vendor: "acme", Name: "Studio", Renewal: in(10*day + 12*time.Hour)},
			{Name: "past", Renewal: in(-2 * day)}, {Name: "later", Renewal: in(40 * day)}, {Name: "unknown"}}},
			[]string{"warning renewal_due t/acme/2027-03-12/30d|Studio"}},

		{"nodes share the alarm about a certificate", Facts{Certificates: []cluster.CertificateEnd{{Node: "a", Use: "api", End: today.Add(2 * day)},
			{Node: "b", Use: "api", End: today.Add(2 * day)}, {Node: "b", Use: "node", End: today.Add(-day)}, {Node: "b", Use: "ca", End: today.Add(31 * day)}}},
			[]string{"critical certificate_expired node/|used by b", "critical certificate_ends api/|used by a, b"}},
		{"each tenant has one alarm for its access tokens",
			Facts{Tokens: []access.Token{token("1", "t", -90*day, 9*day), token("2", "t", -90*day, 20*day), token("3", "t", -90*day, -day), token("4", "", -90*day, -6*day)}},
			[]string{"warning token_ends /2027-02-23/expired|an access token has expired", "warning token_ends t/2027-03-10/30d|2 access tokens of tenant t expire soon"}},
		{"short-lived, distant and long-expired access tokens",
			Facts{Tokens: []access.Token{signedIn, joining, token("day", "", -time.Hour, 23*time.Hour), token("far", "", 0, 31*day), token("old", "", -90*day, -8*day)}}, nil},

		{"free named seats do not hide that the floating ones are in use",
			Facts{Pools: []*pb.PoolStatus{pool("cad", "1", 2, 2), with(pool("cad", "1", 3, 0), named), with(pool("bim", "1", 1, 1), named),
				pool("pcb", "1", 2, 0), with(pool("pcb", "2", 1, 1), named)}},
			[]string{"info pool_full t/bim/1|1 of 1 in use", "info pool_full t/cad/1|2 of 2 in use"}},
		{"shared tables", Facts{Tables: []lease.TableUse{{Name: "notes", Used: 79, Limit: 100}, {Name: "policies", Used: 80, Limit: 100}, {Name: "prices", Used: 9, Limit: 9}}},
			[]string{"critical table_filling prices|limit of 9 prices", "warning table_filling policies|80 policies"}},

		{"shares of checkouts", Facts{Shares: []history.Share{{Tenant: "a", Used: 0.79}, {Tenant: "b", Used: 0.8}, {Tenant: "c", Used: 1.01}}},
			[]string{"critical history_share c|has used all", "warning history_share b|has used nearly all"}},

		{"missing voters", Facts{Peers: voters("a"), WantedVoters: 3}, []string{"warning voters_missing|only 1 of 3 voters has joined"}},
		{"a non-voter is not counted as a voter", Facts{Peers: append(voters("a"), cluster.Peer{ID: "b"}), WantedVoters: 3},
			[]string{"warning voters_missing|only 1 of 3 voters, and only 2 nodes have joined"}},
		{"members that are not promoted", Facts{Peers: append(voters("a", "b"), cluster.Peer{ID: "c"}), WantedVoters: 3}, []string{"warning voters_missing|only 2 of 3"}},
		{"no leader hides the missing voters", Facts{Node: "a", Leaderless: true, Peers: voters("a"), WantedVoters: 3}, []string{"critical no_leader|node a cannot"}},
		{"a lost voter is more urgent than a lost non-voter", Facts{Health: cluster.Autopilot{Servers: []cluster.ServerHealth{
			{Peer: cluster.Peer{ID: "a"}}, {Peer: cluster.Peer{ID: "b", Voter: true}}, {Peer: cluster.Peer{ID: "new"}, StableSince: time.Now().Add(time.Hour)}}}},
			[]string{"critical node_lost b|one more failure", "warning node_lost a|unreachable"}},
		{"a node whose fault is known is not also lost", Facts{Raised: []lease.Alarm{{Kind: cluster.FaultUnreachable, Subject: "a"}},
			Health: cluster.Autopilot{Servers: []cluster.ServerHealth{{Peer: cluster.Peer{ID: "a"}}}}}, []string{"critical unreachable a|"}},
		{"a retired node knows nothing else", Facts{Leaderless: true, Raised: []lease.Alarm{{Kind: lease.AlarmRestored}, {Kind: cluster.FaultRetired}}}, []string{"critical retired|"}},
		{"an overdue backup", Facts{Backups: hourlyBackups(3 * time.Hour), Leading: time.Hour}, []string{"warning backup_overdue|3h0m0s old"}},
		{"a new leader has time for its first backup", Facts{Backups: hourlyBackups(3 * time.Hour), Leading: time.Minute}, nil},
		{"a recent backup", Facts{Backups: hourlyBackups(90 * time.Minute), Leading: day}, nil},
		{"backups are off", Facts{Backups: &pb.BackupStatus{}, Leading: day}, nil},
		{"a failed backup is not also overdue", Facts{Node: "a", Backups: hourlyBackups(day), Leading: day, Raised: []lease.Alarm{{Kind: cluster.FaultBackup, Subject: "a"}}},
			[]string{"warning backup a|"}},

		{"a full pool without demand", Facts{Pools: []*pb.PoolStatus{pool("cad", "1", 1, 1)}}, []string{"info pool_full t/cad/1|1 of 1 in use"}},
		{"a full pool with demand, unless a higher version is free",
			Facts{Denied: denied, Pools: []*pb.PoolStatus{pool("cad", "1", 1, 1), pool("cad", "2", 8, 0), pool("mesh", "1", 8, 0), pool("mesh", "2", 1, 1)}},
			[]string{"warning pool_full t/mesh/2|denied in the last hour"}},
		{"another edition is free", Facts{Pools: []*pb.PoolStatus{with(pool("cad", "1", 1, 1), edition("pro")), with(pool("cad", "1", 1, 0), edition("basic"))}}, nil},
		{"another edition is free, but does not help", Facts{Denied: denied, Pools: []*pb.PoolStatus{with(pool("cad", "1", 1, 1), edition("pro")), with(pool("cad", "1", 1, 0), edition("basic"))}},
			[]string{`warning pool_full t/cad/1|(edition "pro")`}},
		{"another vendor's pool is free, but does not help", Facts{Denied: denied, Pools: []*pb.PoolStatus{
			pool("cad", "1", 1, 1), with(pool("cad", "2", 1, 0), func(p *pb.PoolStatus) { p.Vendor = "other" })}},
			[]string{"warning pool_full t/cad/1|denied in the last hour"}},
		{"headroom is free for people", Facts{Pools: []*pb.PoolStatus{with(pool("cad", "1", 2, 1), func(p *pb.PoolStatus) {
			p.Free, p.Reserved, p.External = new(int32(0)), 1, &pb.ExternalPool{Server: "27000@lic1", Headroom: 1, IdleHeadroom: 1}
		})}}, nil},
		{"a mirrored pool is named with its server and its highest version", Facts{Pools: []*pb.PoolStatus{with(ending("cad", 20*day, 0), mirroredAndFull(false))}},
			[]string{"warning licence_ends t/acme/2027-03-21/30d/27000@lic1|on 27000@lic1 expires", "info pool_full t/cad//27000@lic1|cad 8.0 on 27000@lic1"}},
		{"a pool with a stale report is not full", Facts{Pools: []*pb.PoolStatus{with(pool("cad", "1", 5, 0), mirroredAndFull(true))}}, nil},
		{"only the license tokens of starved features have an alarm",
			Facts{Denied: denied, Pools: []*pb.PoolStatus{with(pool("paint", "1", 2, 1), paidByStudio), with(pool("render", "1", 2, 0), paidByStudio), pool("studio", "1", 3, 2)}},
			[]string{"warning pool_full t/studio/1|too few free seats for paint, render"}},
		{"a fenced pool is not also full", Facts{Denied: denied, Raised: []lease.Alarm{{Kind: lease.AlarmRestored}},
			Pools: []*pb.PoolStatus{with(pool("cad", "1", 4, 0), func(p *pb.PoolStatus) { p.Free = new(int32(0)) })}}, []string{"warning restored|"}},
		{"overdraft that is left", Facts{Pools: []*pb.PoolStatus{with(pool("cad", "1", 2, 3), func(p *pb.PoolStatus) { p.OverdraftAllowed = 3 })}},
			[]string{"warning overdraft t/cad/1|1 in use beyond the 2 licensed, 2 more allowed"}},
		{"an overused pool is not also full", Facts{Pools: []*pb.PoolStatus{with(pool("cad", "1", 2, 3), func(p *pb.PoolStatus) { p.OverUse = 1 })},
			Raised: []lease.Alarm{{Kind: lease.AlarmOverUse, Subject: "t/cad", Text: "one"}, {Kind: lease.AlarmOverUse, Subject: "t/cad", Text: "two"}}},
			[]string{"critical over_use t/cad|one; two"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.facts.Today, c.facts.Now = today, today
			got := Messages(c.facts.List())
			matches := func(a *pb.Alarm, want string) bool {
				head, text, _ := strings.Cut(want, "|")
				return strings.HasPrefix(a.Severity+" "+a.Kind+" "+a.Subject, head) && strings.Contains(a.Text, text)
			}
			if !slices.EqualFunc(got, c.want, matches) {
				t.Errorf("got %v\nwant %q", got, c.want)
			}
		})
	}
}

func TestReadersHearOnlyAboutTheAccessTokensOfTheirScope(t *testing.T) {
	var all []access.Token
	for i, x := range [][2]string{{"own", "a"}, {"colleague", "a"}, {"other", "b"}, {"shared", ""}} {
		all = append(all, token(fmt.Sprintf("%016x", i), x[1], -90*day, day))
		all[i].Description = x[0]
		all[i].Digest = access.Digest{1}
	}
	own := all[0]
	table, err := access.Load(append(all, access.Token{ID: "ffffffffffffffff", Digest: access.Digest{1}, Role: access.Admin}))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		scope Scope
		want  string
	}{
		{Scope{}, "colleague other own shared"},
		{Scope{Tenant: "a", Reader: &access.Token{Role: access.Admin}}, "colleague own shared"},
		{Scope{Tenant: "a", Reader: &access.Token{Role: access.Manager, Tenant: "a"}}, "colleague own"},
		{Scope{Tenant: "a", Reader: &access.Token{Role: access.Viewer, Tenant: "a"}}, "unnamed unnamed"},
		{Scope{Tenant: "a", Reader: &own}, "own"},
	} {
		var ids []string
		for _, x := range c.scope.tokens(table, in(0)) {
			ids = append(ids, cmp.Or(x.Description, "unnamed"))
		}
		slices.Sort(ids)
		if got := strings.Join(ids, " "); got != c.want {
			t.Errorf("%+v: got %q, want %q", c.scope, got, c.want)
		}
	}
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// A kind that is missing from Kinds would get only generic advice.
func TestEveryKindOfTheLedgerAndTheNodeIsDescribed(t *testing.T) {
	constant := regexp.MustCompile(`(?m)^(?:const |\t)(?:Alarm|Fault)[A-Z]\w* += "(\w+)"`)
	found := 0
	for _, dir := range []string{"lease", "cluster"} {
		files, _ := filepath.Glob("../../" + dir + "/*.go")
		for _, file := range files {
			for _, m := range constant.FindAllStringSubmatch(read(t, file), -1) {
				found++
				if positionOf(m[1]) < 0 {
					t.Errorf("%s defines the kind %s, which is not in Kinds", file, m[1])
				}
			}
		}
	}
	if found < 30 {
		t.Errorf("found only %d kinds: the pattern misses them", found)
	}
}

func TestEveryKindIsInTheManualAndPointsToAnExistingHeading(t *testing.T) {
	reference := read(t, "../../docs/reference/alarms.md")
	for _, k := range Kinds {
		if row := "| `" + k.Name + "` | " + k.Severity; !strings.Contains(reference, row) {
			t.Errorf("docs/reference/alarms.md has no row that begins with %q", row)
		}
		page, fragment, _ := strings.Cut(k.Page, "#")
		heading := regexp.MustCompile(`(?im)^#+ ` + strings.ReplaceAll(fragment, "-", `\W+`))
		if !heading.MatchString(read(t, "../../docs/"+page)) {
			t.Errorf("%s: %s has no such heading", k.Name, k.Page)
		}
	}
}
