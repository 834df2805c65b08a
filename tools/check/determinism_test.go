package check_test

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
)

// Every replica must compute the same state from the same log, so these packages may use only
// the deterministic parts of the standard library.
const purePackages patterns = "lease lease/names lease/access lease/flexnet lease/internal/table internal/timetext lease/usage"

var impureImports = map[string]string{
	"net":          "the rules perform no I/O",
	"net/http":     "the rules perform no I/O",
	"os":           "the rules perform no I/O",
	"os/exec":      "the rules perform no I/O",
	"io/fs":        "the rules perform no I/O",
	"log":          "the rules report through responses and events, not logs",
	"log/slog":     "the rules report through responses and events, not logs",
	"math/rand":    "the same commands must produce the same state",
	"math/rand/v2": "the same commands must produce the same state",
	"crypto/rand":  "the same commands must produce the same state",
	"sync":         "the rules run on one goroutine",
	"context":      "the rules never block",
	"unsafe":       "the rules must not depend on memory layout",
}

func TestLicensingRulesImportOnlyDeterministicPackages(t *testing.T) {
	graph := loadImportGraph(t)
	for pkg, imports := range graph {
		if !purePackages.match(pkg) {
			continue
		}
		for _, imp := range imports {
			_, ours := graph[imp]
			root, _, _ := strings.Cut(imp, "/")
			if ours && !purePackages.match(imp) || strings.Contains(root, ".") {
				t.Errorf("%s imports %s: the rules may import only the standard library and each other", pkg, imp)
			}
			if why, impure := impureImports[imp]; impure {
				t.Errorf("%s imports %s: %s", pkg, imp, why)
			}
		}
	}
}

// clockFuncs are the functions of package time that read or wait for the process clock.
var clockFuncs = []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker"}

func TestLicensingRulesUseNoClockOrGoroutine(t *testing.T) {
	for _, s := range sources(t) {
		if s.test || !(purePackages + " lease/license fsm").match(s.dir) {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.SelectorExpr:
				if pkg, ok := n.X.(*ast.Ident); ok && pkg.Name == "time" && slices.Contains(clockFuncs, n.Sel.Name) {
					t.Errorf("%s: time.%s would make replicas diverge: pass the time as an argument", fileSet.Position(n.Pos()), n.Sel.Name)
				}
			case *ast.GoStmt:
				if s.dir != "fsm" {
					t.Errorf("%s: the rules must not start goroutines", fileSet.Position(n.Pos()))
				}
			}
			return true
		})
	}
}
