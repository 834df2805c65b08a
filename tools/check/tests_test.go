package check_test

import (
	"go/ast"
	"go/token"
	"slices"
	"testing"
)

func TestTestsDoNotSleep(t *testing.T) {
	for _, s := range sources(t) {
		if !s.test || slices.Contains(s.imports(), "testing/synctest") {
			continue // on virtual time a sleep is a step of the clock and not a wait
		}
		bubbles := s.bubbles()
		s.eachCall("time", []string{"Sleep"}, func(pos token.Pos, _ string) {
			if slices.ContainsFunc(bubbles, func(b ast.Node) bool { return b.Pos() <= pos && pos < b.End() }) {
				return
			}
			t.Errorf("%s: time.Sleep in a test: wait for the condition with a deadline, or use testing/synctest", s.at(pos))
		})
	}
}

// On a machine that does other work all takes longer. What must be quick is judged by the
// cluster's clock, in heartbeats or on virtual time; a deadline only ends a hang.
func TestTestsJudgeNoSpeed(t *testing.T) {
	for _, s := range sources(t) {
		if !s.test || slices.Contains(s.imports(), "testing/synctest") || slices.Contains(s.imports(), module+"/rpc/client/clienttest") {
			continue // both run on virtual time
		}
		elapsed := map[string]bool{} // names of what time.Since said
		ast.Inspect(s.file, func(n ast.Node) bool {
			if a, ok := n.(*ast.AssignStmt); ok && len(a.Lhs) == len(a.Rhs) {
				for i, value := range a.Rhs {
					if name, ok := a.Lhs[i].(*ast.Ident); ok && uses(value, "time", "Since") {
						elapsed[name.Name] = true
					}
				}
			}
			b, ok := n.(*ast.BinaryExpr)
			if !ok || b.Op != token.GTR && b.Op != token.GEQ || !uses(b.Y, "time", "Second", "Millisecond", "Microsecond") {
				return true
			}
			if name, ok := b.X.(*ast.Ident); ok && elapsed[name.Name] || uses(b.X, "time", "Since") {
				t.Errorf("%s: the test fails on a busy machine: judge by cluster time, by what was done, or use testing/synctest", s.at(b.Pos()))
			}
			return true
		})
	}
}

// uses says whether one of the names of a package is in an expression.
func uses(x ast.Expr, pkg string, names ...string) (found bool) {
	ast.Inspect(x, func(n ast.Node) bool {
		if sel, ok := n.(*ast.SelectorExpr); ok {
			if p, ok := sel.X.(*ast.Ident); ok && p.Name == pkg && slices.Contains(names, sel.Sel.Name) {
				found = true
			}
		}
		return true
	})
	return found
}

// bubbles are the calls of a test's own bubble, which runs its argument on the virtual
// time of testing/synctest.
func (s source) bubbles() []ast.Node {
	var list []ast.Node
	ast.Inspect(s.file, func(n ast.Node) bool {
		if call, ok := n.(*ast.CallExpr); ok {
			if f, ok := call.Fun.(*ast.Ident); ok && (f.Name == "bubble" || f.Name == "onWires") {
				list = append(list, call)
			}
		}
		return true
	})
	return list
}
