//go:build linux

package e2e

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

// surfaceList has one line for each item of the documented surface.
const surfaceList = "testdata/surface.list"

var writeSurface = flag.Bool("write-reference", false, "rewrite "+surfaceList)

// The documented surface is what programs and scripts may rely on: commands, flags, config keys, routes, fields, metrics,
// notifications, pod annotations, and Go and C declarations. The list makes each change to it visible in a commit.
func TestSurfaceReferenceIsCurrent(t *testing.T) {
	t.Parallel()
	built := documentedSurface(t, "../../..", programUnderTest(t))
	if *writeSurface {
		if err := os.WriteFile(surfaceList, []byte(strings.Join(built, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	listed := listedSurface(t)
	for _, item := range missingFrom(built, listed) {
		t.Errorf("the build lacks %q; if that is intended, add an upgrade step to CHANGELOG.md and run make gen", item)
	}
	for _, item := range missingFrom(listed, built) {
		t.Errorf("%s lacks %q; run make gen", surfaceList, item)
	}
}

func TestChangelogNamesWhatWasRemovedSinceTheLastRelease(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	listed := listedSurface(t)
	unreleased := unreleasedSection(string(readAll(t, "../../../CHANGELOG.md")))
	removed := missingFrom(listed, documentedSurface(t, releasedSource(t), releasedBuild(t)))
	for _, item := range removed {
		if name := changelogName(item, listed); !namesInCode(unreleased, name) {
			t.Errorf("the last release has %q, and this build does not; add an upgrade step that names `%s` under \"## Unreleased\" in CHANGELOG.md", item, name)
		}
	}
}

func TestOnlyTheUnreleasedSectionCanNameARemovedItem(t *testing.T) {
	t.Parallel()
	const (
		top      = "# Changelog\n\nRun `intro`.\n\n"
		released = "## 2027-01-08 (f9a868b5, log version 9)\n\n### Before you upgrade\n\nRemove `old`.\n"
	)
	for changelog, want := range map[string][]string{
		top + "## Unreleased\n\n### Before you upgrade\n\nRemove `first`.\n\n### New\n\nUse `last`.\n\n" + released: {"first", "last"},
		top + "## Unreleased\n" + released: nil,
		top + released:                     nil,
	} {
		section := unreleasedSection(changelog)
		named := slices.DeleteFunc([]string{"intro", "first", "last", "old"}, func(name string) bool { return !namesInCode(section, name) })
		if !slices.Equal(named, want) {
			t.Errorf("found %q, want %q, in:\n%s", named, want, changelog)
		}
	}
}

func TestUpgradeStepMustNameTheRemovedItemAsCode(t *testing.T) {
	t.Parallel()
	const changelog = "Remove `log_store`, and replace `mirror.key` with `ignore: true`. `Policies.PolicyReserve` is gone.\n" +
		"Run `seatkeeper debug bundle FILE` without `-o`. Rename `Licence()`. The `tenant` field and `seatkeeper_free` are gone.\n"
	listed := []string{"field Lease string id = 1", "go client.Seat"}
	for item, want := range map[string]bool{
		"key log_store":               true,
		"key mirror.key":              true,
		"key gossip.key":              false,
		"key log":                     false,
		"key replace":                 false,
		"call Policies.PolicyReserve": true,
		"field PolicyReserveRequest uint32 seats = 1": true,
		"field Lease string tenant = 2":               true,
		"field Lease uint32 seats = 3":                false,
		"command seatkeeper-debug-bundle":             true,
		"command seatkeeper-debug-log":                false,
		"flag seatkeeper-debug-bundle -o":             true,
		"flag seatkeeper-debug-bundle --node":         false,
		"go client.Seat.Licence":                      true,
		"go client.Licence.ID":                        true,
		"go client.Seat.Close":                        false,
		"metric seatkeeper_free gauge":                true,
		"metric seatkeeper_used gauge":                false,
		"c int seatkeeper_free(void *)":               true,
		"c int seatkeeper_close(seatkeeper_free *)":   false,
		"c typedef struct { int n; } seatkeeper_free": true,
	} {
		if got := namesInCode(changelog, changelogName(item, listed)); got != want {
			t.Errorf("%q is named: %v, want %v", item, got, want)
		}
	}
}

func listedSurface(t *testing.T) []string {
	return strings.Split(strings.TrimSpace(string(readAll(t, surfaceList))), "\n")
}

// missingFrom returns the items that a list lacks.
func missingFrom(list, items []string) []string {
	sorted := slices.Sorted(slices.Values(list))
	return slices.DeleteFunc(slices.Clone(items), func(item string) bool {
		_, found := slices.BinarySearch(sorted, item)
		return found
	})
}

// unreleasedSection returns the changes since the last release. The older sections name many items that still exist.
func unreleasedSection(changelog string) string {
	_, rest, _ := strings.Cut(changelog, "\n## Unreleased")
	section, _, _ := strings.Cut(rest, "\n## ")
	return section
}

// changelogName returns the name for which the user of a removed item would search the changelog. If a whole type or
// message is gone, its name stands for its members.
func changelogName(item string, listed []string) string {
	words := strings.Fields(item)
	last := words[len(words)-1]
	switch words[0] {
	case "command":
		return strings.TrimPrefix(last, "seatkeeper-")
	case "go":
		names := strings.Split(last, ".") // the package, the declaration, and perhaps a member
		if slices.Contains(listed, "go "+names[0]+"."+names[1]) {
			return names[len(names)-1]
		}
		return names[1]
	case "call":
		return last[strings.LastIndex(last, ".")+1:]
	case "metric":
		return words[1]
	case "c":
		if name := cName.FindStringSubmatch(item); name != nil {
			return name[1] + name[2]
		}
	case "field":
		message := words[1]
		if slices.ContainsFunc(listed, func(other string) bool { return strings.HasPrefix(other, "field "+message+" ") }) {
			return words[len(words)-3]
		}
		return strings.TrimSuffix(strings.TrimSuffix(message, "Request"), "Response") // the messages of a call go with it
	}
	return strings.TrimSuffix(last, ";")
}

// cName matches the name of a function, a function type or a constant.
var cName = regexp.MustCompile(`^[^{]*?(?:(\w+)\)?\(|(\w+) (?:= )?\d+$)`)

// namesInCode reports whether a Markdown text has a name as a whole word between backticks. A hyphen inside the name also matches
// a space, as between the words of a command.
func namesInCode(text, name string) bool {
	pattern := regexp.MustCompile(`\b-`).ReplaceAllString(regexp.QuoteMeta(name), "[- ]")
	word := regexp.MustCompile(`[^\w-]` + pattern + `[^\w-]`)
	return slices.ContainsFunc(regexp.MustCompile("`[^`]+`").FindAllString(text, -1), word.MatchString)
}

// documentedSurface returns the sorted surface of a source tree and of the program that was built from it.
func documentedSurface(t *testing.T, root, program string) (list []string) {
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
	}
	for _, text := range readSourceFiles(t, root+"/rpc/*.go", root+"/rpc/agent/*.go", root+"/rpc/console/*.go", root+"/rpc/diagnosis/*.go") {
		if strings.HasPrefix(text, "//go:build nextversion") {
			continue
		}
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
	// Each kind of alarm is also a kind of notification. Another test compares alarms.md with the kinds in the code.
	collect(string(readAll(t, root+"/docs/reference/alarms.md")), "(?m)^\\| `(\\w+)` \\|", "notification kind $1")
	for _, text := range readSourceFiles(t, root+"/cmd/seatkeeper/internal/gate/*.go") {
		collect(text, `"(seatkeeper\.dev/[\w-]+)"`, "annotation $1")
	}
	list = append(list, cDeclarations(t, root)...)
	list = append(list, publicGoNames(t, root)...)
	slices.Sort(list)
	return slices.Compact(list)
}

// cDeclarations lists the declarations of the C header with their types and values, which
// make up the ABI. Parameter names are left out.
func cDeclarations(t *testing.T, root string) (list []string) {
	header := root + "/sdk/c/include/seatkeeper.h"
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
