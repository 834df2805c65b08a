package check_test

import (
	"go/ast"
	"go/token"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"golang.org/x/mod/modfile"
)

func isStandard(importPath string) bool {
	first, _, _ := strings.Cut(importPath, "/")
	return !strings.Contains(first, ".")
}

// arrows says which rooms of this module a room may import. The longest matching room
// counts. Tests may look anywhere below them, and are not judged.
var arrows = []struct {
	room string
	may  []string
	why  string
}{
	{"lease", []string{"lease/internal/table", "lease/flexnet"}, "the rules depend only on their own tables, so that they can be read, tested and simulated alone"},
	{"lease/internal/table", nil, "data structures know nothing about seats"},
	{"lease/flexnet", nil, "a table of another product's numbers and words"},
	{"lease/usage", []string{"lease"}, "reports add up the ledger's events and decide nothing"},
	{"lease/plan", []string{"lease", "lease/usage"}, "a plan replays records through a ledger of its own"},
	{"lease/license", []string{"lease"}, "licence files become the words of the rules and know nothing else"},
	{"lease/policyfile", []string{"lease", "lease/strictyaml"}, "a policy's text means the same to the command line and to the API"},
	{"lease/strictyaml", nil, "the form of a file is judged without its meaning"},
	{"lease/offline", []string{"lease"}, "a token is verified where there is neither network nor server"},
	{"lease/proof", []string{"lease", "lease/license", "lease/offline"}, "a proof is verified inside other people's programs, also without a network"},
	{"lease/access", []string{"lease"}, "who may ask is judged beside the rules, with their words, and knows nothing else"},
	{"fsm", []string{"lease", "lease/access", "fsm/proto"}, "the state machine applies the rules; it must not know who proposes or serves"},
	{"fsm/proto", nil, "generated code"},
	{"cluster", []string{"lease", "lease/access", "fsm", "cluster/storage", "cluster/records", "cluster/transport"}, "a node replicates commands; what they mean and how they arrive is not its business"},
	{"cluster/storage", []string{"lease", "fsm"}, "a data directory is also read and recovered without a node or a network"},
	{"cluster/records", []string{"lease", "fsm"}, "records follow from applied entries alone, so that they are equal on all nodes"},
	{"cluster/transport", []string{"fsm"}, "the ports for nodes carry messages and decide nothing"},
	{"cluster/sim", []string{"lease", "fsm", "cluster"}, "the simulator runs real nodes and judges beliefs by the rules, without the network API"},
	{"rpc", []string{"lease", "lease/license", "lease/offline", "lease/proof", "lease/access", "fsm", "cluster", "rpc/proto", "rpc/mirrors", "rpc/console",
		"rpc/listener", "rpc/reports", "rpc/signin", "rpc/gateway", "rpc/auth", "rpc/admission", "rpc/decode", "rpc/apierror", "rpc/metrics", "rpc/logbuffer", "rpc/diagnosis"}, "the API decodes, admits and encodes; it calls downwards only"},
	{"rpc/listener", []string{"rpc/metrics"}, "a connection knows nothing of the calls on it"},
	{"rpc/gateway", []string{"lease", "rpc/proto", "rpc/apierror", "rpc/auth", "rpc/listener"}, "JSON is a spelling of the calls and reaches the node through their handlers only"},
	{"rpc/auth", []string{"lease", "fsm", "cluster", "rpc/proto", "rpc/apierror", "rpc/listener"}, "a caller is judged by its token and its connection, never by load"},
	{"rpc/signin", []string{"lease", "fsm", "cluster", "rpc/proto", "rpc/apierror", "rpc/auth", "rpc/decode"}, "a sign-in ends in an ordinary token, so nothing else knows of providers"},
	{"rpc/admission", []string{"lease", "rpc/proto", "rpc/apierror", "rpc/metrics"}, "load is judged without the ledger or the node"},
	{"rpc/decode", []string{"lease", "rpc/proto", "rpc/apierror"}, "the form of a request depends on no state"},
	{"rpc/reports", []string{"rpc/mirrors", "lease", "fsm", "cluster", "rpc/proto", "rpc/apierror", "rpc/decode"}, "reports read one node and change nothing"},
	{"rpc/apierror", []string{"lease", "fsm", "cluster", "rpc/proto"}, "it words the errors of all below, for all parts of the API"},
	{"rpc/metrics", []string{"rpc/mirrors", "lease", "fsm", "rpc/proto", "rpc/apierror"}, "all parts of the API count here"},
	{"rpc/diagnosis", []string{"rpc/mirrors", "lease", "fsm", "cluster", "rpc/proto", "rpc/apierror", "rpc/auth", "rpc/gateway", "rpc/logbuffer"}, "an examination reads one node and changes nothing"},
	{"rpc/logbuffer", nil, "lines of a log are text"},
	{"rpc/proto", nil, "generated code, and how it becomes bytes, for nodes and clients alike"},
	{"rpc/client", []string{"lease", "lease/offline", "rpc/proto"}, "the SDK goes into other people's programs: words and wire only"},
	{"sdk/c", []string{"lease", "rpc/client"}, "other languages get what the Go SDK decides, and speak to no node themselves"},
	{"rpc/agent", []string{"lease", "rpc/client"}, "an agent is a client like any other, for those who have none: it must not see inside a node"},
	{"rpc/mirrors", []string{"lease"}, "what mirrors leave in the ledger is read by nodes and mirrors alike"},
	{"rpc/mirror", []string{"lease", "rpc/client", "rpc/proto", "rpc/mirrors"}, "a mirror is a client like any other: it must not see inside a node"},
	{"rpc/rpctest", []string{"lease", "fsm", "cluster", "rpc"}, "it puts the real API on a real ledger for tests"},
	{"bench", []string{"bench/load", "rpc/client", "rpc/proto"}, "a benchmark measures what clients get: it must not see inside what it measures"},
	{"bench/load", nil, "the load and its clock serve the systems we are compared with, too: they know none of them"},
	{"cmd", []string{"lease", "lease/license", "lease/offline", "lease/proof", "fsm", "cluster", "rpc", "bench"}, "the top of the house may use all of it"},
	{"jepsen/peers", []string{"bench/load"}, "other systems are measured with our load and nothing else of ours"},
	{"jepsen", []string{"rpc/client", "rpc/proto"}, "the chaos harness is a client like any other: it must not see inside what it judges"},
}

