package policyfile

import (
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// docs/administer/policy.md must have a table row for each section of a policy file and each field of a rule. The examples
// of the sections must together form a valid policy.
func TestEverySectionOfAPolicyIsDocumented(t *testing.T) {
	text, err := os.ReadFile("../../docs/administer/policy.md")
	if err != nil {
		t.Fatal(err)
	}
	sections, fields, _ := strings.Cut(string(text), "## Fields of a rule")
	listed, policy := map[string]bool{}, ""
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-z_]+)` \\| `([^`]+)` \\|").FindAllStringSubmatch(sections, -1) {
		listed[row[1]] = true
		if strings.HasPrefix(row[2], "{") {
			row[2] = "[" + row[2] + "]"
		}
		policy += row[1] + ": " + row[2] + "\n"
	}
	compareKeys(t, listed, reflect.TypeFor[policyFile]())
	src, err := Read("docs/administer/policy.md", []byte(policy))
	if err != nil {
		t.Fatal(err)
	}
	if found := src.Policy.Faults(); len(found) > 0 {
		t.Errorf("the examples of docs/administer/policy.md: %v", found)
	}

	listed = map[string]bool{}
	for _, row := range regexp.MustCompile("(?m)^\\| (`.*?`) \\| `").FindAllStringSubmatch(fields, -1) {
		for _, name := range strings.Split(row[1], ", ") {
			listed[strings.Trim(name, "`")] = true
		}
	}
	compareKeys(t, listed, reflect.TypeFor[policyRule]())
}

// compareKeys checks that the keys that the documentation lists are exactly the YAML keys of a struct type.
func compareKeys(t *testing.T, listed map[string]bool, of reflect.Type) {
	for i := range of.NumField() {
		key, _, _ := strings.Cut(of.Field(i).Tag.Get("yaml"), ",")
		if !listed[key] {
			t.Errorf("docs/administer/policy.md does not list %s", key)
		}
		delete(listed, key)
	}
	for key := range listed {
		t.Errorf("docs/administer/policy.md lists %s, which no policy has", key)
	}
}
