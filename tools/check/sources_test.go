// Package check_test checks the repository as a whole: the import rules, that the licensing rules
// are deterministic, that the module can be installed, and that the documentation matches the code.
package check_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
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

// source is one parsed Go file.
type source struct {
	path string // slash-separated, relative to the repository's root
	dir  string
	test bool
	file *ast.File
}

// fileSet holds the source positions of all parsed Go files.
var fileSet = token.NewFileSet()

// sources returns the repository's Go files regardless of their build constraints, except for test data and the directories
// in tools/ other than check and mutants. All tests share the result and must not modify it.
func sources(t *testing.T) []source {
	t.Helper()
	list, err := parseOnce()
	if err != nil {
		t.Fatal(err)
	}
	if len(list) == 0 {
		t.Fatal("no Go files found")
	}
	return list
}

var parseOnce = sync.OnceValues(func() (list []source, err error) {
	err = filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name = filepath.ToSlash(name)
		if d.IsDir() && skipDir(name) {
			return filepath.SkipDir
		}
		if d.IsDir() || path.Ext(name) != ".go" {
			return nil
		}
		mode := parser.SkipObjectResolution
		if strings.Contains(d.Name(), ".pb.") {
			mode |= parser.ImportsOnly // generated protobuf files are large, and no check reads their declarations
		}
		file, err := parser.ParseFile(fileSet, name, nil, mode)
		if err != nil {
			return err
		}
		list = append(list, source{name, path.Dir(name), strings.HasSuffix(name, "_test.go"), file})
		return nil
	})
	return list, err
})

func skipDir(dir string) bool {
	base := path.Base(dir)
	hidden := dir != "." && strings.HasPrefix(base, ".")
	tool := path.Dir(dir) == "tools" && base != "check" && base != "mutants"
	return hidden || tool || dir == "bin" || base == "testdata" || base == "node_modules"
}

// imports returns the file's imports, with the module path removed from those of this repository.
func (s source) imports() []string {
	var list []string
	for _, i := range s.file.Imports {
		name := strings.Trim(i.Path.Value, `"`)
		if name == module {
			name = "."
		}
		list = append(list, strings.TrimPrefix(name, module+"/"))
	}
	return list
}