func TestRoomsImportDownwardsOnly(t *testing.T) {
	for _, s := range sources(t) {
		if s.test {
			continue
		}
		best := -1
		for i, a := range arrows {
			if within(s.room, a.room) && (best < 0 || len(a.room) > len(arrows[best].room)) {
				best = i
			}
		}
		if best < 0 {
			if s.room != "." {
				t.Errorf("%s is in a room that no arrow names: add it to this table with its reason", s.path)
			}
			continue
		}
		rule := arrows[best]
		for _, imp := range s.imports() {
			target, ours := strings.CutPrefix(imp, module+"/")
			if !ours || within(target, rule.room) && !deeperRoom(target, rule.room) {
				continue
			}
			if !slices.ContainsFunc(rule.may, func(m string) bool { return within(target, m) }) {
				t.Errorf("%s imports %s: %s may import only %v, because %s", s.path, target, rule.room, rule.may, rule.why)
			}
		}
	}
}

// commands says which packages of the program one may import: main names the commands, they share
// what a run of any command needs, and that knows none of them.
var commands = map[string][]string{
	"files":    nil,
	"child":    nil,
	"config":   {"files"},
	"certs":    {"files", "config"},
	"cli":      {"files", "config", "certs"},
	"notify":   {"child", "config"},
	"server":   {"files", "config", "certs", "cli", "notify"},
	"seats":    {"files", "config", "cli"},
	"admin":    {"files", "config", "certs", "cli", "server"},
	"flexnet":  {"files", "config", "cli", "seats", "admin"},
	"doctor":   {"files", "config", "certs", "cli", "admin"},
	"top":      {"files", "config", "cli", "admin"},
	"mirror":   {"child", "files", "config", "cli", "seats"},
	"gate":     {"files", "cli", "seats"},
	"kubetest": {"cli"},
	"dev":      {"files", "config", "cli", "server"},
	"consumer": nil,
	"root":     {"files", "cli", "server", "seats", "admin", "flexnet", "doctor", "top", "mirror", "gate", "dev"},
}

