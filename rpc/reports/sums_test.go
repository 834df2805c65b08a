package reports

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// use records a lease of the feature cad.
func (s *site) use(tenant, user string, d time.Duration) {
	c := s.Checkout("cad", 1, lease.Principal{User: user})
	c.Tenant = tenant
	if r := s.Apply(c).Refusal; r != nil {
		s.t.Fatal(r)
	}
	s.ApplyAfter(d, simulated.CheckIn(c))
}

func (s *site) addTenant(name string) {
	s.Install(lease.License{ID: name, Vendor: "acme", Tenant: name, Entitlements: []lease.Entitlement{{Feature: "cad", Version: "1", Serial: name, Count: 1}}})
}

func TestPagesOfTheBillForAllTenantsEqualTheSingleReports(t *testing.T) {
	s := newSite(t, 1)
	var tenants []string
	for i := range 30 {
		tenants = append(tenants, fmt.Sprintf("t%02d", i))
		s.addTenant(tenants[i])
	}
	for day := range 3 {
		for i, tenant := range slices.Backward(tenants) {
			s.use(tenant, fmt.Sprint("u", i*day%3), time.Duration(i+1)*time.Second)
		}
		s.pass(24 * time.Hour)
	}
	var want, got []*pb.UsageSum
	for _, tenant := range tenants {
		want = append(want, must(s.api.UsageSums(t.Context(), &pb.UsageSumsRequest{Tenant: tenant, By: "user"})).Sums...)
	}
	s.api.maxRows = 8
	for r := (&pb.UsageSumsRequest{By: "user", Paged: true}); ; {
		page := must(s.api.UsageSums(t.Context(), r))
		if len(page.Sums) > s.api.maxRows {
			t.Errorf("a page has %d rows", len(page.Sums))
		}
		got = append(got, page.Sums...)
		r.PageToken = page.GetNextPageToken()
		if r.PageToken == "" {
			break
		}
	}
	if len(want) != 70 || !slices.EqualFunc(got, want, func(a, b *pb.UsageSum) bool { return proto.Equal(a, b) }) {
		t.Errorf("got %v, want %v", got, want)
	}
	if _, err := s.api.UsageSums(t.Context(), &pb.UsageSumsRequest{By: "user"}); err == nil {
		t.Error("a caller that does not read pages got a part of the report")
	}
	s.api.maxRows = 2
	if _, err := s.api.UsageSums(t.Context(), &pb.UsageSumsRequest{By: "user", Paged: true, PageToken: "t01"}); err == nil || !strings.Contains(err.Error(), "t01") {
		t.Errorf("with a tenant that is too large for a page: %v", err)
	}
}

func TestReportSaysThatAnotherTenantsNamesHaveMergedItsUsers(t *testing.T) {
	if testing.Short() {
		t.Skip("the test records 100,000 leases")
	}
	s := newSite(t, 1)
	s.addTenant("quiet")
	s.use("quiet", "ann", time.Second)
	for i := range history.MaxKeys {
		s.use(lease.DefaultTenant, fmt.Sprint("u", i), time.Millisecond)
		if i%10_000 == 0 {
			s.store.Persist()
		}
	}
	s.pass(2 * 24 * time.Hour)
	s.store.Persist()
	if err := s.store.Maintain(t.Context()); err != nil {
		t.Fatal(err)
	}
	for by, want := range map[string]string{"user": "(other) 1 true", "feature": "1 false"} {
		r := must(s.api.UsageSums(t.Context(), &pb.UsageSumsRequest{Tenant: "quiet", By: by}))
		s.want(want, r.Sums[0].Key, r.Sums[0].ChargedSeconds, r.Coverage.GetNamesMerged())
	}
}
