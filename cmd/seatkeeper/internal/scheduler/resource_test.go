package scheduler

import (
	"fmt"
	"strings"
	"testing"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestMappingsFromSchedulerResourcesToFeaturesAreParsedOrRejected(t *testing.T) {
	for definitions, want := range map[string]string{
		"cad mesh cad": "cad=cad///[] mesh=mesh///[]",
		"tool:2":       "tool:2=tool:2///[]",
		"cad:VARIANT=pro:version=2027.0:VENDOR=acme": "cad=cad/2027.0/pro/[acme]",
		"cad cadpro=cad:VARIANT=pro":                 "cad=cad///[] cadpro=cad//pro/[]",
		"new=cad:2027.0":                             "new=cad/2027.0//[]",
		"cad:VARIANT=VENDOR_STRING=2":                "cad=cad//VENDOR_STRING=2/[]",
		"cad cad:VARIANT=pro":                        "error: defined twice",
		"cad alias=cad":                              "error: the same seats",
		"cad:EDITION=pro":                            "error: only VARIANT",
		"pro=cad:EDITION=pro":                        "error: only VARIANT",
		"cad:2027.0:VARIANT=pro":                     "error: write :VERSION=2027.0",
		"cad:VARIANT=":                               "error: has no value",
		"cad:VERSION=new":                            "error: version",
		"cad:VENDOR=a:VENDOR=b":                      "error: given twice",
		"cad=":                                       "error: feature is missing",
	} {
		all, err := parseResources(strings.Fields(definitions))
		if message, fails := strings.CutPrefix(want, "error: "); fails {
			if err == nil || !strings.Contains(err.Error(), message) {
				t.Errorf("%s: got %v, want an error with %q", definitions, err, message)
			}
			continue
		}
		var got []string
		for _, name := range all.names() {
			it := all[name]
			got = append(got, fmt.Sprintf("%s=%s/%s/%s/%v", name, it.Feature, it.Version, it.Accept.GetVariant(), it.Accept.GetVendors()))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %s (%v), want %s", definitions, got, err, want)
		}
	}
}

func TestSeatsHeldForJobsAreCountedUnderTheMatchingSchedulerResource(t *testing.T) {
	all, err := parseResources([]string{"cad", "pro=cad:VARIANT=pro", "new=cad:VERSION=2027", "mesh:VENDOR=acme"})
	if err != nil {
		t.Fatal(err)
	}
	got := all.bookedSeats([]*pb.Booking{{Id: "job-1", Items: []*pb.BookedItem{
		{Feature: "cad", Version: "2027.0", Count: 1},
		{Feature: "cad", Version: "2027.0", Count: 2, Accept: &pb.Accept{Variant: "pro"}},
		{Feature: "cad", Version: "2027.0", Count: 4, RequestedVersion: "2027"},
		{Feature: "mesh", Version: "1.0", Count: 8},
	}}}, "job-")
	if want := "map[cad:1 mesh:8 new:4 pro:2]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}