func TestCommandsImportWhatTheyShareOnly(t *testing.T) {
	const room = "cmd/seatkeeper/internal/"
	for _, s := range sources(t) {
		name, ours := strings.CutPrefix(s.room, room)
		if !ours || s.test {
			continue
		}
		may, known := commands[name]
		if !known {
			t.Errorf("%s is in a package that no arrow names: add it to this table", s.path)
		}
		for _, imp := range s.imports() {
			if target, ours := strings.CutPrefix(imp, module+"/"+room); ours && !slices.Contains(may, target) {
				t.Errorf("%s imports %s: %s may import only %v", s.path, target, name, may)
			}
		}
	}
}

// deeperRoom says whether target belongs to a room of its own below room.
func deeperRoom(target, room string) bool {
	for _, a := range arrows {
		if a.room != room && within(a.room, room) && within(target, a.room) {
			return true
		}
	}
	return false
}

// keepers says which rooms alone may import a package (or what lies below it).
var keepers = []struct {
	pkg   string
	rooms []string
	why   string
}{
	{"github.com/hashicorp/raft", []string{"fsm", "cluster"}, "raft is a detail below the API, and above the rules"},
	{"github.com/hashicorp/raft-boltdb", []string{"cluster/storage"}, "the log on disk belongs to the data directory"},
	{"go.etcd.io/bbolt", []string{"cluster/storage"}, "the log on disk belongs to the data directory"},
	{"github.com/hashicorp/memberlist", []string{"cluster/transport"}, "gossip is a hint for membership and for nothing else"},
	{"google.golang.org/grpc", []string{"rpc", "cmd", "bench", "jepsen"}, "only the API and its callers speak on the wire"},
	{"github.com/grpc-ecosystem/grpc-gateway", []string{"rpc"}, "only the API speaks JSON over HTTP"},
	{"net/http", []string{"rpc", "cmd", "bench", "jepsen"}, "nothing below the API serves or calls HTTP"},
	{"github.com/spf13/cobra", []string{"cmd"}, "only commands have flags"},
	{"charm.land", []string{"cmd"}, "only commands draw on a terminal"},
	{"go.opentelemetry.io/otel/sdk", []string{"cmd"}, "where traces go is decided at the top"},
	{"go.opentelemetry.io/otel/exporters", []string{"cmd"}, "where traces go is decided at the top"},
	{"go.opentelemetry.io/otel", []string{"cluster", "rpc", "cmd"}, "the rules and the state machine are timed by who calls them"},
	{"github.com/goccy/go-yaml", []string{"cmd", "lease/policyfile", "lease/strictyaml"}, "configuration and policies are read once and handed down as values"},
}

func TestPackagesStayInTheirRooms(t *testing.T) {
	for _, s := range sources(t) {
		if s.test {
			continue
		}
		for _, imp := range s.imports() {
			for _, k := range keepers {
				if !within(imp, k.pkg) || slices.ContainsFunc(k.rooms, func(r string) bool { return within(s.room, r) }) {
					continue
				}
				t.Errorf("%s imports %s, which only %v may: %s", s.path, imp, k.rooms, k.why)
			}
		}
	}
}

// The rules of the ledger are a pure function: the standard library, but none of what
// makes two runs differ.
var impure = map[string]string{
	"net":          "the rules do no input or output",
	"net/http":     "the rules do no input or output",
	"os":           "the rules do no input or output",
	"os/exec":      "the rules do no input or output",
	"io/fs":        "the rules do no input or output",
	"log":          "the rules write no log: what happened is in their replies and events",
	"log/slog":     "the rules write no log: what happened is in their replies and events",
	"math/rand":    "the same commands must make the same ledger",
	"math/rand/v2": "the same commands must make the same ledger",
	"crypto/rand":  "the same commands must make the same ledger",
	"sync":         "the rules start no goroutine and share nothing",
	"context":      "the rules wait for nothing",
	"unsafe":       "the rules have no business with memory",
}

