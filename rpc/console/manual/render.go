package manual

import (
	"fmt"
	"html/template"
	"path"
	"slices"
	"strings"
	"unicode"

	"github.com/yuin/goldmark/v2/ast"
	"github.com/yuin/goldmark/v2/extension"
	"github.com/yuin/goldmark/v2/parser"
	"github.com/yuin/goldmark/v2/renderer/html"
	"github.com/yuin/goldmark/v2/text"
)

// page is one rendered file.
type page struct {
	Path, Title string
	Body        template.HTML
	Sections    []section
}

// section is a heading with the text up to the next heading.
type section struct {
	Level         int
	Title, Anchor string
	// text is the content without markup, and folded is the same text in lower case.
	text, folded string
	titleTerms   []term
	// listed are the targets of the links with which the section's list items begin.
	listed []string
}

func renderPage(name string, source []byte) (*page, error) {
	doc := parser.New(parser.WithExtensions(extension.NewTableParser())).Parse(source)
	relinkChangelog(doc, name, source)
	p := &page{Path: name, Title: name, Sections: splitSections(doc, source)}
	if len(p.Sections) > 0 {
		p.Title = p.Sections[0].Title
	}
	unlinkSourceTree(doc, name, source)
	// The content security policy forbids style attributes.
	tables := extension.NewTableHTMLRenderer(extension.WithTableCellAlignMethod(extension.TableCellAlignAttribute))
	var body strings.Builder
	if err := html.New(html.WithExtensions(tables)).Render(&body, source, doc); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	p.Body = template.HTML(scrollable(body.String())) // the renderer escapes text and omits raw HTML
	return p, nil
}

// scrollable lets wide tables and code blocks scroll by themselves, also with the keyboard.
func scrollable(body string) string {
	return strings.NewReplacer("<table>", `<div class="table" tabindex="0"><table>`, "</table>", "</table></div>", "<pre>", `<pre tabindex="0">`).Replace(body)
}

// splitSections divides a page at its headings, and gives each heading its anchor.
func splitSections(doc ast.Node, source []byte) (sections []section) {
	used := map[string]bool{}
	for block := range doc.Children() {
		if heading, ok := block.(*ast.Heading); ok {
			title := plainText(heading, source)
			anchor := newAnchor(title, used)
			heading.SetAttribute("id", text.NewMultiLineValueFromString(anchor, text.IdentityDecoder))
			sections = append(sections, section{Level: heading.Level, Title: title, Anchor: anchor})
		} else if len(sections) > 0 {
			last := &sections[len(sections)-1]
			last.text += plainText(block, source) + " "
			last.listed = append(last.listed, listedLinks(block, source)...)
		}
	}
	for i := range sections {
		sections[i].folded = fold(sections[i].text)
	}
	return sections
}

// newAnchor returns the anchor that GitHub gives a heading, so that one link works in both places.
func newAnchor(title string, used map[string]bool) string {
	base := strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsNumber(r):
			return unicode.ToLower(r)
		}
		return -1
	}, title)
	anchor := base
	for n := 1; used[anchor]; n++ {
		anchor = fmt.Sprintf("%s-%d", base, n)
	}
	used[anchor] = true
	return anchor
}

// descendants returns a node and all nodes below it, in the order of the text.
func descendants(node ast.Node) []ast.Node {
	all := []ast.Node{node}
	for child := range node.Children() {
		all = append(all, descendants(child)...)
	}
	return all
}

// plainText returns the text of a node on one line, without markup.
func plainText(node ast.Node, source []byte) string {
	var out strings.Builder
	for _, n := range descendants(node) {
		switch n := n.(type) {
		case *ast.Text:
			out.WriteString(n.Value.Value(source))
			if n.SoftLineBreak() {
				out.WriteByte(' ')
			}
		case *ast.CodeSpan:
			out.WriteString(n.Value.Value(source))
		case *ast.CodeBlock:
			out.WriteString(" " + n.Value.Str(source))
		case ast.BlockNode:
			out.WriteByte(' ')
		}
	}
	return strings.Join(strings.Fields(out.String()), " ")
}

// listedLinks returns the targets of the links with which the items of a list begin.
func listedLinks(block ast.Node, source []byte) (targets []string) {
	if _, ok := block.(*ast.List); !ok {
		return nil
	}
	for item := range block.Children() {
		if !item.HasChildren() {
			continue
		}
		if link, ok := item.FirstChild().FirstChild().(*ast.Link); ok {
			targets = append(targets, link.Destination.Value(source))
		}
	}
	return targets
}

// relinkChangelog corrects the links to and from the changelog, which the repository has one directory above the manual.
func relinkChangelog(doc ast.Node, name string, source []byte) {
	for _, n := range descendants(doc) {
		link, ok := n.(*ast.Link)
		if !ok {
			continue
		}
		target := link.Destination.Value(source)
		file, _, _ := strings.Cut(target, "#")
		switch {
		case file == "" || strings.Contains(file, ":"):
			continue // a heading of the same page, or another website
		case name == changelogPage:
			target = strings.TrimPrefix("../"+target, "../docs/")
		case path.Join(path.Dir(name), file) == "../"+changelogPage:
			target = strings.TrimPrefix(target, "../")
		}
		link.Destination = text.NewSingleLineValueFromString(target, text.IdentityDecoder)
	}
}

// unlinkSourceTree turns the links that leave the manual into text that names their file, because a node cannot serve it.
func unlinkSourceTree(doc ast.Node, name string, source []byte) {
	for _, n := range descendants(doc) {
		link, ok := n.(*ast.Link)
		if !ok {
			continue
		}
		target, _, _ := strings.Cut(link.Destination.Value(source), "#")
		file, outside := strings.CutPrefix(path.Join(path.Dir(name), target), "../")
		if !outside {
			continue
		}
		note := " (" + file + " in the source tree)"
		if plainText(link, source) == file {
			note = " (in the source tree)"
		}
		for _, child := range slices.Collect(link.Children()) {
			link.Parent().InsertBefore(link, child)
		}
		link.Parent().ReplaceChild(link, ast.NewText(text.NewSingleLineValueFromString(note, text.IdentityDecoder)))
	}
}
