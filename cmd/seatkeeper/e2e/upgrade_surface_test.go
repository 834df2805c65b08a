//go:build linux

package e2e

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
)

var surfaceOf = flag.String("surface-of", "", "record the surface of this commit in the current set in testdata/released")

// nonPublicReportNames matches Go identifiers that earlier releases exported for aggregating reports. They may be removed. The
// manual never listed them as public, and no package for vendors exposes them.
var nonPublicReportNames = regexp.MustCompile(`^go (usage\.|lease\.(SumUsage|Usage(Sum|By|Point|Groups)|By|Concurrency|Unserved|ServedWithin|Denial(Record|ID)|(Book|Frozen)\.UsageGroups))`)

// neverServedPath is a route that the recorded public interface of the first release lists by mistake. The dashboard requested
// the route, but no node ever served it.
const neverServedPath = "path /v1/borrows"

// A release's surface is its public interface: commands, flags, config keys, routes, metrics, and Go and C declarations. The
// current build must keep every item that testdata/released lists for an earlier release.
func TestCurrentBuildKeepsThePublicInterfaceOfEarlierReleases(t *testing.T) {
	t.Parallel()
	if *surfaceOf != "" {
		recordSurface(t, *surfaceOf)
	}
	today := publicSurface(t, "../../..", programUnderTest(t), exportedGoNames)
	for _, list := range readSourceFiles(t, "testdata/released/*/surface*.txt") {
		for item := range strings.SplitSeq(strings.TrimSpace(list), "\n") {
			if _, there := slices.BinarySearch(today, item); !there && item != neverServedPath && !nonPublicReportNames.MatchString(item) {
				t.Errorf("%s was released and is gone: leave an alias", item)
			}
		}
	}
}

