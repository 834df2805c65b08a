package debuglog

import (
	"fmt"
	"strings"
	"testing"
	"time"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func (s *site) imports(tenant string) []*pb.DebugLogImport {
	return must(pb.NewDebugLogsClient(s.conn).DebugLogList(s.t.Context(), &pb.DebugLogListRequest{Tenant: tenant})).Imports
}

// listed describes the imports as "TENANT VENDOR SERVER HOST FROM-TO MISSING".
func (s *site) listed(tenant string) string {
	var rows []string
	format := func(at millis) string { return time.UnixMilli(at).UTC().Format("02T15:04") }
	for _, x := range s.imports(tenant) {
		rows = append(rows, fmt.Sprintf("%s %s %s %s %s-%s %t", x.Tenant, x.Source.Vendor, x.Source.Server, x.Source.Host, format(x.FromMs), format(x.ToMs), x.Missing))
	}
	return strings.Join(rows, ", ")
}

func TestImportsAreListedByTenant(t *testing.T) {
	s := newSite(t, march)
	s.load(Options{Server: "eu"}, monday)
	s.load(Options{Server: "us", Tenant: "lab"}, later)
	s.want("lab acme us  11T06:00-11T10:00 false", s.listed("lab"))
	s.want("default acme eu  10T20:00-10T23:00 false, lab acme us  11T06:00-11T10:00 false", s.listed(""))
	s.want(march.String(), time.UnixMilli(s.imports("")[0].ImportedMs).UTC().Truncate(time.Second))
}
