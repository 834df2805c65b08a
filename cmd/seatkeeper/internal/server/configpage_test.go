package server

import (
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

const (
	repository = "../../../.."
	configPage = repository + "/docs/reference/configuration.md"
	limitsPage = repository + "/docs/reference/limits.md"
)

// rowsOf are the rows of a page whose first cell is a name of this form, by that name.
func rowsOf(t *testing.T, file, name string) map[string]string {
	t.Helper()
	page, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string]string{}
	for _, m := range regexp.MustCompile("(?m)^\\| `("+name+")` (\\|.*)$").FindAllStringSubmatch(string(page), -1) {
		rows[m[1]] = m[2]
	}
	return rows
}

// Each key has a row with the default that it has and with what SIGHUP does to it. Those of limits
// have one in the page of limits too.
func TestEveryConfigKeyIsDocumented(t *testing.T) {
	rows, limits := rowsOf(t, configPage, "[a-z_.]+"), rowsOf(t, limitsPage, "[a-z_.]+")
	limit := regexp.MustCompile(`^(limits|snapshots|disk)\.`)
	withTLS := func() *config.Loaded {
		l := &config.Loaded{Config: config.Default(), Origin: map[string]string{}}
		l.TLS.Cert, l.TLS.Key, l.TLS.CA = "cert", "key", "ca" // with TLS begun, another file is read
		return l
	}
	defaults := (&config.Loaded{Config: config.Default()}).Fields()
	for i, f := range defaults {
		value := "`" + f.Text() + "`"
		if f.Text() == "" {
			value = "–"
		}
		if f.Key == "name" {
			value = "host name"
		}
		old, next := withTLS(), withTLS()
		change(next.Fields()[i].Value)
		reloaded := "yes"
		switch section, _, _ := strings.Cut(f.Key, "."); {
		case section == "client":
			reloaded = "–" // of commands, which read it at their start
		case section == "agent" && reflect.DeepEqual(next.Agent.Settings(), old.Agent.Settings()), len(revertRestartOnly(next, old)) > 0:
			reloaded = "no"
		}
		if want := "| " + value + " | " + reloaded + " | "; !strings.HasPrefix(rows[f.Key], want) {
			t.Errorf("docs/reference/configuration.md: want | `%s` %swith what it means, not %q", f.Key, want, rows[f.Key])
		}
		if limit.MatchString(f.Key) && limits[f.Key] == "" {
			t.Errorf("docs/reference/limits.md has no row that says what happens at the limit %s", f.Key)
		}
		delete(rows, f.Key)
		delete(limits, f.Key)
	}
	for key := range rows {
		t.Errorf("docs/reference/configuration.md lists %s, which is no key", key)
	}
	for key := range limits {
		t.Errorf("docs/reference/limits.md lists %s, which is no key", key)
	}
}

// change gives a setting another value.
func change(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("return") // which agent.on_exit knows
	case reflect.Int:
		v.SetInt(v.Int() + 1)
	case reflect.Float64:
		v.SetFloat(v.Float() + 1)
	case reflect.Bool:
		v.SetBool(!v.Bool())
	case reflect.Slice:
		v.Set(reflect.ValueOf([]string{"x"}))
	case reflect.Map:
		v.Set(reflect.ValueOf(map[string]int{"x": 1}))
	}
}

// Variables are named after their keys; each other one that the program or the SDK knows has a row.
func TestEveryVariableIsDocumented(t *testing.T) {
	rows := rowsOf(t, configPage, "SEATKEEPER_[A-Z_]+")
	ofKeys := map[string]bool{"SEATKEEPER_": true}
	for _, f := range (&config.Loaded{}).Fields() {
		ofKeys["SEATKEEPER_"+strings.ToUpper(strings.ReplaceAll(f.Key, ".", "_"))] = true
	}
	known := map[string]bool{}
	for _, folder := range []string{"cmd", "rpc"} {
		err := filepath.WalkDir(filepath.Join(repository, folder), func(name string, _ fs.DirEntry, err error) error {
			if err != nil || filepath.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") {
				return err
			}
			text, err := os.ReadFile(name)
			for _, m := range regexp.MustCompile(`"(SEATKEEPER_[A-Z_]*)`).FindAllStringSubmatch(string(text), -1) {
				known[m[1]] = !ofKeys[m[1]]
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, wanted := range known {
		if wanted && rows[name] == "" {
			t.Errorf("docs/reference/configuration.md has no row for %s", name)
		}
	}
	for name := range rows {
		if !known[name] {
			t.Errorf("docs/reference/configuration.md lists %s, which nothing reads or sets", name)
		}
	}
}
