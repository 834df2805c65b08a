//go:build linux

package e2e

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// Each curl example in the API guide must get the response that the page shows.
func TestAPIGuideExamplesMatchRealResponses(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is missing")
	}
	page := string(readAll(t, "../../../docs/reference/api.md"))
	examples := regexp.MustCompile("```sh\n([^`]+)```\n\n```json\n([^`]+)```").FindAllStringSubmatch(page, -1)
	if blocks := strings.Count(page, "```json"); len(examples) != blocks || blocks == 0 {
		t.Fatalf("only %d of the %d responses follow a command", len(examples), blocks)
	}
	// The examples use neither TLS nor access tokens.
	s := startCluster(t, plain(), withFeatures( // these features match the license that "seatkeeper dev" installs
		dev.SampleFeature{Name: "cad", Version: "2026.0", Count: 10, Profile: "default", Borrow: "168h"},
		dev.SampleFeature{Name: "mesh", Version: "1.0", Count: 2, Profile: "default"}))
	ours := strings.NewReplacer(client.DefaultAddress, s.leader(t).API)
	sh := startShell(t, "no_proxy=*")
	for _, example := range examples {
		command := example[1]
		if strings.Count(command, "http://") != strings.Count(command, "http://"+client.DefaultAddress+"/") {
			t.Fatalf("the example uses another address than %s: %s", client.DefaultAddress, command)
		}
		var shown, got any
		if err := json.Unmarshal([]byte(example[2]), &shown); err != nil {
			t.Fatalf("%s%v", command, err)
		}
		printed := sh.execute(ours.Replace(command))
		if err := json.Unmarshal([]byte(printed), &got); err != nil {
			t.Fatalf("%sprints %s%s", command, printed, sh.err.String())
		}
		if found := differences("", "", shown, got); len(found) > 0 {
			t.Errorf("%sprints %s%s", command, printed, strings.Join(found, "\n"))
		}
	}
}

// variableFields are the fields whose values differ between runs, so that only their types are compared.
var variableFields = strings.Fields(`id secret fencing_token ticket remaining_ms`)

// differences compares a response with the one that the API guide shows. The guide can leave out fields.
func differences(path, field string, shown, got any) (found []string) {
	if reflect.TypeOf(shown) != reflect.TypeOf(got) {
		return []string{fmt.Sprintf("%s: the page shows %#v, but the response has %#v", path, shown, got)}
	}
	if object, ok := shown.(map[string]any); ok {
		got := got.(map[string]any)
		for name := range object {
			if _, has := got[name]; !has {
				found = append(found, fmt.Sprintf("%s: the page shows the field %s, but the response lacks it", path, name))
				continue
			}
			found = append(found, differences(path+"."+name, name, object[name], got[name])...)
		}
		return found
	}
	if slices.Contains(variableFields, field) {
		return nil
	}
	if list, ok := shown.([]any); ok {
		got := got.([]any)
		if len(list) != len(got) {
			return []string{fmt.Sprintf("%s: the page shows %d elements, but the response has %d", path, len(list), len(got))}
		}
		for i := range list {
			found = append(found, differences(fmt.Sprintf("%s[%d]", path, i), field, list[i], got[i])...)
		}
		return found
	}
	if shown != got {
		return []string{fmt.Sprintf("%s: the page shows %#v, but the response has %#v", path, shown, got)}
	}
	return nil
}
