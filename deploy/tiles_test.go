package deploy_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// tile is a panel of the Grafana dashboard that shows one value.
type tile struct {
	Type, Title string
	Options     struct{ ColorMode string }
	FieldConfig struct {
		Defaults struct {
			Thresholds struct{ Steps []threshold }
			Mappings   []struct {
				Type    string
				Options struct {
					Match  string
					Result struct{ Color string }
				}
			}
		}
	}
	Targets []struct {
		Expr           string
		Instant, Range bool
	}
}

type threshold struct {
	Color string
	Value float64
}

// plain is Grafana's name for the color of ordinary text.
const plain = "text"

var noData = math.Inf(-1)

// query returns an expression for the value that Grafana shows. For a range query, that is the last value in the range.
func (p tile) query() string {
	target := p.Targets[0]
	expr := strings.NewReplacer("$job", "seatkeeper", "$namespace", "", "$cluster", "a").Replace(target.Expr)
	if target.Instant && !target.Range {
		return expr
	}
	return "last_over_time((" + expr + ")[6h:1m])"
}

// color returns the color in which Grafana shows a value. Without a mapping, "No data" has the color of the first threshold.
func (p tile) color(value float64) string {
	if p.Options.ColorMode == "none" {
		return plain
	}
	for _, m := range p.FieldConfig.Defaults.Mappings {
		if value == noData && m.Type == "special" && m.Options.Match == "null" {
			return m.Options.Result.Color
		}
	}
	steps := p.FieldConfig.Defaults.Thresholds.Steps
	if len(steps) == 0 {
		steps = []threshold{{"green", 0}, {"red", 80}} // Grafana's default
	}
	color := steps[0].Color
	for _, step := range steps[1:] {
		if value >= step.Value {
			color = step.Color
		}
	}
	return color
}

// nodeSeries returns promtool's input for three nodes that are healthy for ten minutes. In the next three minutes, a metric
// has its value from later, if there is one. Only the first node has the metrics of a leader.
func nodeSeries(cluster string, later map[string]string) string {
	var series strings.Builder
	for node := range 3 {
		healthy := map[string]string{"up": "1", "seatkeeper_cluster_is_leader": "0", "seatkeeper_alarms_active": "_",
			"seatkeeper_leases": "500", "seatkeeper_sessions": "400", "seatkeeper_pool_expiry_timestamp_seconds": "9000720"}
		if node == 0 {
			healthy["seatkeeper_cluster_is_leader"] = "1"
		}
		for name, value := range healthy {
			values := strings.Repeat(value+" ", 10) + strings.Repeat(cmp.Or(later[name], later["others"], value)+" ", 3)
			fmt.Fprintf(&series, "      - {series: '%s{job=\"seatkeeper\", cluster=\"%s\", instance=\"n%d\"}', values: %s}\n", name, cluster, node, values)
		}
	}
	return series.String()
}

func TestDashboardTilesShowCurrentValuesInMeaningfulColors(t *testing.T) {
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("promtool is missing: apt-get install prometheus")
	}
	text, err := os.ReadFile("grafana/seatkeeper.json")
	var board struct{ Panels []tile }
	if err == nil {
		err = json.Unmarshal(text, &board)
	}
	if err != nil {
		t.Fatal(err)
	}
	type shown struct {
		value float64
		color string
	}
	unknown := shown{noData, plain}
	healthy := map[string]shown{"Leader": {1, "green"}, "Nodes up": {3, plain}, "Alarms": {0, "green"},
		"Leases": {500, plain}, "Sessions": {400, plain}, "Next license expiry": {9e6, "green"}}
	gone := map[string]shown{"Leader": {0, "red"}, "Nodes up": {0, plain}, "Alarms": unknown,
		"Leases": unknown, "Sessions": unknown, "Next license expiry": unknown}
	const expiry = "seatkeeper_pool_expiry_timestamp_seconds"
	for _, c := range []struct {
		name    string
		later   map[string]string
		changes map[string]shown
	}{
		{"healthy", nil, nil},
		{"an alarm", map[string]string{"seatkeeper_alarms_active": "1"}, map[string]shown{"Alarms": {1, "red"}}},
		{"no license expires", map[string]string{expiry: "stale"}, map[string]shown{"Next license expiry": unknown}},
		{"a license has expired", map[string]string{expiry: "700"}, map[string]shown{"Next license expiry": {-20, "red"}}},
		{"no leader", map[string]string{"seatkeeper_cluster_is_leader": "0"}, map[string]shown{"Leader": {0, "red"}, "Alarms": unknown}},
		{"all nodes are down", map[string]string{"up": "0", "others": "stale"}, gone},
		{"all targets are gone", map[string]string{"others": "stale"}, gone},
	} {
		t.Run(c.name, func(t *testing.T) {
			input := "tests:\n  - interval: 1m\n    input_series:\n" + nodeSeries("a", c.later) + nodeSeries("b", nil) + "    promql_expr_test:\n"
			tiles := 0
			for _, p := range board.Panels {
				if p.Type != "stat" {
					continue
				}
				tiles++
				want := cmp.Or(c.changes[p.Title], healthy[p.Title])
				if color := p.color(want.value); color != want.color {
					t.Errorf("%s shows %v in %s, want %s", p.Title, want.value, color, want.color)
				}
				samples := ""
				if want.value != noData {
					samples = fmt.Sprintf("{labels: '{}', value: %f}", want.value)
				}
				input += fmt.Sprintf("      - {expr: '%s', eval_time: 12m, exp_samples: [%s]}\n", p.query(), samples)
			}
			if tiles != len(healthy) {
				t.Errorf("the dashboard has %d tiles, want %d", tiles, len(healthy))
			}
			file := filepath.Join(t.TempDir(), "tiles.yml")
			if err := os.WriteFile(file, []byte(input), 0o600); err != nil {
				t.Fatal(err)
			}
			if out, err := exec.Command("promtool", "test", "rules", file).CombinedOutput(); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}
