package deploy_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

// An aggregation that drops the labels identifying a cluster would let one cluster hide or trigger another cluster's alert.
func TestAlertRulesAggregateEachClusterSeparately(t *testing.T) {
	text, err := os.ReadFile("prometheus/rules.yml")
	var file ruleFile
	if err == nil {
		err = yaml.Unmarshal(text, &file)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range file.Groups[0].Rules {
		for _, sum := range regexp.MustCompile(`\b(?:max|min|sum|avg|count|group)\b[^()]*\([^()]*`).FindAllString(r.Expr, -1) {
			if !strings.Contains(sum, " by (job, namespace, cluster") {
				t.Errorf("%s has %s…", r.Alert, sum)
			}
		}
	}
}

// Each dashboard query runs against a cluster that is scraped once a minute. The query must return data if that cluster
// is selected, and no data if another cluster is selected.
func TestDashboardShowsOnlyTheSelectedClusterWithOneMinuteScrapes(t *testing.T) {
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("promtool is missing: apt-get install prometheus")
	}
	text, err := os.ReadFile("grafana/seatkeeper.json")
	var board struct {
		Panels []struct {
			Targets []struct{ Expr, Interval string }
		}
	}
	if err == nil {
		err = json.Unmarshal(text, &board)
	}
	if err != nil {
		t.Fatal(err)
	}
	var series, queries strings.Builder
	values := map[string]string{"up": "1x20"}
	for _, p := range board.Panels {
		for _, x := range p.Targets {
			for _, name := range metric.FindAllString(x.Expr, -1) {
				values[name] = "1+1x20"
			}
			// Grafana's $__rate_interval is four scrape intervals, of 15 s each unless the query sets its own interval.
			window := "1m"
			if x.Interval == "1m" {
				window = "4m"
			}
			for cluster, want := range map[string]string{"a": "[{labels: '{}', value: 1}]", "b": "[]"} {
				expr := strings.NewReplacer("$job", "seatkeeper", "$namespace", "", "$cluster", cluster, "$tenant", ".*", "$feature", ".*", "$__rate_interval", window).Replace(x.Expr)
				expr = strings.TrimSuffix(expr, " or vector(0)") // a tile's value for a cluster without data has its own test
				fmt.Fprintf(&queries, "      - {expr: 'group(%s)', eval_time: 15m30s, exp_samples: %s}\n", expr, want)
			}
		}
	}
	for name, v := range values {
		fmt.Fprintf(&series, "      - {series: '%s{job=\"seatkeeper\", cluster=\"a\", instance=\"n1\", le=\"+Inf\"}', values: %s}\n", name, v)
	}
	file := filepath.Join(t.TempDir(), "panels.yml")
	if err := os.WriteFile(file, fmt.Appendf(nil, "tests:\n  - interval: 1m\n    input_series:\n%s    promql_expr_test:\n%s", &series, &queries), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("promtool", "test", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
