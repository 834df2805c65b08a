package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// selector is the environment variable that activates one mutant in a mutated binary.
const selector = "SEATKEEPER_MUTANT"

// supportFile is added to each mutated package. Replacements may call mutantUptime, because
// they cannot add imports to their own file.
const supportFile = `package %s

import (
	"os"
	"time"
)

var activeMutant, mutantStart = os.Getenv("` + selector + `"), time.Now()

func mutantUptime() time.Duration { return time.Since(mutantStart) }
`

// mutate returns the mutated and added source files, keyed by slash-separated path under root.
//
// Recompiling for each mutant would take much longer than the tests, so all mutants go into
// one build. A mutated function starts with a modified copy of its body for each mutant:
//
//	func f(n int) int {
//		if activeMutant == "name" { return func() int { ...modified body... }() }
//		...original body...
//	}
func mutate(root string, list []mutant) (map[string]string, error) {
	sources := map[string]*source{}
	var errs []error
	for _, m := range list {
		for _, e := range m.edits {
			if sources[e.file] == nil {
				s, err := readSource(root, e.file)
				if err != nil {
					errs = append(errs, fmt.Errorf("mutant %s: %w", m.name, err))
					continue
				}
				sources[e.file] = s
			}
			if err := sources[e.file].add(m.name, e); err != nil {
				errs = append(errs, fmt.Errorf("mutant %s: %w", m.name, err))
			}
		}
	}
	if len(errs) > 0 {
		return nil, fmt.Errorf("update tools/mutants/table.go to match the source:\n%w", errors.Join(errs...))
	}
	files := map[string]string{}
	for name, s := range sources {
		files[name] = s.render()
		files[path.Join(path.Dir(name), "mutant_support.go")] = fmt.Sprintf(supportFile, s.file.Name.Name)
	}
	return files, nil
}

// A source is a parsed file and the mutated copies of its functions.
type source struct {
	text   string
	lines  *token.File
	file   *ast.File
	bodies map[*ast.FuncDecl]map[string]string // by function and mutant
}

func readSource(root, name string) (*source, error) {
	text, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		return nil, err
	}
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, name, text, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	return &source{string(text), set.File(file.Pos()), file, map[*ast.FuncDecl]map[string]string{}}, nil
}

func (s *source) textOf(n ast.Node) string {
	return s.text[s.lines.Offset(n.Pos()):s.lines.Offset(n.End())]
}

// add applies an edit to the mutant's copy of the function that contains the old text.
func (s *source) add(name string, e edit) error {
	if _, err := e.apply(s.text); err != nil {
		return err
	}
	for _, decl := range s.file.Decls {
		fn, ok := decl.(*ast.FuncDecl)
		if !ok || fn.Body == nil || !strings.Contains(s.textOf(fn.Body), e.old) {
			continue
		}
		if s.bodies[fn] == nil {
			s.bodies[fn] = map[string]string{}
		}
		body, ok := s.bodies[fn][name]
		if !ok {
			body = s.textOf(fn.Body)
		}
		body, err := e.apply(body)
		if err != nil {
			return fmt.Errorf("after an earlier edit: %w", err)
		}
		s.bodies[fn][name] = body
		return nil
	}
	return fmt.Errorf("%s: %q is not inside a function body", e.file, e.old)
}

func (e edit) apply(text string) (string, error) {
	if n := strings.Count(text, e.old); n != 1 {
		return "", fmt.Errorf("%s: %q occurs %d times, but must occur exactly once", e.file, e.old, n)
	}
	if e.old == e.new {
		return "", fmt.Errorf("%s: the replacement of %q changes nothing", e.file, e.old)
	}
	return strings.Replace(text, e.old, e.new, 1), nil
}

// render returns the file with the mutated copies. Line directives keep the line numbers
// of compiler errors and stack traces close to those of the real file.
func (s *source) render() string {
	var out strings.Builder
	done := 0
	for _, decl := range s.file.Decls {
		fn, _ := decl.(*ast.FuncDecl)
		if s.bodies[fn] == nil {
			continue
		}
		start := s.lines.Offset(fn.Body.Lbrace) + 1
		out.WriteString(s.text[done:start])
		done = start
		line := fmt.Sprintf("/*line :%d:1*/", s.lines.Line(fn.Body.Lbrace))
		for _, name := range slices.Sorted(maps.Keys(s.bodies[fn])) {
			body := line + s.bodies[fn][name]
			call := fmt.Sprintf("func() %s(); return", body)
			if fn.Type.Results != nil {
				call = fmt.Sprintf("return func() %s %s()", s.textOf(fn.Type.Results), body)
			}
			fmt.Fprintf(&out, " if activeMutant == %q { %s };", name, call)
		}
		out.WriteString(line)
	}
	return out.String() + s.text[done:]
}

// snapshotSetting lets the chaos harness lower the snapshot threshold of a mutated server.
// With the default threshold, a scenario of a few seconds would never take a snapshot.
const snapshotSetting = `package server

import (
	"os"
	"strconv"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
)

func withSnapshotSetting(c cluster.Config) cluster.Config {
	if n, err := strconv.ParseUint(os.Getenv("SEATKEEPER_SNAPSHOT_ENTRIES"), 10, 32); err == nil {
		c.SnapshotThreshold, c.SnapshotInterval = n, 200*time.Millisecond
	}
	return c
}
`

func addSnapshotSetting(root string, files map[string]string) error {
	const dir = "cmd/seatkeeper/internal/server/"
	e := edit{dir + "server.go", "cluster.Start(settings)", "cluster.Start(withSnapshotSetting(settings))"}
	text, mutated := files[e.file]
	if !mutated {
		data, err := os.ReadFile(filepath.Join(root, e.file))
		if err != nil {
			return err
		}
		text = string(data)
	}
	text, err := e.apply(text)
	if err != nil {
		return err
	}
	files[e.file], files[dir+"snapshot_setting.go"] = text, snapshotSetting
	return nil
}

// writeOverlay writes the files to dir and returns the argument for "go build -overlay".
func writeOverlay(root, dir string, files map[string]string) (string, error) {
	replace := map[string]string{}
	for name, text := range files {
		original, err := filepath.Abs(filepath.Join(root, name))
		if err != nil {
			return "", err
		}
		replace[original] = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(replace[original]), 0o755); err != nil {
			return "", err
		}
		if err := os.WriteFile(replace[original], []byte(text), 0o644); err != nil {
			return "", err
		}
	}
	data, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, data, 0o644)
}
