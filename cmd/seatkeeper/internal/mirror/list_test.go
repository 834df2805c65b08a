package mirror

import (
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestListCommandShowsThirdPartyServersAndTheDatesOfImportedLogs(t *testing.T) {
	day := func(n int) int64 { return time.Date(2026, 11, n, 0, 0, 0, 0, time.Local).UnixMilli() }
	imported := func(tenant, server string, from, to int, missing bool) *pb.DebugLogImport {
		return &pb.DebugLogImport{Tenant: tenant, Source: &pb.DebugLogSource{Vendor: "acme", Server: server, Host: "lic1"}, FromMs: day(from), ToMs: day(to), Missing: missing}
	}
	l := listing{
		Mirrors: listMirrors([]*pb.MirrorStatus{
			{Tenant: "default", Name: "eu", Running: true, ReportAgeMs: 12_000, Pools: 3, Servers: []string{"1@a", "1@b"}},
			{Tenant: "default", Name: "new", Running: true, Stale: true, NoReport: true, ReportAgeMs: 5000},
			{Tenant: "lab", Name: "us", Stale: true, ReportAgeMs: 3_600_000, Pools: 1},
		}),
		Logs: loggedPeriods([]*pb.DebugLogImport{
			imported("default", "1@a", 10, 12, true), imported("default", "1@a", 3, 5, false), imported("default", "1@a", 1, 3, false),
			imported("default", "1@a", 2, 4, false), imported("default", "1@b", 5, 10, false), imported("lab", "", 1, 2, false),
			imported("lab", "", 7, 7, false),
		}),
	}
	var out strings.Builder
	table := cli.NewTable(&out)
	l.draw(table)
	if err := table.Flush(); err != nil {
		t.Fatal(err)
	}
	const want = `MIRROR  PROCESS  REPORT   REPORT_AGE  POOLS  SERVERS  TENANT
eu      running  current  12s         3      1@a;1@b  default
new     running  none     -           0      -        default
us      stopped  stale    1h0m0s      1      -        lab

VENDOR  SERVER  MIRROR  LOG_FROM             LOG_TO               RECORDS   TENANT
acme    1@a     -       2026-11-01 00:00:00  2026-11-05 00:00:00  complete  default
acme    1@a     -       2026-11-10 00:00:00  2026-11-12 00:00:00  missing   default
acme    1@b     -       2026-11-05 00:00:00  2026-11-10 00:00:00  complete  default
acme    lic1    -       2026-11-01 00:00:00  2026-11-02 00:00:00  complete  lab
`
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &out, want)
	}
}
