package reports_test

import (
	"context"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func (h *historyServer) WhoAmI(context.Context, *pb.WhoAmIRequest) (*pb.WhoAmIResponse, error) {
	return &pb.WhoAmIResponse{Tenant: h.tokenTenant}, nil
}

// sumsOfAllTenants returns the tenants miller and smith on two pages. Only the second page has the server's coverage.
func (h *historyServer) sumsOfAllTenants(r *pb.UsageSumsRequest) (*pb.UsageSumsResponse, error) {
	sumsOf := func(tenant string) []*pb.UsageSum { return []*pb.UsageSum{{Tenant: tenant, Feature: "cad"}} }
	if r.Paged && r.PageToken == "" {
		return &pb.UsageSumsResponse{Sums: sumsOf("miller"), Coverage: &pb.Coverage{}, NextPageToken: new("next")}, nil
	}
	return &pb.UsageSumsResponse{Sums: sumsOf("smith"), Coverage: h.coverage, Truncated: h.truncated}, nil
}

func TestUsageCommandTotalsAllTenants(t *testing.T) {
	const bill = "usage --period last-month --by feature --all-tenants "
	complete := &historyServer{coverage: &pb.Coverage{}}
	expired := &historyServer{coverage: &pb.Coverage{Gaps: []*pb.HistoryGap{{Reason: "expired"}}}, truncated: true}
	merged := &historyServer{coverage: &pb.Coverage{NamesMerged: new(true)}}
	for _, c := range []struct {
		server *historyServer
		line   string
		code   int
		says   string
	}{
		{complete, bill, 0, "TENANT miller smith"},
		{complete, bill + "-o csv", 0, "TENANT miller smith"},
		{complete, bill + "-o json", 0, "miller smith"},
		{complete, bill + "-o yaml", 0, "miller smith"},
		{expired, bill + "-o csv", 1, "miller smith retention"},
		{merged, bill + "-o csv", 1, "miller smith (other)"},
		{merged, "usage --by user -o json", 1, "(other)"},
		{merged, "usage --by user -o csv --allow-gaps", 0, "(other)"},
		{&historyServer{tokenTenant: "miller"}, bill, cli.ExitNotAllowed, "scoped miller"},
		{complete, bill + "--tenant miller", cli.ExitUsage, "--tenant"},
		{complete, bill + "--concurrency day", cli.ExitUsage, "--all-tenants"},
		{complete, "usage --all-tenants", cli.ExitUsage, "--by"},
	} {
		code, out, stderr := c.server.run(t, c.line)
		for word := range strings.FieldsSeq(c.says) {
			if code != c.code || !strings.Contains(out+stderr, word) || strings.Contains(out, "page_token") {
				t.Errorf("%s: exit code %d, want %d and %q\n%s%s", c.line, code, c.code, word, out, stderr)
			}
		}
	}
}

func TestListOfAPeriodSaysHowToSeeWhoHeldASeat(t *testing.T) {
	h := &historyServer{coverage: &pb.Coverage{}}
	for line, advises := range map[string]bool{
		"usage --since 2h --until 1h":        true,
		"usage --since 2h":                   true,
		"usage --since 2h --until 1h -o csv": false,
		"usage":                              false,
	} {
		if code, _, stderr := h.run(t, line); code != 0 || strings.Contains(stderr, "add --by user") != advises {
			t.Errorf("%s: exit code %d: %s", line, code, stderr)
		}
	}
}
