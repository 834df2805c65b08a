package wire

import (
	"os"
	"regexp"
	"strings"
	"testing"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestEveryRPCMethodDeclaresWhetherItMayBeRetried(t *testing.T) {
	for name, m := range Methods {
		if m.safety == nil {
			t.Errorf("%s has no retry rule", name)
		}
		if m.Report && m.Safety(nil) != ReadOnly {
			t.Errorf("%s is a report, so it must be read-only", name)
		}
	}
}

func TestTableOfRPCMethodsAgreesWithTheHTTPRoutes(t *testing.T) {
	config, err := os.ReadFile("../gateway.yaml")
	if err != nil {
		t.Fatal(err)
	}
	binding := regexp.MustCompile(`(get|put|post|delete): "?([a-z0-9/-]*[a-z0-9])`)
	routes := map[string]string{} // maps each HTTP route to its gRPC method
	for _, rule := range regexp.MustCompile(`selector: ([\w.]+)\.(\w+),(.*)`).FindAllStringSubmatch(string(config), -1) {
		for _, b := range binding.FindAllStringSubmatch(rule[3], -1) {
			routes[strings.ToUpper(b[1])+" "+b[2]] = "/" + rule[1] + "/" + rule[2]
		}
	}
	for route, name := range routes {
		if strings.HasPrefix(route, "GET ") && Methods[name].Safety(nil) != ReadOnly {
			t.Errorf("%s has the route %s, but is not read-only", name, route)
		}
	}
	for name, m := range Methods {
		if m.Dashboard != "" && routes[m.Dashboard] != name {
			t.Errorf("%s is not a route of %s", m.Dashboard, name)
		}
	}
}

func TestRPCMethodLookupDoesNotAllocate(t *testing.T) {
	checkout := &pb.CheckoutRequest{SessionId: "s", Seq: 1}
	renew := &pb.RenewRequest{}
	allocs := testing.AllocsPerRun(100, func() {
		Methods[pb.Seats_Checkout_FullMethodName].Safety(checkout)
		Methods[pb.Seats_Renew_FullMethodName].Safety(renew)
	})
	if allocs != 0 {
		t.Errorf("%v allocations", allocs)
	}
}
