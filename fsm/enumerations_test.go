package fsm_test

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// valuesFile lists the values of every enumeration in a log entry, each with the first log version that may use it.
const valuesFile = "enumerations.txt"

// An old build refuses or misreads a value that it does not know, such as a new kind of policy rule, so it would get a
// different result during a rolling upgrade. A command that uses a new value must be encoded as a new kind of command.
func TestCommandThatUsesANewValueOfAnEnumerationNeedsItsLogVersion(t *testing.T) {
	cameWith := listedValues(t)
	constants := constantsByType(t)
	gone := maps.Clone(cameWith)
	problems := map[string]bool{}
	for _, cmd := range fsm.EveryCommand() {
		command := reflect.New(reflect.TypeOf(cmd)).Elem()
		command.Set(reflect.ValueOf(cmd))
		eachField(command, command.Type().Name(), func(path string, field reflect.Value) {
			original := reflect.ValueOf(field.Interface())
			defer field.Set(original)
			for _, c := range constants[field.Type().String()] {
				value := fmt.Sprintf("%s.%s = %s", c.Pkg().Name(), c.Name(), c.Val())
				delete(gone, value)
				version, listed := cameWith[value]
				if !listed {
					version = lastRecordedVersion + 1
					problems[fmt.Sprintf("add the line \"%d %s\" to testdata/%s", version, value, valuesFile)] = true
				}
				field.Set(reflect.ValueOf(constant.Val(c.Val())).Convert(field.Type()))
				encoded, err := fsm.EncodeCommand(command.Interface().(lease.Command))
				if err != nil {
					t.Fatalf("%s: %v", path, err)
				}
				if encoded.Needs() < version {
					problems[fmt.Sprintf("builds before log version %d do not know %s in %s: "+
						"encode commands that use it as a new kind of command of that version (fsm/DESIGN.md)", version, value, path)] = true
				}
			}
		})
	}
	for value := range gone {
		problems[fmt.Sprintf("%s was changed or removed, but stored logs contain it", value)] = true
	}
	for _, problem := range slices.Sorted(maps.Keys(problems)) {
		t.Error(problem)
	}
}

// listedValues returns the log version of each value in valuesFile.
func listedValues(t *testing.T) map[string]uint32 {
	cameWith := map[string]uint32{}
	for line := range strings.Lines(readFixture(t, "testdata", valuesFile)) {
		number, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if number == "" || number == "#" {
			continue
		}
		version, err := strconv.ParseUint(number, 10, 32)
		if err != nil {
			t.Fatalf("%s: %v", valuesFile, err)
		}
		cameWith[value] = uint32(version)
	}
	return cameWith
}

// constantsByType reads the exported constants from the source of the packages that define commands. The keys are the
// names of those packages' own types, such as "lease.RuleKind".
func constantsByType(t *testing.T) map[string][]*types.Const {
	constants := map[string][]*types.Const{}
	for _, dir := range []string{".", "../lease", "../lease/access"} {
		pkg := declarationsIn(t, dir)
		for _, name := range pkg.Scope().Names() {
			c, ok := pkg.Scope().Lookup(name).(*types.Const)
			if !ok || !c.Exported() {
				continue
			}
			if named, ok := c.Type().(*types.Named); ok {
				constants[named.String()] = append(constants[named.String()], c)
			}
		}
	}
	return constants
}

func declarationsIn(t *testing.T, dir string) *types.Package {
	names, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil || len(names) == 0 {
		t.Fatalf("no source in %s: %v", dir, err)
	}
	positions := token.NewFileSet()
	var files []*ast.File
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(positions, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	// The imports are not loaded, which causes errors. The enumerations do not depend on them.
	config := types.Config{IgnoreFuncBodies: true, Error: func(error) {}}
	pkg, _ := config.Check(files[0].Name.Name, positions, files, nil)
	return pkg
}

// eachField visits the exported fields of a command at any depth. Of a list, it visits the first element.
func eachField(v reflect.Value, path string, visit func(path string, field reflect.Value)) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() {
				eachField(v.Field(i), path+"."+f.Name, visit)
			}
		}
	case reflect.Slice, reflect.Array:
		if v.Len() > 0 {
			eachField(v.Index(0), path, visit)
		}
	case reflect.Pointer:
		if !v.IsNil() {
			eachField(v.Elem(), path, visit)
		}
	default:
		visit(path, v)
	}
}
