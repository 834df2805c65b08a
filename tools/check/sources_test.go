// Package check_test checks the repository as a whole: which package may import which, how large
// it may be, what tests may not do, and that documents name what exists.
package check_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestMain runs the tests in the repository's root.
func TestMain(m *testing.M) {
	if err := os.Chdir("../.."); err != nil {
		panic(err)
	}
	m.Run()
}

const module = "github.com/seatkeeper/seatkeeper"

// source is one Go file, whatever its build constraints say.
type source struct {
	path string // slash-separated, from the repository's root
	room string // its directory
	test bool
	set  *token.FileSet
	file *ast.File
}

// sources parses every Go file of the module.
func sources(t *testing.T) []source {
	t.Helper()
	var list []source
	err := filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if name != "." && (strings.HasPrefix(d.Name(), ".") || name == "bin" || filepath.Dir(name) == "tools" && d.Name() != "check" || d.Name() == "testdata") {
				return filepath.SkipDir
			}
			return nil
		}
		if filepath.Ext(name) != ".go" {
			return nil
		}
		set := token.NewFileSet()
		file, err := parser.ParseFile(set, name, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		slash := filepath.ToSlash(name)
		list = append(list, source{slash, path.Dir(slash), strings.HasSuffix(name, "_test.go"), set, file})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(list) == 0 {
		t.Fatal("no Go files found: run this test in the repository's root")
	}
	return list
}

func (s source) imports() []string {
	var list []string
	for _, i := range s.file.Imports {
		list = append(list, strings.Trim(i.Path.Value, `"`))
	}
	return list
}

func (s source) at(pos token.Pos) string { return s.set.Position(pos).String() }

// within says whether dir is room or lies below it.
func within(dir, room string) bool { return dir == room || strings.HasPrefix(dir, room+"/") }

// eachCall calls found for every use of one of the names of a package.
func (s source) eachCall(pkg string, names []string, found func(pos token.Pos, name string)) {
	ast.Inspect(s.file, func(n ast.Node) bool {
		sel, ok := n.(*ast.SelectorExpr)
		if !ok {
			return true
		}
		if x, ok := sel.X.(*ast.Ident); ok && x.Name == pkg && slices.Contains(names, sel.Sel.Name) {
			found(sel.Pos(), sel.Sel.Name)
		}
		return true
	})
}

// A package that outgrows this has several subjects. The ledger is one type and stays together.
func TestPackagesStaySmall(t *testing.T) {
	const mostFiles, mostLines = 40, 6000
	files, lines := map[string]int{}, map[string]int{}
	for _, s := range sources(t) {
		if !s.test && s.room != "lease" && !strings.Contains(s.path, ".pb.") {
			files[s.room]++
			lines[s.room] += s.set.File(s.file.Pos()).LineCount()
		}
	}
	for room := range files {
		if files[room] > mostFiles || lines[room] > mostLines {
			t.Errorf("%s has %d source files and %d lines, at most %d and %d are allowed: split it", room, files[room], lines[room], mostFiles, mostLines)
		}
	}
}
