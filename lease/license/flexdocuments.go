package license

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// This file writes the imported lines as license documents.

// maxParts bounds the documents of one vendor. It is enough for an import of MaxImportBytes.
const maxParts = 1024

// write creates the documents of all vendors.
func (m *importer) write() error {
	var vendors []string
	by := map[string][]*flexFeature{}
	for _, f := range m.features {
		if by[f.vendor] == nil {
			vendors = append(vendors, f.vendor)
		}
		by[f.vendor] = append(by[f.vendor], f)
		f.account.Became = f.text()
	}
	if len(vendors) == 0 {
		return failf(NothingToImport, "these files contain no seats that can be imported: see the import report for each line")
	}
	for _, v := range vendors {
		header := lease.License{ID: m.options.ID, Vendor: v, Tenant: m.options.Tenant, Cluster: m.options.Cluster, Issued: m.options.Issued}
		if len(vendors) > 1 {
			header.ID += "-" + v
		}
		documents := m.documents(header, by[v])
		if documents == nil {
			return failf(TooLarge, "the lines of vendor %s do not fit in %d licenses of %d bytes: import fewer files at once", v, maxParts, MaxFileBytes)
		}
		if len(documents) > 1 {
			noteSplitOrder(by[v])
		}
		for _, d := range documents {
			if _, err := Parse(d.Text); err != nil {
				return fmt.Errorf("the document for vendor %s is invalid: %w", v, err)
			}
		}
		m.out.Documents = append(m.out.Documents, documents...)
	}
	return nil
}

// documents returns one document with all lines of a vendor, if necessary without their unused attributes. If that is
// still too large, it returns several documents with all attributes. It returns nil if maxParts documents are too few.
func (m *importer) documents(header lease.License, lines []*flexFeature) []Document {
	if d, ok := newDocument(header, lines); ok {
		return []Document{d}
	}
	shrunk := m.withoutUnusedAttributes(lines)
	if d, ok := newDocument(header, shrunk); ok {
		*lines[0].account = *shrunk[0].account // it has a note about the attributes
		return []Document{d}
	}
	for parts := 2; parts <= maxParts; parts *= 2 {
		if documents := splitLicense(header, lines, parts); documents != nil {
			return documents
		}
	}
	return nil
}

// splitLicense distributes lines over a number of documents, and returns nil if one of them is too large.
//
// The ledger refuses a serial that another installed license has. A line's document therefore depends only on its
// serial and on the number of parts, which is a power of two. When a file grows, a line stays in its document or moves
// to a new one, so the documents can replace the installed ones in ascending order.
func splitLicense(header lease.License, lines []*flexFeature, parts int) (documents []Document) {
	byPart := make([][]*flexFeature, parts)
	for _, f := range lines {
		sum := sha256.Sum256([]byte(f.e.Serial))
		i := int(binary.BigEndian.Uint16(sum[:])) % parts
		byPart[i] = append(byPart[i], f)
	}
	for i, part := range byPart {
		if len(part) == 0 {
			continue
		}
		l := header
		if i > 0 {
			l.ID += fmt.Sprintf("-part%d", i+1)
		}
		d, ok := newDocument(l, part)
		if !ok {
			return nil
		}
		documents = append(documents, d)
	}
	return documents
}

// newDocument formats lines as a document. It returns false if the document would exceed a limit of a license.
func newDocument(l lease.License, lines []*flexFeature) (Document, bool) {
	if len(lines) > lease.MaxEntitlements {
		return Document{}, false
	}
	for _, f := range lines {
		l.Entitlements = append(l.Entitlements, f.e)
	}
	text := formatImported(l, lines)
	const signatureBytes = lease.MaxNameLen + 128 // the signature line has the vendor's name and 68 bytes in base64
	fits := len(text)+signatureBytes <= MaxFileBytes && l.ExpandedLines() <= lease.MaxLicenseLines
	return Document{Vendor: l.Vendor, License: l, Text: text}, fits
}

// withoutUnusedAttributes returns copies of the lines that have only the attributes that a known rule refers to.
func (m *importer) withoutUnusedAttributes(lines []*flexFeature) (shrunk []*flexFeature) {
	named := map[string]bool{}
	for _, r := range m.selectors() {
		_, key, value, _ := lease.SplitSelector(r.Feature)
		named[key+"="+value] = true
	}
	for _, line := range lines {
		f := *line
		f.e.Attributes = nil
		for _, a := range line.e.Attributes {
			if named[a] {
				f.e.Attributes = append(f.e.Attributes, a)
			}
		}
		shrunk = append(shrunk, &f)
	}
	a := *lines[0].account
	a.Notes = slices.Clone(a.Notes)
	a.note(a.start(), "the document would be too large with all attributes, so it keeps only those used by the rules in --options")
	shrunk[0].account = &a
	return shrunk
}

func formatImported(header lease.License, lines []*flexFeature) []byte {
	var b bytes.Buffer
	formatHeader(&b, &header)
	b.WriteString("\n# Imported from FlexNet license lines, whose signatures were not checked.\n")
	for _, f := range lines {
		fmt.Fprintf(&b, "\n# %s of %s\n", f.account.Keyword, printable(f.account.place()))
		for _, n := range f.account.Notes {
			fmt.Fprintf(&b, "# %s\n", printableNote(n.Text))
		}
		formatBlock(&b, &f.e)
	}
	return b.Bytes()
}

// printableNote shortens a note so that it fits on a comment line. A note can be too long only if it quotes text from
// the imported file.
func printableNote(s string) string {
	const limit = 500
	if len(s) > limit {
		s = strings.ToValidUTF8(s[:limit], "") + "..."
	}
	return strings.TrimSpace(s)
}
