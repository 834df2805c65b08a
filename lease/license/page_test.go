package license

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

// docs/reference/license-format.md must have a table row with a valid example for each field, and a valid example document.
func TestEveryFieldOfALicenseIsDocumented(t *testing.T) {
	text, err := os.ReadFile("../../docs/reference/license-format.md")
	if err != nil {
		t.Fatal(err)
	}
	header, blocks, _ := strings.Cut(string(text), "## Entry fields")
	compareRows(t, "header", header, headerKeys)
	compareRows(t, "block", blocks, featureKeys)

	sample := regexp.MustCompile("(?s)```\n(" + formatName + ".*?)```").FindSubmatch(text)
	if sample == nil {
		t.Fatal("docs/reference/license-format.md has no document")
	}
	if _, err := Parse(sample[1]); err != nil {
		t.Errorf("the document of docs/reference/license-format.md: %v", err)
	}
}

func compareRows[T lease.License | lease.Entitlement](t *testing.T, part, page string, keys []key[T]) {
	var listed []string
	for _, row := range regexp.MustCompile("(?m)^\\| `([#@a-z-]+)` \\| `([^`]+)` \\|").FindAllStringSubmatch(page, -1) {
		listed = append(listed, row[1])
		at := slices.IndexFunc(keys, func(k key[T]) bool { return k.name == row[1] })
		if at < 0 {
			t.Errorf("docs/reference/license-format.md lists %s for the %s, which has no such field", row[1], part)
		} else if err := keys[at].set(new(T), row[2]); err != nil {
			t.Errorf("docs/reference/license-format.md: the example of %s: %v", row[1], err)
		}
	}
	for _, k := range keys {
		if !slices.Contains(listed, k.name) {
			t.Errorf("docs/reference/license-format.md does not list the field %s of the %s", k.name, part)
		}
	}
}

// Programs that verify their seats parse the license with the SDK that they were built with, so attributes must look like
// comments to older SDKs.
func TestLicenseAttributesLookLikeCommentsToOlderSDKs(t *testing.T) {
	l := lease.License{ID: "l", Vendor: "acme", Tenant: "default", Entitlements: []lease.Entitlement{{Feature: "cad", Version: "1.0", Count: 1, Serial: "s"}}}
	without := Format(l)
	l.Entitlements[0].Attributes = []string{"SN=4711"}
	with := Format(l)
	if seen := regexp.MustCompile(`(?m)^#.*\n`).ReplaceAll(with, nil); !slices.Equal(seen, without) || slices.Equal(with, without) {
		t.Errorf("with an attribute:\n%s\nwithout:\n%s", with, without)
	}
}
