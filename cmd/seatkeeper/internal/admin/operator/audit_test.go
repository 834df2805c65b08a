package operator

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// During an upgrade, one node logs the content of an unchanged policy, and another omits it.
func TestAuditVerifyAcceptsOmittedContentButNoOtherDifference(t *testing.T) {
	file := func(fields string) string {
		object := `{"index":"1","hash":"aa","commands":[{"kind":"apply_policy",` + fields + `}]}`
		chain := sha256.Sum256(append(make([]byte, sha256.Size), object...))
		path := filepath.Join(t.TempDir(), "audit.jsonl")
		if err := os.WriteFile(path, fmt.Appendf(nil, `%s,"chain":"%x"}`+"\n", object[:len(object)-1], chain), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	whole := file(`"by":"ann","policy":{"groups":[{"name":"g"}]}`)
	omitted := file(`"by":"ann","omitted":"unchanged"`)
	otherPolicy := file(`"by":"ann","policy":{"groups":[{"name":"h"}]}`)
	otherAuthor := file(`"by":"bob","omitted":"unchanged"`)
	for name, c := range map[string]struct {
		files []string
		agree bool
	}{
		"omitted later":                  {[]string{whole, omitted}, true},
		"omitted first":                  {[]string{omitted, whole}, true},
		"another policy":                 {[]string{whole, otherPolicy}, false},
		"another policy after a summary": {[]string{whole, omitted, otherPolicy}, false},
		"another author":                 {[]string{whole, otherAuthor}, false},
	} {
		if _, err := verifyAudits(&cli.App{}, c.files); (err == nil) != c.agree {
			t.Errorf("%s: %v", name, err)
		}
	}
}
