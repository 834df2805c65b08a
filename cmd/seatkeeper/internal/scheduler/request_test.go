package scheduler

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

var testFeatures = []string{"solver", "mesh"}

// describe formats a job's seat request as in "mesh:1 solver:2|mesh:2", where | separates alternatives. It returns "error" if err
// is not nil.
func describe(r request, err error) string {
	if err != nil {
		return "error"
	}
	var alternatives []string
	for _, d := range r {
		alternatives = append(alternatives, strings.Trim(strings.TrimPrefix(fmt.Sprint(d), "map"), "[]"))
	}
	return strings.Join(alternatives, "|")
}

func TestSlurmLicenseStringsAreParsedIntoSeatRequests(t *testing.T) {
	for _, c := range []struct{ licenses, configured, server, want string }{
		{licenses: "solver:2,other:9,mesh", want: "mesh:1 solver:2"},
		{licenses: "solver,solver*2;solver", want: "solver:4"},
		{licenses: "solver:2|mesh:2", want: "solver:2|mesh:2"},
		{licenses: "solver:2|other", want: "solver:2|"},
		{licenses: "solver:0", want: ""},
		{licenses: "solver@seatkeeper:2,solver", want: "solver:3"},
		{licenses: "solver@othersite", configured: "solver", want: ""},
		{licenses: "solver@othersite", configured: "solver@seatkeeper", want: ""},
		{licenses: "solver@db", configured: "solver@db", want: "solver:1"},
		{licenses: "solver@db:2,solver@othersite", server: "db", want: "solver:2"},
		{licenses: "solver:many", want: "error"},
		{licenses: "solver:99999999999,solver", want: "solver:2147483647"},
		{licenses: strings.Repeat("solver|", 64) + "mesh", want: "error"},
	} {
		s := slurm{&site{resources: resources{"solver": {Feature: "solver"}, "mesh": {Feature: "mesh"}}, licenseServer: c.server}}
		if got := describe(parseSlurm(c.licenses, s.featureOf([]slurmLicense{{name: c.configured}}))); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestSlurmLicensesMatchRegardlessOfCase(t *testing.T) {
	for _, c := range []struct{ features, license, configured, server, want string }{
		{features: "FlowSim", license: "flowsim@seatkeeper", want: "FlowSim"},
		{features: "FlowSim", license: "FLOWSIM", want: "FlowSim"},
		{features: "FlowSim", license: "flowsim@db", server: "DB", want: "FlowSim"},
		{features: "FlowSim", license: "flowsim@othersite", configured: "flowsim@seatkeeper", want: ""},
		{features: "FlowSim flowsim", license: "flowsim@seatkeeper", want: "flowsim"},
		{features: "FlowSim flowsim", license: "FlowSim", want: "FlowSim"},
		{features: "FlowSim FLOWSIM", license: "flowsim@seatkeeper", want: ""},
	} {
		defined, err := parseResources(strings.Fields(c.features))
		if err != nil {
			t.Fatal(err)
		}
		s := slurm{&site{resources: defined, licenseServer: c.server}}
		if got := s.featureOf([]slurmLicense{{name: c.configured}})(c.license); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestFirstNodeIsExtractedFromASlurmNodeList(t *testing.T) {
	for list, want := range map[string]string{"a,b": "a", "n[07-12,15],login": "n07", "rack[1,2]n[3-4]": "rack1n3", "": ""} {
		if got := firstNode(list); got != want {
			t.Errorf("%q: got %q, want %q", list, got, want)
		}
	}
}

func TestPBSResourceListsAreParsedIntoSeatRequests(t *testing.T) {
	for attributes, want := range map[string]string{
		"Resource_List.solver = 2\n    Resource_List.mem = 4gb":                 "solver:2",
		"Resource_List.select = 2:ncpus=8:sol\n\tver=2+mesh=1:solver=1":         "mesh:1 solver:5",
		"Resource_List.select = 3:solver=1\n    Resource_List.solver = 3":       "solver:3",
		"Variable_List = A=1,\n\tResource_List.solver = 9\n    Job_Name = wing": "",
		"Resource_List.solver = -1":                                             "error",
	} {
		d, err := parseQstat("Job Id: 1.head\n    " + attributes + "\n")[0].demand(testFeatures)
		if got := describe(request{d}, err); got != want {
			t.Errorf("%q: got %q, want %q", attributes, got, want)
		}
	}
}

func TestLSFRusageStringsAreParsedIntoSeatRequests(t *testing.T) {
	for _, c := range []struct{ requirement, chosen, want string }{
		{"select[a || b] rusage[mem=1.00,solver=2.00:duration=1m:mesh=1.00/job]", "", "mesh:1 solver:2"},
		{"rusage[solver=1/task, mesh=1/host]", "", "mesh:2 solver:6"},
		{"rusage[solver=0.5/task]", "", "solver:3"},
		{"rusage[solver=2] rusage[solver=1||mesh=1]", "", "solver:3|mesh:1 solver:2"},
		{"rusage[solver=1/task||mesh=2]", "solver 1.00 mem 100", "solver:6"},
		{"rusage[solver=1||mem=2]", "mem 2", ""},
		{"1*{rusage[mesh=1]} + {rusage[solver=1/task]}", "", "mesh:1 solver:5"},
		{"{rusage[mesh=1]} || {rusage[solver=2]}", "", "mesh:1|solver:2"},
		{"select[solver>0]", "", ""},
		{strings.Repeat("rusage[solver=1||mesh=1]", 7), "", "error"},
	} {
		if got := describe(parseLSF(c.requirement, c.chosen, parseAllocation("node1 4 node2 2"), testFeatures)); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestGridEngineSeatRequestsAreCountedPerSlotPerHostOrPerJob(t *testing.T) {
	for consumable, want := range map[string]string{"YES": "mesh:12", "HOST": "mesh:4", "JOB": "mesh:2"} {
		complexes := "#name shortcut type relop requestable consumable default urgency\nmesh m INT <= YES " + consumable + " 0 0\n"
		d, err := parseGridEngine("h_vmem=4G,mesh=9,mesh=2", complexes, allocation{tasks: 6, hosts: 2}, testFeatures)
		if got := describe(request{d}, err); got != want {
			t.Errorf("consumable %s: got %q, want %q", consumable, got, want)
		}
	}
}

func TestJobIsTerminatedOnlyIfItsSeatRequestCanNeverBeGranted(t *testing.T) {
	for reason, never := range map[lease.Reason]bool{
		lease.TooManyRequested: true, lease.Excluded: true, lease.NotIncluded: true, lease.MaxReached: true,
		lease.NoFeature: false, lease.LicenseExpired: false, lease.Fenced: false, lease.Forbidden: false, lease.ReservedForOthers: false,
		client.Unauthenticated: false, client.Unreachable: false,
	} {
		if r := refusalOf(&client.Error{Reason: reason, Final: true}); r.never != never {
			t.Errorf("%s: never is %v", reason, r.never)
		}
	}
	if refusalOf(&client.Error{Reason: lease.MaxReached}).never {
		t.Error("a cap that the user's other jobs have reached terminates the job")
	}
}

func TestJobWithAlternativeSeatRequestsWaitsForOneThatCanBeGranted(t *testing.T) {
	var awaited string
	r := firstAvailable(request{{"solver": 9}, {"mesh": 1}}, time.Hour, func(d demand, wait time.Duration) *refusal {
		if wait > 0 {
			awaited = describe(request{d}, nil)
		}
		if d["solver"] > 0 {
			return refusalOf(&client.Error{Reason: lease.TooManyRequested, Final: true})
		}
		return refusalOf(&client.Error{Reason: lease.NoSeats})
	})
	if r.never || awaited != "mesh:1" {
		t.Errorf("the job waits for %q, and gets %+v", awaited, r)
	}
}

func TestSampledJobPlacementsIncludeEveryUserAndEveryHost(t *testing.T) {
	for _, c := range []struct{ owners, hosts, want int }{{3, 4, 12}, {4, 3, 12}, {40, 300, 900}, {5000, 7, 5000}} {
		owners, hosts := make([]owner, c.owners), make([]host, c.hosts)
		for i := range owners {
			owners[i].user = fmt.Sprint("user", i)
		}
		for i := range hosts {
			hosts[i].name = fmt.Sprint("host", i)
		}
		names, pairs := map[string]bool{}, map[string]bool{}
		for _, j := range placements(append(owners, owners...), hosts) {
			names[j.User], names[j.Host], pairs[j.User+j.Host] = true, true, true
		}
		if len(names) != c.owners+c.hosts || len(pairs) != c.want {
			t.Errorf("%+v: %d names in %d pairs", c, len(names), len(pairs))
		}
	}
}
