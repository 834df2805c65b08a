package cli

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/goccy/go-yaml"
	"google.golang.org/protobuf/proto"
)

// ListPrinter prints a message whose first field is a long list, as JSON or YAML, without holding the list in memory.
// The output is the same as that of App.Print.
type ListPrinter struct {
	a       *App
	field   string
	started bool // whether an item has been printed
}

// NewListPrinter returns a printer for the list with the given field name, or nil if the format is not JSON or YAML.
func (a *App) NewListPrinter(field string) *ListPrinter {
	if a.Tabular() {
		return nil
	}
	return &ListPrinter{a: a, field: field}
}

func (p *ListPrinter) isYAML() bool { return p.a.Cfg.Client.Format == "yaml" }

// PrintItems prints the next items of the list.
func PrintItems[T proto.Message](p *ListPrinter, items []T) error {
	var out bytes.Buffer
	for _, item := range items {
		data, err := APIJSON.Marshal(item)
		if err == nil && p.isYAML() {
			err = p.appendYAML(&out, data)
		} else if err == nil {
			err = p.appendJSON(&out, data)
		}
		if err != nil {
			return err
		}
		p.started = true
	}
	_, err := p.a.Stdout.Write(out.Bytes())
	return err
}

func (p *ListPrinter) appendJSON(out *bytes.Buffer, item []byte) error {
	if p.started {
		out.WriteString(",\n    ")
	} else {
		fmt.Fprintf(out, "{\n  %q: [\n    ", p.field)
	}
	return json.Indent(out, item, "    ", "  ")
}

func (p *ListPrinter) appendYAML(out *bytes.Buffer, item []byte) error {
	if !p.started {
		out.WriteString(p.field + ":\n")
	}
	text, err := yaml.JSONToYAML(fmt.Appendf(nil, "[%s]", item))
	out.Write(text)
	return err
}

// Close ends the list, and prints the other fields from rest. The list in rest must be empty.
func (p *ListPrinter) Close(rest any) error {
	if !p.started {
		return p.a.Print(rest, nil)
	}
	var whole bytes.Buffer
	buffered := *p.a
	buffered.Stdout = &whole
	if err := buffered.Print(rest, nil); err != nil {
		return err
	}
	_, tail, _ := bytes.Cut(whole.Bytes(), []byte("[]"))
	if p.isYAML() {
		tail = bytes.TrimPrefix(tail, []byte("\n"))
	} else {
		tail = append([]byte("\n  ]"), tail...)
	}
	_, err := p.a.Stdout.Write(tail)
	return err
}
