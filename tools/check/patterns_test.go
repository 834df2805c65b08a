package check_test

import (
	"go/ast"
	"go/types"
	"regexp"
	"strconv"
	"testing"
)

// These regular expressions are compiled on first use, so without this test an invalid one would be noticed only when a command
// uses it.
func TestLazyRegularExpressionsCompile(t *testing.T) {
	found := 0
	for _, s := range sources(t) {
		ast.Inspect(s.file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			if name, ok := call.Fun.(*ast.SelectorExpr); !ok || name.Sel.Name != "New" || types.ExprString(name.X) != "lazyregexp" {
				return true
			}
			found++
			if _, err := regexp.Compile(concatenatedText(call.Args[0])); err != nil {
				t.Errorf("%s: %v", fileSet.Position(call.Pos()), err)
			}
			return true
		})
	}
	if found == 0 {
		t.Error("no call of lazyregexp.New was found")
	}
}

// concatenatedText evaluates a concatenation of string literals. It substitutes a letter for any other operand.
func concatenatedText(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BinaryExpr:
		return concatenatedText(e.X) + concatenatedText(e.Y)
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value)
		return text
	}
	return "x"
}
