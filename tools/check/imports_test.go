package check_test

import (
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// patterns is a space-separated list of package paths. As in the go command, "a" matches only
// package a, "a/..." matches a and all packages below it, and "..." matches every package.
// Packages of this repository are written without the module path, and its top directory is ".".
type patterns string

func (p patterns) match(pkg string) bool {
	for pattern := range strings.FieldsSeq(string(p)) {
		tree, recursive := strings.CutSuffix(pattern, "/...")
		if pattern == "..." || pkg == tree || recursive && strings.HasPrefix(pkg, tree+"/") {
			return true
		}
	}
	return false
}

// An importRule restricts the imports of non-test files.
type importRule struct {
	from, except patterns // the packages to which the rule applies
	only         patterns // if set, the only packages of this repository that the matching packages may import
	deny         patterns // packages that the matching packages must not import
	transitive   bool     // also check imports made through other packages of this repository
	why          string
}

const (
	// clientPackages are the packages that use a cluster only through its API.
	clientPackages = "rpc/client/... rpc/agent/... sdk/... bench/... jepsen/..."
	// sharedCommandPackages are the helper packages that the groups of CLI subcommands share.
	sharedCommandPackages = "cmd/seatkeeper/internal/cli cmd/seatkeeper/internal/config cmd/seatkeeper/internal/certs " +
		"cmd/seatkeeper/internal/files cmd/seatkeeper/internal/child cmd/seatkeeper/internal/payload"
	// commandLibraries are the packages of the seatkeeper binary, apart from sharedCommandPackages, that define no subcommand.
	commandLibraries = "cmd/seatkeeper/internal/view cmd/seatkeeper/internal/policyinput cmd/seatkeeper/internal/seatrequest " +
		"cmd/seatkeeper/internal/localnode cmd/seatkeeper/internal/notify cmd/seatkeeper/internal/jointoken " +
		"cmd/seatkeeper/internal/debuglog cmd/seatkeeper/internal/productfile cmd/seatkeeper/internal/mirror/report " +
		"cmd/seatkeeper/internal/codepage cmd/seatkeeper/internal/winservice cmd/seatkeeper/internal/oneprocessor"
)

var importRules = []importRule{
	// These rules enforce the layers lease, fsm, cluster, rpc and cmd. A layer must not import a later one.
	{from: "internal/...", except: "internal/machine internal/owner", only: "internal/...",
		why: "any layer may use these helpers, so they depend on none"},
	{from: "internal/owner", only: "lease/names",
		why: "it only compares the owners of sessions"},
	{from: "internal/machine", only: "lease/license",
		why: "it only adds the system's machine ID to the license format, which does no I/O"},
	{from: "lease/...", only: "lease/... internal/lazyregexp internal/plaintext internal/strictyaml internal/timetext",
		why: "the licensing rules must be testable without the rest of the server"},
	{from: "fsm/...", except: "fsm/internal/generator fsm/fsmtest", only: "lease lease/access fsm/proto/...",
		why: "the state machine only applies the rules to log entries"},
	{from: "fsm/internal/generator", only: "lease lease/access fsm internal/proptest",
		why: "property-based tests need nothing but the state machine"},
	{from: "cluster/...", only: "lease/... fsm/... cluster/... internal/...",
		why: "a node replicates commands regardless of how they arrive"},
	{from: "rpc/...", only: "lease/... fsm/... cluster/... rpc/... internal/... docs .",
		why: "the API does not depend on the programs that use it"},

	// These rules restrict imports between the packages of the server.
	{from: "...", except: "cluster/... cmd/...", deny: "cluster/storage",
		why: "only the node and the offline commands access a data directory"},
	{from: "cluster/storage cluster/records cluster/history cluster/backupfile", deny: "cluster/transport", transitive: true,
		why: "stored data must be readable without a network"},
	{from: "rpc/admission rpc/console rpc/decode rpc/encode rpc/gateway rpc/listener", deny: "fsm/... cluster/...",
		why: "these parts of the API reach the node only through the request handlers"},
	{from: "rpc/...", except: "rpc", deny: "rpc/manage",
		why: "the management services must be reached through the interceptor, which authorizes every call"},
	{from: sharedCommandPackages, only: sharedCommandPackages + " lease/... fsm/... cluster/... rpc/... internal/...",
		why: "helpers that all commands share must not depend on a command"},
	{from: "cmd/seatkeeper/internal/...", except: "cmd/seatkeeper/internal/root cmd/seatkeeper/internal/clitest",
		only: sharedCommandPackages + " " + commandLibraries + " lease/... fsm/... cluster/... rpc/... internal/... bench/...",
		why:  "only the command tree imports a group of commands, so move the shared code to a package that defines no command"},
	{from: "...", except: "jepsen/... internal/routetest/check", deny: "cluster/sim fsm/fsmtest rpc/rpctest rpc/client/clienttest internal/doctest internal/porttest internal/proxytest internal/routetest jepsen/...",
		why: "test support must not be linked into the product"},
	{from: "...", except: "fsm/internal/generator", deny: "internal/proptest",
		why: "test support must not be linked into the product"},

	// These rules restrict what client packages may import.
	{from: clientPackages, only: clientPackages + " lease/... rpc/proto/... internal/...", transitive: true,
		why: "a client must not depend on the server's code"},
	{from: "rpc/client/...", only: "rpc/client/... rpc/proto/... lease/... internal/...", deny: "internal/strictyaml lease/plan", transitive: true,
		why: "the Go SDK is linked into other vendors' programs"},
	{from: "sdk/...", only: "rpc/client lease lease/offline",
		why: "the other SDKs wrap the Go SDK and make no calls of their own"},
	{from: "jepsen/... bench/...", only: "jepsen/... bench/... rpc/client rpc/proto/... internal/connection",
		why: "the chaos harness and the benchmark must be independent of the rules that they test"},
	{from: "bench/load bench/peers", only: "bench/load",
		why: "the load generator must treat Seatkeeper and the systems it is compared with alike"},

	// These rules restrict which packages may import each third-party library.
	{from: "...", except: "fsm/... cluster/...", deny: "github.com/hashicorp/raft/...",
		why: "Raft is hidden from both the rules and the API"},
	{from: "...", except: "cluster/storage", deny: "github.com/hashicorp/raft-boltdb/... go.etcd.io/bbolt/...",
		why: "only cluster/storage knows the format of the log on disk"},
	{from: "...", except: "cluster/history", deny: "modernc.org/...",
		why: "only cluster/history knows the format of the usage database"},
	{from: "...", except: "cluster/transport", deny: "github.com/hashicorp/memberlist/...",
		why: "gossip is only a hint for membership"},
	{from: "...", except: "rpc/... cmd/... bench/... jepsen/... internal/proxytest internal/routetest sdk/c/core", deny: "google.golang.org/grpc/... net/http/...",
		why: "only the API and its callers use gRPC or HTTP"},
	{from: "...", except: "rpc/...", deny: "github.com/grpc-ecosystem/grpc-gateway/...",
		why: "only the API translates between JSON and gRPC"},
	{from: "...", except: "cmd/...", deny: "github.com/spf13/cobra/... charm.land/...",
		why: "only commands parse flags or draw on a terminal"},
	{from: "...", except: "cmd/...", deny: "go.opentelemetry.io/otel/sdk/... go.opentelemetry.io/otel/exporters/...",
		why: "the program decides where traces are sent"},
	{from: "...", except: "cluster/... rpc/... cmd/...", deny: "go.opentelemetry.io/otel/...",
		why: "the rules and the state machine are traced by their callers"},
	{from: "...", except: "cmd/... lease/policyfile internal/strictyaml", deny: "github.com/goccy/go-yaml/...",
		why: "configuration and policies are parsed once and passed on as values"},
}

// An importGraph maps each package of this repository to the imports of its non-test files, on
// all platforms.
type importGraph map[string][]string

func loadImportGraph(t *testing.T) importGraph {
	t.Helper()
	graph := importGraph{}
	for _, s := range sources(t) {
		if s.test {
			continue
		}
		imports := append(graph[s.dir], s.imports()...)
		slices.Sort(imports)
		graph[s.dir] = slices.Compact(imports)
	}
	return graph
}

// violations describes each import that breaks a rule.
func (g importGraph) violations() []string {
	var found []string
	for _, pkg := range slices.Sorted(maps.Keys(g)) {
		for _, rule := range importRules {
			if rule.from.match(pkg) && !rule.except.match(pkg) {
				found = append(found, g.check(pkg, rule)...)
			}
		}
	}
	return found
}

// check applies a rule to one package. Each result shows the chain of imports.
func (g importGraph) check(pkg string, rule importRule) (found []string) {
	seen := map[string]bool{}
	var visit func(importer, chain string)
	visit = func(importer, chain string) {
		for _, imp := range g[importer] {
			if seen[imp] {
				continue
			}
			seen[imp] = true
			_, ours := g[imp]
			switch {
			case rule.deny.match(imp), ours && rule.only != "" && !rule.only.match(imp):
				found = append(found, fmt.Sprintf("%s -> %s is not allowed: %s", chain, imp, rule.why))
			case rule.transitive:
				visit(imp, chain+" -> "+imp)
			}
		}
	}
	visit(pkg, pkg)
	return found
}

func TestPackagesObeyTheImportRules(t *testing.T) {
	for _, v := range loadImportGraph(t).violations() {
		t.Error(v)
	}
}

// A rule that names a moved or deleted package would silently stop checking anything.
func TestEveryPackageNamedInAnImportRuleExists(t *testing.T) {
	var known []string
	for pkg, imports := range loadImportGraph(t) {
		known = append(append(known, pkg), imports...)
	}
	for _, rule := range importRules {
		for _, list := range []patterns{rule.from, rule.except, rule.only, rule.deny} {
			for pattern := range strings.FieldsSeq(string(list)) {
				if !slices.ContainsFunc(known, patterns(pattern).match) {
					t.Errorf("%s matches no package (rule: %s)", pattern, rule.why)
				}
			}
		}
	}
}

func TestImportRulesRejectForbiddenImports(t *testing.T) {
	for _, c := range []struct{ pkg, imp string }{
		{"rpc", "cluster/sim"},
		{"fsm", "lease/plan"},
		{"rpc/console", "cluster/storage"},
		{"lease/usage", "fsm"},
		{"rpc/agent", "rpc/apierror"},
		{"rpc/proto/wire", "fsm"}, // this import would make rpc/client depend on fsm indirectly, which is forbidden
		{"jepsen/model", "lease"},
		{"rpc", "github.com/hashicorp/raft"},
		{"cmd/seatkeeper/internal/top", "cmd/seatkeeper/internal/admin/leases"},
		{"cmd/seatkeeper/internal/view", "cmd/seatkeeper/internal/seats"},
	} {
		graph := loadImportGraph(t)
		graph[c.pkg] = append(graph[c.pkg], c.imp)
		want := c.pkg + " -> " + c.imp + " is not allowed"
		if !strings.Contains(strings.Join(graph.violations(), "\n"), want) {
			t.Errorf("no rule forbids %s to import %s", c.pkg, c.imp)
		}
	}
}

// Unlike the rules in importRules, the restriction on importing go-metrics also applies to test files.
func TestGoMetricsLibraryIsImportedOnlyThroughItsCompatPackage(t *testing.T) {
	const metrics, compat patterns = "github.com/hashicorp/go-metrics/... github.com/armon/go-metrics/...", "github.com/hashicorp/go-metrics/compat/..."
	for _, s := range sources(t) {
		for _, imp := range s.imports() {
			if metrics.match(imp) && !compat.match(imp) {
				t.Errorf("%s imports %s: use go-metrics/compat, so that raft, bolt and memberlist report to the same sink", s.path, imp)
			}
		}
	}
}

// The Go SDK is linked into other vendors' programs. It must not bring in HashiCorp's MPL-licensed
// modules or OpenTelemetry, even through another library.
func TestGoSDKDoesNotDependOnHashiCorpOrOpenTelemetry(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", "./rpc/client").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for dep := range strings.FieldsSeq(string(out)) {
		if patterns("github.com/hashicorp/... github.com/armon/...").match(dep) {
			t.Errorf("rpc/client depends on %s: find the import with go mod why -m and remove it", dep)
		}
		if patterns("go.opentelemetry.io/...").match(dep) {
			t.Errorf("rpc/client depends on %s: tracing belongs in rpc/client/oteltrace", dep)
		}
	}
}
