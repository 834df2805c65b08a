package reports

import (
	"strings"
	"testing"
	"time"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestCostReportExplainsUsageWithoutAGroup(t *testing.T) {
	s := newEmptySite(t)
	l := s.mirror("acme", "27000@lic", map[string]int{"cad": 5})
	l.everyDay("cad", 2, 9*hour)
	s.importFebruary(l)
	s.mirror("omega", "27000@other", map[string]int{"idle": 5})
	s.price("cad", 1200_00)
	s.license("own", "acme", "solver", "1", 2)
	s.price("solver", 1200_00)
	s.hold("solver", "ann", "")
	s.pass(time.Hour)
	const cause, remedy = "groups that the policy defined when", "usage import --replace"
	for _, c := range []struct {
		request       *pb.RenewalRequest
		cause, remedy bool
	}{
		{inFebruary(&pb.RenewalRequest{CostBy: "group"}), true, true},
		{inFebruary(&pb.RenewalRequest{CostBy: "host_group"}), true, true},
		{inFebruary(&pb.RenewalRequest{CostBy: "project"}), false, false},
		{inFebruary(&pb.RenewalRequest{CostBy: "group", Vendor: "omega"}), false, false},
		{&pb.RenewalRequest{CostBy: "group", Feature: "solver"}, true, false},
	} {
		_, answer := s.renewal(c.request)
		notes := strings.Join(answer.Notes, " ")
		if strings.Contains(notes, cause) != c.cause || strings.Contains(notes, remedy) != c.remedy {
			t.Errorf("%v has the notes %q", c.request, notes)
		}
	}
}
