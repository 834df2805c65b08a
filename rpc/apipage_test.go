package rpc

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
)

func readText(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// comparePage checks the table rows of a manual page against want, which maps each row's first cell to the expected text.
// The regular expression row selects the rows and captures the cells.
func comparePage(t *testing.T, page, row string, want map[string]string) {
	t.Helper()
	listed := map[string]bool{}
	for _, m := range regexp.MustCompile("(?m)^\\| `"+row).FindAllStringSubmatch(readText(t, "../"+page), -1) {
		name, got := m[1], strings.Join(m[2:], " ")
		if is, ok := want[name]; !ok {
			t.Errorf("%s lists %s, which does not exist in the code", page, name)
		} else if got != is {
			t.Errorf("%s has %q for %s, but the code has %q", page, got, name, is)
		}
		if listed[name] {
			t.Errorf("%s lists %s twice", page, name)
		}
		listed[name] = true
	}
	for name, is := range want {
		if !listed[name] {
			t.Errorf("%s has no row for %s (%s)", page, name, is)
		}
	}
}

// formatRoles formats a rule like the Roles column of docs/reference/api.md.
func formatRoles(r auth.Rule) string {
	text := ""
	for _, role := range r.Roles {
		text += role.String() + ", "
	}
	text += access.Admin.String()
	if r.Wide {
		text += " †"
	}
	return text
}

// The generated API reference has only the calls with an HTTP route, so docs/reference/api.md must list the gRPC-only calls.
func TestManualListsEveryGRPCOnlyCallWithTheRolesThatMayCallIt(t *testing.T) {
	want, routes := map[string]string{}, readText(t, "proto/gateway.yaml")
	for _, m := range allAPIMethods() {
		if !strings.Contains(routes, "selector: "+string(m.FullName())+",") {
			want[fmt.Sprintf("%s.%s", m.Parent().Name(), m.Name())] = formatRoles(auth.Rules[fullName(m)])
		}
	}
	comparePage(t, "docs/reference/api.md", "([A-Z]\\w+\\.\\w+)` \\| [^|]+ \\| ([^|]+) \\|$", want)
}

func TestManualListsEveryAccessRole(t *testing.T) {
	want := map[string]string{}
	for role := access.Role(1); ; role++ {
		if _, err := access.ParseRole(role.String()); err != nil {
			break
		}
		want[role.String()] = ""
	}
	comparePage(t, "docs/deploy/authentication.md", "([a-z]+)` \\| [^|]+ \\| [^|]+ \\|$", want)
}
