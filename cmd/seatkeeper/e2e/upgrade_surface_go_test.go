//go:build linux

package e2e

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var (
	// publicPackages are the hand-written packages that docs/integrate/clients.md lists as public.
	publicPackages = []string{"lease/proof", "rpc/agent/verify", "rpc/client", "rpc/client/clienttest", "rpc/client/oteltrace"}
	// partlyPublicPackages declare the types that the public packages use.
	partlyPublicPackages = []string{"lease", "lease/access", "lease/license", "lease/offline"}
)

func TestOnlyGoNamesForOtherProgramsAreListed(t *testing.T) {
	t.Parallel()
	var exported []string
	for _, o := range (sourceImporter{t, "../../..", map[string]*types.Package{}}).exported(slices.Concat(publicPackages, partlyPublicPackages)) {
		exported = append(exported, namesOf(o)...)
	}
	public := publicGoNames(t, "../../..")
	for name, want := range map[string]bool{
		"client.Session.Checkout": true,
		"lease.Item.Feature":      true,
		"lease.Accept.Variant":    true,
		"lease.Refusal.Reason":    true,
		"lease.NoSeats":           true,
		"offline.Claims.Until":    true,
		"lease.Ledger.Apply":      false,
		"lease.Checkout":          false,
		"lease.Loader":            false,
		"access.Token":            false,
	} {
		if !slices.Contains(exported, "go "+name) {
			t.Errorf("%s is not exported", name)
		}
		if got := slices.Contains(public, "go "+name); got != want {
			t.Errorf("%s is listed: %v, want %v", name, got, want)
		}
	}
	for _, name := range public {
		if !slices.Contains(exported, name) {
			t.Errorf("%s is public, but its package is not; add it to the manual and to partlyPublicPackages", name)
		}
	}
}

// publicGoNames returns the names that the manual declares public. They are the names of the public packages, the types
// that their signatures and fields reach, and the constants of those types.
func publicGoNames(t *testing.T, root string) (list []string) {
	packages := sourceImporter{t, root, map[string]*types.Package{}}
	public := reachedNames{}
	for _, o := range packages.exported(publicPackages) {
		public.add(o)
	}
	for _, o := range packages.exported(partlyPublicPackages) {
		_, isConstant := o.(*types.Const)
		named, isNamed := o.Type().(*types.Named)
		if isConstant && isNamed && public[named.Obj()] {
			public.add(o)
		}
	}
	for o := range public {
		list = append(list, namesOf(o)...)
	}
	return list
}

// reachedNames is a set of declarations that includes every type that another program can reach from them.
type reachedNames map[types.Object]bool

// add adds a declaration, unless it is predeclared or is the ledger, which only the server uses.
func (r reachedNames) add(o types.Object) {
	if r[o] || o.Pkg() == nil || o.Pkg().Name() == "lease" && o.Name() == "Ledger" {
		return
	}
	r[o] = true
	r.follow(types.Unalias(o.Type()))
	if _, isType := o.(*types.TypeName); !isType {
		return
	}
	r.follow(o.Type().Underlying())
	for _, receiver := range []types.Type{o.Type(), types.NewPointer(o.Type())} {
		for m := range types.NewMethodSet(receiver).Methods() {
			if m.Obj().Exported() {
				r.follow(m.Type())
			}
		}
	}
}

// follow adds the declarations that a type names.
func (r reachedNames) follow(t types.Type) {
	switch t := t.(type) {
	case *types.Alias:
		r.add(t.Obj())
	case *types.Named:
		r.add(t.Obj())
		for argument := range t.TypeArgs().Types() {
			r.follow(argument)
		}
	case *types.Map:
		r.follow(t.Key())
		r.follow(t.Elem())
	case interface{ Elem() types.Type }: // a pointer, slice, array or channel
		r.follow(t.Elem())
	case *types.Signature:
		r.follow(t.Params())
		r.follow(t.Results())
	case *types.Tuple:
		for v := range t.Variables() {
			r.follow(v.Type())
		}
	case *types.Struct:
		for f := range t.Fields() {
			if f.Exported() || f.Embedded() {
				r.follow(f.Type())
			}
		}
	case *types.Interface:
		for m := range t.Methods() {
			if m.Exported() {
				r.follow(m.Type())
			}
		}
	}
}

const modulePrefix = "github.com/seatkeeper/seatkeeper/"

// sourceImporter type-checks this module's packages from source, to list their declarations. It does not load dependencies.
type sourceImporter struct {
	t     *testing.T
	root  string
	known map[string]*types.Package
}

func (s sourceImporter) Import(path string) (*types.Package, error) {
	dir, ours := strings.CutPrefix(path, modulePrefix)
	if !ours || strings.HasPrefix(dir, "rpc/proto") {
		return nil, errors.New("not needed")
	}
	if s.known[path] == nil {
		set := token.NewFileSet()
		var files []*ast.File
		for name, text := range readSourceFiles(s.t, filepath.Join(s.root, dir, "*.go")) {
			file, err := parser.ParseFile(set, name, text, parser.SkipObjectResolution)
			if err != nil {
				s.t.Fatal(err)
			}
			files = append(files, file)
		}
		check := types.Config{IgnoreFuncBodies: true, Importer: s, Error: func(error) {}}
		s.known[path], _ = check.Check(path, set, files, nil)
	}
	return s.known[path], nil
}

// exported returns the exported declarations of the packages in some directories.
func (s sourceImporter) exported(dirs []string) (list []types.Object) {
	for _, dir := range dirs {
		p, _ := s.Import(modulePrefix + dir)
		for _, name := range p.Scope().Names() {
			if token.IsExported(name) {
				list = append(list, p.Scope().Lookup(name))
			}
		}
	}
	return list
}

// namesOf returns the name of an exported declaration, and those of its exported fields and methods.
func namesOf(o types.Object) (list []string) {
	if !o.Exported() {
		return nil
	}
	full := "go " + o.Pkg().Name() + "." + o.Name()
	list = append(list, full)
	if _, isType := o.(*types.TypeName); !isType {
		return list
	}
	for _, member := range membersOf(o.Type()) {
		if token.IsExported(member) {
			list = append(list, full+"."+member)
		}
	}
	return list
}

// membersOf returns the names of a type's methods and fields, including promoted ones.
func membersOf(t types.Type) (names []string) {
	for _, receiver := range []types.Type{t, types.NewPointer(t)} {
		for m := range types.NewMethodSet(receiver).Methods() {
			names = append(names, m.Obj().Name())
		}
	}
	if s, ok := t.Underlying().(*types.Struct); ok {
		for f := range s.Fields() {
			if names = append(names, f.Name()); f.Embedded() {
				names = append(names, membersOf(f.Type())...)
			}
		}
	}
	return names
}