// recordSurface writes the items of a commit's public interface that are not recorded for an earlier release.
func recordSurface(t *testing.T, commit string) {
	file := filepath.Join(releasedDir, releasedSet, fmt.Sprintf("surface-%.8s.txt", commit))
	if _, err := os.Stat(file); err == nil {
		t.Fatalf("%s already exists, and a released set is never changed", file)
	}
	recorded := map[string]bool{}
	for _, list := range readSourceFiles(t, releasedDir+"/*/surface*.txt") {
		for item := range strings.SplitSeq(list, "\n") {
			recorded[item] = true
		}
	}
	binary := releasedBuild(t, commit)
	added := slices.DeleteFunc(publicSurface(t, releasedSource(t, commit), binary, publicGoNames), func(item string) bool { return recorded[item] })
	if err := os.WriteFile(file, []byte(strings.Join(added, "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
}

// publicSurface returns the sorted public interface of a source tree and of the program that was built from it.
// goNames selects its Go declarations.
func publicSurface(t *testing.T, root, program string, goNames func(t *testing.T, root string) []string) (list []string) {
	collect := func(text, pattern, form string) {
		re := regexp.MustCompile(pattern)
		for _, at := range re.FindAllStringSubmatchIndex(text, -1) {
			list = append(list, string(re.ExpandString(nil, form, text, at)))
		}
	}
	output := func(args ...string) string {
		cmd := exec.Command(program, args...)
		cmd.Env = dev.WithoutSettings(os.Environ())
		out, err := cmd.Output()
		if err != nil {
			t.Fatal(args, err)
		}
		return string(out)
	}
	pages := t.TempDir()
	output("man", pages)
	for file, text := range readSourceFiles(t, pages+"/*.1") {
		command := strings.TrimSuffix(filepath.Base(file), ".1")
		own, _, _ := strings.Cut(text, "OPTIONS INHERITED")
		list = append(list, "command "+command)
		collect(own, `\\fB(-[\w-]+)\\fP`, "flag "+command+" $1")
	}
	collect(output("config", "show"), `(?m)^([a-z]\S*) `, "key $1")
	// Read the metric names from metrics.md, which another test compares with the metrics of running nodes.
	for _, text := range readSourceFiles(t, root+"/docs/reference/metrics.md") {
		collect(text, "(?m)^\\| `(seatkeeper_\\w+)` \\| (\\w+)", "metric $1 $2")
	}
	for _, text := range readSourceFiles(t, root+"/rpc/proto/gateway.yaml") {
		collect(text, `(get|put|post|patch|delete): "?(/[^"{,} ]+)`, "route $1 $2")
		collect(text, `(?:get|post): "?(/[^"{,} ]+)`, "path $1")
	}
	for _, text := range readSourceFiles(t, root+"/rpc/*.go", root+"/rpc/agent/*.go", root+"/rpc/console/*.go", root+"/rpc/diagnosis/*.go") {
		collect(text, `"(?:[A-Z]+ )?(/(?:v1/|\.well-known/|debug/|livez|readyz|metrics|ui/)[\w/.-]*)"`, "path $1")
	}
	for _, text := range readSourceFiles(t, root+"/rpc/proto/seatkeeper/v1/*.proto") {
		for _, block := range regexp.MustCompile(`(?ms)^(?:message|service|enum) (\w+) \{$(.*?)^\}`).FindAllStringSubmatch(text, -1) {
			collect(block[2], `(?m)^ +rpc (\w+)`, "call "+block[1]+".$1")
			collect(block[2], `(?m)^ +(\w[^=/\n]* = \d+)`, "field "+block[1]+" $1")
		}
	}
	for _, text := range readSourceFiles(t, root+"/cmd/seatkeeper/internal/notify/hook.go") {
		collect(text, `kind\w+ += "(\w+)"`, "notification kind $1")
		collect(text, `json:"(\w+)`, "notification field $1")
		collect(text, `"(SEATKEEPER_NOTICE_\w+)=`, "notification variable $1")
	}
	for _, kind := range alarms.Kinds {
		list = append(list, "notification kind "+kind.Name)
	}
	for _, text := range readSourceFiles(t, root+"/cmd/seatkeeper/internal/gate/*.go") {
		collect(text, `"(seatkeeper\.dev/[\w-]+)"`, "annotation $1")
	}
	list = append(list, cDeclarations(t, root)...)
	list = append(list, goNames(t, root)...)
	slices.Sort(list)
	return slices.Compact(list)
}

// cDeclarations lists the declarations of the C header with their types and values, which
// make up the ABI. Parameter names are left out.
func cDeclarations(t *testing.T, root string) (list []string) {
	header := root + "/sdk/c/include/seatkeeper.h"
	if _, err := os.Stat(header); err != nil {
		header = root + "/rpc/client/c/include/seatkeeper.h" // the path of the header in release v4
	}
	text := regexp.MustCompile(`(?s)/\*.*?\*/`).ReplaceAllString(string(readAll(t, header)), "")
	declaration := regexp.MustCompile(`(?m)^(SEATKEEPER_API [^;]+|typedef struct[^}]+\} \w+|typedef [^;{]+;|#define \w+ \d+| +SEATKEEPER_\w+ = \d+)`)
	parameterName := regexp.MustCompile(`(?: |( \*))\w+([,)])`)
	for _, d := range declaration.FindAllString(text, -1) {
		d = strings.Join(strings.Fields(strings.TrimPrefix(d, "SEATKEEPER_API ")), " ")
		list = append(list, "c "+parameterName.ReplaceAllString(d, "$1$2"))
	}
	return list
}

// readSourceFiles returns the contents of the files that match the patterns, by file name. It skips test files.
func readSourceFiles(t *testing.T, patterns ...string) map[string]string {
	texts := map[string]string{}
	for _, pattern := range patterns {
		names, err := filepath.Glob(pattern)
		if len(names) == 0 {
			t.Fatalf("no file matches %s: %v", pattern, err)
		}
		for _, name := range names {
			text, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			if !strings.HasSuffix(name, "_test.go") {
				texts[name] = string(text)
			}
		}
	}
	return texts
}
