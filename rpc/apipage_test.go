package rpc

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/console"
	"github.com/seatkeeper/seatkeeper/rpc/diagnosis"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func readText(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// comparePage compares the table rows of a page, by their first cell, with what the code says.
func comparePage(t *testing.T, page, row string, want map[string]string) {
	t.Helper()
	listed := map[string]bool{}
	for _, m := range regexp.MustCompile("(?m)^\\| `"+row).FindAllStringSubmatch(readText(t, "../"+page), -1) {
		name, got := m[1], strings.Join(m[2:], " ")
		if is, ok := want[name]; !ok {
			t.Errorf("%s lists %s, which is gone", page, name)
		} else if got != is {
			t.Errorf("%s has %q for %s, the code %q", page, got, name, is)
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

// onPage is a rule as the page shows it.
func onPage(r auth.Rule) string {
	var roles []string
	all := []access.Role{access.Client, access.Viewer, access.Operator, access.Vendor}
	for _, role := range all {
		if slices.Contains(r.Roles, role) {
			roles = append(roles, role.String())
		}
	}
	text := strings.Join(roles, ", ")
	switch {
	case r.Open:
		return "–"
	case len(roles) == 0:
		text = access.Admin.String()
	case len(roles) == len(all):
		text = "any"
	}
	if r.Wide {
		text += " †"
	}
	return text
}

func TestAPIPageHasEveryCallWithItsRoles(t *testing.T) {
	want, mapped := map[string]string{}, map[string]bool{auth.MetricsMethod: true}
	binding := regexp.MustCompile(`(get|put|post|patch|delete): "?(/[^"{,} ]+(?:\{\w+=\*\*\})?)`)
	for line := range strings.Lines(readText(t, "proto/gateway.yaml")) {
		m := regexp.MustCompile(`selector: (\S+)\.(\w+),`).FindStringSubmatch(line)
		if m == nil {
			continue
		}
		method := "/" + m[1] + "/" + m[2]
		mapped[method] = true
		for _, b := range binding.FindAllStringSubmatch(line, -1) {
			want[strings.ToUpper(b[1])+" "+strings.ReplaceAll(b[2], "=**", "")] = onPage(auth.Rules[method])
		}
	}
	for method, r := range auth.Rules {
		if !mapped[method] {
			want[strings.ReplaceAll(strings.TrimPrefix(method, ownServices), "/", ".")] = onPage(r)
		}
	}
	// What HTTP serves beside the calls of the gateway; all but these need no token.
	guarded := map[string]string{"/metrics": auth.MetricsMethod, diagnosis.ProfilePath + "{name}": pb.Diagnosis_Collect_FullMethodName,
		"/v1/snapshot": pb.Operator_SnapshotSave_FullMethodName}
	named := strings.NewReplacer("diagnosis.ProfilePath+", diagnosis.ProfilePath, "console.Path", console.Path, `"`, "")
	for _, m := range regexp.MustCompile(`mux\.Handle\(([^,]+),`).FindAllStringSubmatch(readText(t, "http.go"), -1) {
		path := named.Replace(m[1])
		if path == "/" || path == "/{$}" {
			continue // the gateway, and the way to the dashboard
		}
		r := auth.Rule{Open: true}
		if method, ok := guarded[path]; ok {
			r = auth.Rules[method]
		}
		want["GET "+path] = onPage(r)
	}
	if len(want) < 55 {
		t.Fatalf("%d calls found: a pattern misses them", len(want))
	}
	comparePage(t, "docs/api.md", "([A-Z]+ /[^`]+|[A-Z]\\w+\\.\\w+)` \\| [^|]+ \\| ([^|]+) \\|$", want)
}

func TestAPIPageHasEveryRole(t *testing.T) {
	want := map[string]string{}
	for role := access.Role(1); ; role++ {
		if _, err := access.ParseRole(role.String()); err != nil {
			break
		}
		want[role.String()] = ""
	}
	comparePage(t, "docs/authentication.md", "([a-z]+)` \\| [^|]+ \\| [^|]+ \\|$", want)
}

func TestAPIPageHasEveryReason(t *testing.T) {
	want := map[string]string{}
	for reason, look := range apierror.Forms {
		flexNet := "–"
		if n := reason.FlexNetNumber(); n != 0 {
			flexNet = fmt.Sprint(n)
		}
		want[string(reason)] = fmt.Sprintf("%d %s %s", look.HTTP, apierror.CodeName(look.Code), flexNet)
	}
	comparePage(t, "docs/errors.md", "([a-z_]+)` \\| (\\d+) \\| `([A-Z_]+)` \\| (\\S+) \\| [^|]+ \\| [^|]+ \\|$", want)
}
