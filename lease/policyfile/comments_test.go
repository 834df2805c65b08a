package policyfile_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/policyfile"
)

func TestStoredPolicyTextKeepsItsCommentsAndNamesItsTenant(t *testing.T) {
	const rule = "exclude: [{user: ann}]"
	for text, want := range map[string]string{
		rule:                                 "",
		"# version 3\n" + rule:               "",
		"exclude: [{user: a#b}]":             "",
		"# version 3\n# why\n" + rule:        "tenant: lab\n# why\n" + rule + "\n",
		"# why\r\n" + rule + "\r\n":          "tenant: lab\n# why\n" + rule + "\n",
		"# why\n---\n" + rule:                "# why\n---\ntenant: lab\n" + rule + "\n",
		rule + " # \x1b[2J\ntenant: lab\n\n": rule + " # \uFFFD[2J\ntenant: lab\n",
	} {
		src, err := policyfile.Read("", []byte(strings.ReplaceAll(text, "\x1b", "")))
		if err != nil {
			t.Fatal(err)
		}
		src.Policy.Tenant = "lab"
		for _, input := range []string{text, want} {
			if got, err := policyfile.CommentedText(input, src.Policy); got != want || err != nil {
				t.Errorf("%q: got %q, %v; want %q", input, got, err, want)
			}
		}
	}
}

func TestCommentedPolicyTextMustMatchTheAppliedPolicyAndFitTheSizeLimit(t *testing.T) {
	empty := lease.Policy{Tenant: "lab"}
	for _, text := range []string{"# why\nexclude: [{user: ann}]", "# why\ntenant: other"} {
		if _, err := policyfile.CommentedText(text, empty); !errors.Is(err, policyfile.ErrOtherPolicy) {
			t.Errorf("%q: %v", text, err)
		}
	}
	if _, err := policyfile.CommentedText("tenant: lab\n#"+strings.Repeat("x", lease.MaxPolicyText), empty); err == nil {
		t.Error("a text above the limit is accepted")
	}
}
