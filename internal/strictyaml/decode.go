package strictyaml

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/token"
)

// Problem is one error in a configuration. The key and the file position are optional.
type Problem struct {
	Key, Message string
	Row, Col     int
	Excerpt      string
}

func (p Problem) Line(file string) string {
	if p.Row > 0 {
		return fmt.Sprintf("%s:%d:%d: %s", file, p.Row, p.Col, p.Message)
	}
	if file != "" && p.Key == "" {
		return fmt.Sprintf("%s: %s", file, p.Message)
	}
	return p.Message
}

// Error reports the problems in a file or setting.
type Error struct {
	File     string
	Problems []Problem
}

func (e *Error) Error() string { return e.Problems[0].Line(e.File) }

// Decode decodes a file with a single YAML document into a struct and rejects unknown keys. It returns the syntax
// tree, so that callers can look up positions. The tree is nil if the file has only comments. Decode accepts
// UTF-16 with a byte order mark, and the no-break spaces of text that was copied from a web page.
func Decode[T any](data []byte, into *T) (ast.Node, *Problem) {
	text := Text(data)
	return decodeTokens(text, lexer.Tokenize(text), into)
}

func decodeTokens[T any](text string, tokens token.Tokens, into *T) (ast.Node, *Problem) {
	wrong := func(err error) *Problem {
		p := yamlProblem(err, reflect.TypeFor[T]())
		return &p
	}
	if p := checkEncoding(text); p != nil {
		return nil, p
	}
	tree, err := parser.Parse(tokens, 0)
	if err != nil {
		return nil, wrong(err)
	}
	if len(tree.Docs) > 1 {
		return nil, &Problem{Message: "the file contains more than one YAML document: keep only one"}
	}
	if len(tree.Docs) == 0 || tree.Docs[0].Body == nil {
		return nil, nil
	}
	body := tree.Docs[0].Body
	switch body.(type) {
	case ast.ScalarNode, *ast.SequenceNode:
		return nil, &Problem{Message: "the file contains no \"key: value\" pairs: check that it is the right file"}
	}
	if err := yaml.NodeToValue(body, into, yaml.Strict()); err != nil {
		return nil, wrong(err)
	}
	return body, nil
}

// yamlProblem converts a decoder error into a readable Problem. It uses the target type to suggest valid keys.
func yamlProblem(err error, of reflect.Type) Problem {
	var ye yaml.Error
	if !errors.As(err, &ye) || ye.GetToken() == nil {
		return Problem{Message: strings.ReplaceAll(err.Error(), "\n", "; ")}
	}
	tk := ye.GetToken()
	p := Problem{Message: ye.GetMessage(), Row: tk.Position.Line, Col: tk.Position.Column, Excerpt: Excerpt(tk, of)}
	if strings.HasPrefix(p.Message, "found character '\t'") {
		p.Message = "the line is indented with a tab, which YAML does not allow: use spaces"
	}
	found := fmt.Sprintf("%q", tk.Value)
	if openKeys(of) != nil && !keyForm().MatchString(tk.Value) {
		found = hidden
	}
	var wrong *yaml.TypeError
	if errors.As(err, &wrong) && wrong.DstType != nil {
		p.Message = fmt.Sprintf("%s is not valid here: expected %s", found, kindText(wrong.DstType.Kind()))
	}
	var unknown *yaml.UnknownFieldError
	if errors.As(err, &unknown) {
		p.Message = fmt.Sprintf("unknown key %s", found)
		if sections := sectionsOf(tk.Value, of); len(sections) > 0 {
			p.Message = fmt.Sprintf("key %q does not belong here: move it to %s", tk.Value, strings.Join(sections, " or "))
		} else if near := NearestKey(tk.Value, of); near != "" {
			p.Message += fmt.Sprintf(": did you mean %q?", near)
		}
	}
	return p
}

// kindText describes the kind of value that a key expects.
func kindText(k reflect.Kind) string {
	switch k {
	case reflect.Int:
		return "a whole number"
	case reflect.Float64:
		return "a number"
	case reflect.Bool:
		return "true or false"
	case reflect.Slice:
		return "a list"
	case reflect.Struct:
		return "a mapping of keys to values"
	}
	return "a string"
}

// sectionsOf lists the sections in which a misplaced key would be valid.
func sectionsOf(key string, of reflect.Type) (sections []string) {
	eachKey(of, "", func(_ reflect.StructField, name, at string) {
		if name == key {
			sections = append(sections, cmp.Or(at, "the top level"))
		}
	})
	return sections
}

// NearestKey returns the valid key that is closest to a mistyped one, or "" if none is close.
func NearestKey(typed string, of reflect.Type) string {
	best := ""
	bestDistance := 3
	eachKey(of, "", func(_ reflect.StructField, name, _ string) {
		if d := EditDistance(typed, name); d < bestDistance {
			best = name
			bestDistance = d
		}
	})
	return best
}

// eachKey recursively visits the keys of a configuration section. The second argument is the section's path.
func eachKey(of reflect.Type, at string, visit func(f reflect.StructField, name, at string)) {
	if of.Kind() == reflect.Slice {
		of = of.Elem()
	}
	if of.Kind() != reflect.Struct {
		return
	}
	for i := range of.NumField() {
		name, _, _ := strings.Cut(of.Field(i).Tag.Get("yaml"), ",")
		if name == "-" {
			continue
		}
		visit(of.Field(i), name, at)
		eachKey(of.Field(i).Type, strings.TrimPrefix(at+"."+name, "."), visit)
	}
}

// EditDistance returns the Levenshtein distance between two strings.
func EditDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := 1
			if a[i] == b[j] {
				cost = 0
			}
			diagonal, row[j+1] = row[j+1], min(row[j+1]+1, row[j]+1, diagonal+cost)
		}
	}
	return row[len(b)]
}
