package strictyaml

import (
	"fmt"
	"unicode/utf8"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/token"
)

// The YAML parser stores the full path of each value and the decoder expands aliases, so a small input can use
// gigabytes of memory. The limits below bound the memory use, and are far above what valid documents need.
const (
	maxPlainBytes = 256 << 10
	maxBrackets   = 8
	maxIndent     = 64
	maxKeyBytes   = 64
	// The time to decode a mapping grows with the square of its keys.
	maxKeyNames = 128
	// maxNodes limits the keys, brackets and empty entries together. Each costs several times as much as a name in a list.
	maxNodes = 40_000
)

// DecodePlain is like Decode, but first rejects text that would be expensive to decode. Servers use it.
func DecodePlain[T any](data []byte, into *T) (ast.Node, *Problem) {
	if len(data) > maxPlainBytes || !utf8.Valid(data) {
		return nil, &Problem{Message: fmt.Sprintf("the text must be valid UTF-8 and at most %d KiB", maxPlainBytes>>10)}
	}
	text := Text(data)
	tokens := lexer.Tokenize(text)
	if p := checkPlain(tokens); p != nil {
		return nil, p
	}
	return decodeTokens(text, tokens, into)
}

func checkPlain(tokens token.Tokens) *Problem {
	brackets := 0
	nodes := 0
	keys := map[string]bool{}
	for _, t := range tokens {
		wrong := ""
		indent := 0
		switch t.Type {
		case token.SequenceStartType, token.MappingStartType:
			brackets++
			nodes++
		case token.SequenceEndType, token.MappingEndType:
			brackets = max(0, brackets-1)
		case token.AnchorType, token.AliasType, token.TagType, token.MappingKeyType:
			wrong = "YAML anchors, aliases and tags are not supported: quote any name that begins with &, *, ! or ?"
		case token.SequenceEntryType:
			indent = t.Position.Column
			if t.Next != nil && t.Next.Type == token.SequenceEntryType {
				nodes++
			}
		case token.MappingValueType:
			nodes++
			if brackets == 0 {
				indent = t.Position.Column
			}
			if t.Prev != nil && len(t.Prev.Value) > maxKeyBytes {
				wrong = "the key is too long"
			}
			if t.Prev != nil {
				keys[t.Prev.Value] = true
			}
		}
		if wrong == "" && (brackets > maxBrackets || indent > maxIndent) {
			wrong = "the YAML is nested too deeply"
		}
		if len(keys) > maxKeyNames || nodes > maxNodes {
			wrong = "the text has too many keys or entries: check that it is the right file"
		}
		if wrong != "" {
			return &Problem{Message: wrong, Row: t.Position.Line, Col: t.Position.Column}
		}
	}
	return nil
}
