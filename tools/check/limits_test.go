package check_test

import (
	"errors"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// limitPackages lists the packages that define the constants in limitRows.
var limitPackages = []string{"lease", "lease/license", "lease/access", "lease/plan", "rpc/client", "rpc/reports", "rpc/signin", "cmd/seatkeeper/internal/productfile", "fsm",
	"cluster/history", "rpc", "rpc/manage", "rpc/admission", "rpc/changes", "rpc/gateway", "rpc/decode", "rpc/metrics", "rpc/console/manual", "rpc/proto/wire", "cmd/seatkeeper/internal/debuglog"}

// packageFiles returns the non-test files of the package in dir.
func packageFiles(t *testing.T, dir string) []*ast.File {
	t.Helper()
	var files []*ast.File
	for _, s := range sources(t) {
		if s.dir == dir && !s.test {
			files = append(files, s.file)
		}
	}
	if len(files) == 0 {
		t.Fatalf("package %s does not exist", dir)
	}
	return files
}

// timeOnly is an importer that provides only a stub of package time, which is all that the values of the limits need.
type timeOnly struct{}

func (timeOnly) Import(path string) (*types.Package, error) {
	if path != "time" {
		return nil, errors.New("not needed")
	}
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, "", `package time; type Duration int64
const Microsecond, Millisecond, Second, Minute, Hour Duration = 1e3, 1e6, 1e9, 60e9, 3600e9`, 0)
	if err != nil {
		return nil, err
	}
	return new(types.Config).Check(path, set, []*ast.File{file}, nil)
}

// Every value in docs/reference/limits.md must match its constant in the code.
func TestDocumentedLimitsMatchTheCode(t *testing.T) {
	page, err := os.ReadFile("docs/reference/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	// Ignore the page from the heading "Connections" onward, because the tables there do not document Go constants.
	limits, _, _ := strings.Cut(string(page), "\n## Connections\n")
	units := map[string]float64{"": 1, "KiB": 1 << 10, "MiB": 1 << 20, "s": 1e9, "min": 60e9, "h": 3600e9, "days": 24 * 3600e9}
	constants := map[string]string{}
	for name, row := range limitRows {
		constants[row] = name
	}
	listed := map[string]float64{}
	for _, m := range regexp.MustCompile(`(?m)^\| ([^|]+) \| ([0-9.,]+) ?([A-Za-z]*) \|[^|]*\|$`).FindAllStringSubmatch(limits, -1) {
		n, err := strconv.ParseFloat(strings.ReplaceAll(m[2], ",", ""), 64)
		if err != nil || units[m[3]] == 0 {
			t.Errorf("docs/reference/limits.md: %q is %s %s, which is not a number with a known unit", m[1], m[2], m[3])
		}
		name, ok := constants[m[1]]
		if !ok {
			t.Errorf("docs/reference/limits.md: the row %q is repeated or has no constant in limitRows", m[1])
			continue
		}
		listed[name] = n * units[m[3]]
		delete(constants, m[1])
	}
	for name, row := range limitRows {
		if _, ok := listed[name]; !ok {
			t.Errorf("docs/reference/limits.md has no row %q for %s", row, name)
		}
	}
	check := types.Config{IgnoreFuncBodies: true, Importer: timeOnly{}, Error: func(error) {}}
	for _, dir := range limitPackages {
		code, _ := check.Check(dir, fileSet, packageFiles(t, dir), nil) // errors are expected, because most imports are missing
		for _, name := range code.Scope().Names() {
			c, ok := code.Scope().Lookup(name).(*types.Const)
			if !ok || c.Val().Kind() != constant.Int || filepath.Base(fileSet.Position(c.Pos()).Filename) == "deprecated.go" {
				continue
			}
			full := code.Name() + "." + name
			value, _ := constant.Float64Val(c.Val())
			if got, there := listed[full]; there && got != value {
				t.Errorf("%s is %s in the code, and not what docs/reference/limits.md says", full, c.Val())
			}
			delete(listed, full)
		}
	}
	for name := range listed {
		t.Errorf("docs/reference/limits.md lists %s, which no longer exists in the code", name)
	}
}
