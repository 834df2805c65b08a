package cli

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"

	"github.com/goccy/go-yaml"
)

// writeYAML converts a JSON document piece by piece, because the library needs 130 times as much memory as its input.
func writeYAML(w io.Writer, data []byte) error {
	pieces, err := splitJSON(data)
	if err != nil {
		return err
	}
	out := bufio.NewWriter(w)
	for _, piece := range pieces {
		text, err := yaml.JSONToYAML(piece)
		if err != nil {
			return err
		}
		_, _ = out.Write(text) // Flush returns the error
	}
	return out.Flush()
}

// splitJSON returns documents whose YAML forms add up to that of the given one. Each field of an object starts a new document.
func splitJSON(data []byte) (pieces [][]byte, err error) {
	in := json.NewDecoder(bytes.NewReader(data))
	if open, _ := in.Token(); open != json.Delim('{') || !in.More() {
		return splitList(data), nil
	}
	for in.More() {
		key, _ := in.Token() // Decode returns the error
		var value json.RawMessage
		if err := in.Decode(&value); err != nil {
			return nil, err
		}
		parts := splitList(value)
		parts[0] = fmt.Appendf(nil, "{%q:%s}", key, parts[0])
		pieces = append(pieces, parts...)
	}
	return pieces, nil
}

// splitList turns a list into lists of one item each. Any other value stays whole.
func splitList(value []byte) (lists [][]byte) {
	var items []json.RawMessage
	if json.Unmarshal(value, &items) != nil || len(items) == 0 {
		return [][]byte{value}
	}
	for _, item := range items {
		lists = append(lists, fmt.Appendf(nil, "[%s]", item))
	}
	return lists
}
