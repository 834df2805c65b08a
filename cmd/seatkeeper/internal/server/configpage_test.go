package server

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/internal/doctest"
)

const (
	repository = "../../../.."
	configPage = repository + "/docs/reference/configuration.md"
	runPage    = repository + "/docs/use/run.md"
)

// tableRows returns the Markdown table rows in a file whose first cell matches the regular expression name, keyed by that cell.
func tableRows(t *testing.T, file, name string) map[string]string {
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

// configTables lists the top-level config keys that each table of the configuration reference covers.
var configTables = map[string]string{
	"node":           "name cluster_name data_dir bootstrap_expect voters join trusted_keys insecure",
	"addresses":      "api trusted_proxies raft gossip",
	"authentication": "tls acl access",
	"sso":            "oidc",
	"limits":         "limits",
	"storage":        "snapshots disk history backups",
	"notifications":  "notify",
	"logs":           "log audit debug_log debug_log_file tracing",
	"client":         "client",
	"agent":          "agent",
	"mirror":         "mirror",
}

func TestTheConfigReferenceIsCurrent(t *testing.T) {
	descriptions := keyDescriptions()
	rows := map[string][][]string{}
	for i, f := range (&config.Loaded{Config: config.Default()}).Fields() {
		if descriptions[f.Key] == "" {
			t.Errorf("config.yaml.tmpl does not describe %s", f.Key)
		}
		value := "`" + f.Text() + "`"
		if f.Text() == "" {
			value = "–"
		}
		if f.Key == "name" {
			value = "host name"
		}
		section, _, _ := strings.Cut(f.Key, ".")
		rows[section] = append(rows[section], []string{"`" + f.Key + "`", value, reloadable(section, i), descriptions[f.Key]})
		delete(descriptions, f.Key)
	}
	for key := range descriptions {
		t.Errorf("config.yaml.tmpl describes %s, which is not a key", key)
	}
	for region, sections := range configTables {
		var table [][]string
		for section := range strings.FieldsSeq(sections) {
			table = append(table, rows[section]...)
			delete(rows, section)
		}
		doctest.Table(t, configPage, region, []string{"Key", "Default", "Reloadable", "Description"}, table)
	}
	for section := range rows {
		t.Errorf("configTables has no table for %s", section)
	}
}

// keyDescriptions returns the comment above each key in the template of "config init". A key may be commented out.
func keyDescriptions() map[string]string {
	keyLine := regexp.MustCompile(`^(?:# )?( *)(?:# )?([a-z_]+):( .*)?$`)
	descriptions := map[string]string{}
	var section string
	var comment []string
	for line := range strings.SplitSeq(configText, "\n") {
		m := keyLine.FindStringSubmatch(line)
		if m == nil && line != "" {
			comment = append(comment, strings.TrimLeft(line, "# "))
			continue
		}
		if m != nil {
			indent, key, value := m[1], m[2], m[3]
			if indent != "" {
				key = section + "." + key
			}
			if value == "" {
				section = key
			} else {
				descriptions[key] = strings.Join(comment, " ")
			}
		}
		comment = nil
	}
	return descriptions
}

// reloadable changes the setting with the given index, and reports whether a reload would apply the change.
func reloadable(section string, index int) string {
	withTLS := func() *config.Loaded {
		l := &config.Loaded{Config: config.Default(), Origin: map[string]string{}}
		l.TLS.Cert, l.TLS.Key, l.TLS.CA = "cert", "key", "ca" // certificate files can be reloaded only if TLS is already on
		return l
	}
	old, next := withTLS(), withTLS()
	changeValue(next.Fields()[index].Value)
	switch {
	case section == "client":
		return "–" // reloading does not apply to client settings, because each CLI command reads them when it starts
	case section == "agent" && reflect.DeepEqual(next.Agent.Settings(), old.Agent.Settings()), len(revertRestartOnly(next, old)) > 0:
		return "no"
	}
	return "yes"
}

func TestTheMetricsReferenceIsCurrent(t *testing.T) {
	metrics := doctest.Metrics{NoLabels: "(none)"}
	c := config.Default()
	if _, err := newBackupScheduler(&c, nil, nil, &metrics); err != nil {
		t.Fatal(err)
	}
	metrics.Table(t, repository+"/docs/reference/metrics.md", "backups")
}

// changeValue sets a setting to a different value.
func changeValue(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("return") // "return" is a valid value of agent.on_exit, and most other settings accept any string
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

// Most environment variables are named after a config key. Every other variable that the program or the SDK uses must have a
// row in the manual, and every row must describe a variable that exists.
func TestEveryEnvironmentVariableIsDocumented(t *testing.T) {
	rows := tableRows(t, configPage, "SEATKEEPER_[A-Z_]+")
	maps.Copy(rows, tableRows(t, runPage, "SEATKEEPER_[A-Z_]+"))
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
			t.Errorf("the manual lists %s, which nothing reads or sets", name)
		}
	}
}
