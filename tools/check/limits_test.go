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

// limitRooms have the limits of a server.
var limitRooms = []string{"lease", "lease/license", "lease/access", "lease/offline", "lease/proof", "lease/plan", "rpc/reports", "rpc/signin", "fsm", "cluster", "cluster/storage", "cluster/records", "cluster/transport", "rpc", "rpc/admission", "rpc/gateway", "rpc/listener", "rpc/logbuffer", "rpc/diagnosis", "rpc/decode", "rpc/metrics", "rpc/console"}

// filesIn parses the Go files of a room, but for its tests.
func filesIn(t *testing.T, set *token.FileSet, room string) []*ast.File {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(room, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	var files []*ast.File
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(set, name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	return files
}

// Nothing grows without bound, and beside each bound stands why it is as it is.
func TestEveryLimitHasItsReason(t *testing.T) {
	limit := regexp.MustCompile(`^(max|Max|Default)[A-Z]|^[a-z]+[A-Za-z]*(Timeout|Limit|Bound|Wait)$`)
	found, set := 0, token.NewFileSet()
	for _, room := range limitRooms {
		for _, file := range filesIn(t, set, room) {
			for _, d := range file.Decls {
				group, ok := d.(*ast.GenDecl)
				if !ok || group.Tok != token.CONST {
					continue
				}
				said := group.Doc != nil
				for _, s := range group.Specs {
					spec := s.(*ast.ValueSpec)
					said = said || spec.Doc != nil // of the lines that follow it too
					if !limit.MatchString(spec.Names[0].Name) {
						continue
					}
					if found++; !said && spec.Comment == nil {
						t.Errorf("%s has no comment that says why", set.Position(spec.Pos()))
					}
				}
			}
		}
	}
	if found < 100 {
		t.Errorf("%d limits found: the pattern misses them", found)
	}
}

// timeOnly imports what the values of limits need.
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

// docs/limits.md has the exported limits of the rules and of the API, because clients and operators
// meet them, and for whatever else it lists the value that it really has. Those of fsm and cluster
// are exported for other rooms. What can be set is compared by TestEveryConfigKeyIsDocumented.
func TestEveryLimitIsDocumented(t *testing.T) {
	page, err := os.ReadFile("docs/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	units := map[string]float64{"": 1, "KiB": 1 << 10, "MiB": 1 << 20, "s": 1e9, "min": 60e9, "h": 3600e9, "days": 24 * 3600e9}
	listed := map[string]float64{}
	for _, m := range regexp.MustCompile("(?m)^\\|.* \\| ([0-9.,]+) ?([A-Za-z]*) \\| `([a-z]+\\.[A-Za-z]+)` \\|$").FindAllStringSubmatch(string(page), -1) {
		n, err := strconv.ParseFloat(strings.ReplaceAll(m[1], ",", ""), 64)
		if err != nil || units[m[2]] == 0 {
			t.Errorf("docs/limits.md: %s is %s %s, which is no number with a unit", m[3], m[1], m[2])
		}
		listed[m[3]] = n * units[m[2]]
	}
	set := token.NewFileSet()
	check := types.Config{IgnoreFuncBodies: true, Importer: timeOnly{}, Error: func(error) {}}
	for _, room := range limitRooms {
		code, _ := check.Check(room, set, filesIn(t, set, room), nil) // fails for want of imports
		for _, name := range code.Scope().Names() {
			c, ok := code.Scope().Lookup(name).(*types.Const)
			if !ok || c.Val().Kind() != constant.Int {
				continue
			}
			full := code.Name() + "." + name
			value, _ := constant.Float64Val(c.Val())
			got, there := listed[full]
			switch {
			case there && got != value:
				t.Errorf("%s is %s in the code, and not what docs/limits.md says", full, c.Val())
			case !there && strings.HasPrefix(name, "Max") && (within(room, "lease") || room == "rpc"):
				t.Errorf("%s = %s is not in docs/limits.md: add its value and what happens beyond it", full, c.Val())
			}
			delete(listed, full)
		}
	}
	for name := range listed {
		t.Errorf("docs/limits.md lists %s, which is gone", name)
	}
}