var pureRooms = []string{"lease", "lease/access", "lease/flexnet", "lease/internal/table", "lease/usage"}

func TestRulesImportPureStandardLibraryOnly(t *testing.T) {
	for _, s := range sources(t) {
		if s.test || !slices.Contains(pureRooms, s.room) {
			continue
		}
		for _, imp := range s.imports() {
			if !isStandard(imp) && !slices.Contains(pureRooms, strings.TrimPrefix(imp, module+"/")) {
				t.Errorf("%s imports %s: the rules import the standard library only", s.path, imp)
			}
			if why, bad := impure[imp]; bad {
				t.Errorf("%s imports %s: %s", s.path, imp, why)
			}
		}
	}
}

// clockCalls read or wait for the process's clock.
var clockCalls = []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker"}

func TestNoProcessClockInPureRooms(t *testing.T) {
	for _, s := range sources(t) {
		sown := strings.HasSuffix(s.path, "_broken.go") // in builds with the tag "mutants" only
		if s.test || sown || !slices.Contains(pureRooms, s.room) && s.room != "lease/license" && s.room != "fsm" {
			continue
		}
		s.eachCall("time", clockCalls, func(pos token.Pos, name string) {
			t.Errorf("%s: time.%s: time is an argument here; a process clock would make nodes differ", s.at(pos), name)
		})
		if s.room == "fsm" {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if g, ok := n.(*ast.GoStmt); ok {
				t.Errorf("%s: a goroutine: the rules run where they are called", s.at(g.Pos()))
			}
			return true
		})
	}
}

func TestMetricsAreImportedAsCompatOnly(t *testing.T) {
	for _, s := range sources(t) {
		for _, imp := range s.imports() {
			if (within(imp, "github.com/hashicorp/go-metrics") || within(imp, "github.com/armon/go-metrics")) &&
				!within(imp, "github.com/hashicorp/go-metrics/compat") {
				t.Errorf("%s imports %s: use github.com/hashicorp/go-metrics/compat, or raft, bolt and memberlist report elsewhere", s.path, imp)
			}
		}
	}
}

// The SDK goes into other people's programs: the Mozilla licence of HashiCorp's
// modules must not come along, not even by a detour.
func TestClientBringsNoHashiCorpModule(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", "./rpc/client").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for dep := range strings.FieldsSeq(string(out)) {
		if within(dep, "github.com/hashicorp") || within(dep, "github.com/armon") {
			t.Errorf("rpc/client depends on %s: find the way with go mod why -m and cut it", dep)
		}
		if within(dep, "go.opentelemetry.io") {
			t.Errorf("rpc/client depends on %s: who wants traces takes rpc/client/oteltrace", dep)
		}
	}
}

// pinned are the versions that are known to build and run race-clean together; go.mod
// says why newer ones do not.
var pinned = map[string]string{
	"github.com/hashicorp/raft":           "v1.7.3",
	"github.com/hashicorp/raft-boltdb/v2": "v2.3.1",
	"github.com/hashicorp/memberlist":     "v0.6.0",
	"github.com/hashicorp/go-metrics":     "v0.6.1",
	"github.com/hashicorp/go-hclog":       "v1.6.3",
	"go.etcd.io/bbolt":                    "v1.5.0",
}

func TestPinnedVersions(t *testing.T) {
	data, err := os.ReadFile("go.mod")
	if err != nil {
		t.Fatal(err)
	}
	mod, err := modfile.Parse("go.mod", data, nil)
	if err != nil {
		t.Fatal(err)
	}
	if len(mod.Replace) > 0 {
		t.Errorf("go.mod has a replace directive: it would break go install %s/cmd/seatkeeper@version", module)
	}
	have := map[string]string{}
	for _, r := range mod.Require {
		have[r.Mod.Path] = r.Mod.Version
	}
	for name, want := range pinned {
		if have[name] != want {
			t.Errorf("go.mod requires %s %q, want %s: newer ones do not work together (see the comment in go.mod)", name, have[name], want)
		}
	}
}
