package license

import (
	"fmt"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Warnings lists likely mistakes that would not stop Sign from signing a document. It returns nil if the document is
// invalid.
func Warnings(document []byte) (list []string) {
	text, l, err := readDocument(document)
	if err != nil {
		return nil
	}
	for i, line := range strings.Split(text, "\n") {
		key, _, _ := strings.Cut(line, ":")
		if rest, prefixed := strings.CutPrefix(line, termPrefix); prefixed && key != attributeKey && termOf(rest) == "" {
			list = append(list, fmt.Sprintf("line %d: %.40q is not a known key, so the line is only a comment; check its spelling", i+1, key))
		}
	}
	if lines := l.ExpandedLines(); lines > lease.MaxLicenseLines {
		list = append(list, fmt.Sprintf("the license has %d entries, counting each component of a package; servers refuse more than %d, so split it",
			lines, lease.MaxLicenseLines))
	}
	return list
}
