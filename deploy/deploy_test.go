// Package deploy_test checks the deployment files against the program. For example, alert rules and dashboards may use
// only metrics that exist.
package deploy_test

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

// documentedMetrics returns the type of each metric in docs/reference/metrics.md, by name. Another test compares that
// page with the metrics that a cluster exposes.
func documentedMetrics(t *testing.T) map[string]string {
	t.Helper()
	text, err := os.ReadFile("../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	kinds := map[string]string{}
	for _, m := range regexp.MustCompile("(?m)^\\| `([a-z_]+)` \\| ([a-z]+) \\|").FindAllStringSubmatch(string(text), -1) {
		kinds[m[1]] = m[2]
	}
	if len(kinds) < 30 {
		t.Fatalf("docs/reference/metrics.md lists %d metrics", len(kinds))
	}
	return kinds
}

var metric = regexp.MustCompile(`\b(?:seatkeeper|process)_[a-z_]+\b`)

// undocumentedMetrics returns the metrics in an expression that are not documented.
func undocumentedMetrics(kinds map[string]string, expr string) (names []string) {
	for _, name := range metric.FindAllString(expr, -1) {
		base := name
		for _, part := range []string{"_bucket", "_sum", "_count"} {
			if cut, ok := strings.CutSuffix(name, part); ok && kinds[cut] == "histogram" {
				base = cut
			}
		}
		if kinds[base] == "" {
			names = append(names, name)
		}
	}
	return names
}

type ruleFile struct {
	Groups []struct {
		Rules []struct {
			Alert, Expr string
			Labels      map[string]string
			Annotations map[string]string
		}
	}
}

func TestAlertRulesUseExistingMetricsAndAreDocumentedAndTested(t *testing.T) {
	kinds := documentedMetrics(t)
	text, err := os.ReadFile("prometheus/rules.yml")
	if err != nil {
		t.Fatal(err)
	}
	var file ruleFile
	if err := yaml.Unmarshal(text, &file); err != nil {
		t.Fatal(err)
	}
	var tried []byte
	for _, file := range []string{"prometheus/rules_test.yml", "prometheus/rules_day_test.yml"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		tried = append(tried, text...)
	}
	page, err := os.ReadFile("../docs/reference/alarms.md")
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	for _, g := range file.Groups {
		for _, r := range g.Rules {
			n++
			if names := undocumentedMetrics(kinds, r.Expr); names != nil {
				t.Errorf("%s names %v, which docs/reference/metrics.md does not", r.Alert, names)
			}
			if r.Annotations["summary"] == "" || r.Annotations["action"] == "" || r.Labels["severity"] == "" {
				t.Errorf("%s lacks a summary, an action or a severity", r.Alert)
			}
			fires := regexp.MustCompile(`alertname: ` + r.Alert + `\n\s+exp_alerts:\n\s+- exp_labels`)
			if !fires.Match(tried) {
				t.Errorf("no case of the rules' tests makes %s fire", r.Alert)
			}
			if !bytes.Contains(page, []byte("**"+r.Alert+"**")) {
				t.Errorf("docs/reference/alarms.md does not say what to do about %s", r.Alert)
			}
		}
	}
	if n < 10 {
		t.Errorf("%d rules were read", n)
	}
}

// The alert rules and the dashboard select the nodes by job name, so the documented scrape configuration must use that name.
func TestDocumentedScrapeConfigUsesTheJobNameOfTheAlertRules(t *testing.T) {
	text, err := os.ReadFile("../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	_, block, _ := strings.Cut(string(text), "```yaml\n")
	block, _, _ = strings.Cut(block, "```")
	var scrape struct {
		Configs []struct {
			Job string `yaml:"job_name"`
		} `yaml:"scrape_configs"`
	}
	if err := yaml.Unmarshal([]byte(block), &scrape); err != nil || len(scrape.Configs) != 1 {
		t.Fatalf("%v in\n%s", err, block)
	}
	for _, file := range []string{"prometheus/rules.yml", "grafana/seatkeeper.json"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`job=\\?"([^"\\]+)`).FindAllStringSubmatch(string(text), -1) {
			if m[1] != scrape.Configs[0].Job && m[1] != "$job" {
				t.Errorf("%s selects job %q, but docs/reference/metrics.md configures %q", file, m[1], scrape.Configs[0].Job)
			}
		}
	}
}

func TestAlertRulesFireWhenTheyShould(t *testing.T) {
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool is missing: apt-get install prometheus")
	}
	for _, args := range [][]string{{"check", "rules", "prometheus/rules.yml"}, {"test", "rules", "prometheus/rules_test.yml"},
		{"test", "rules", "prometheus/rules_day_test.yml"}} {
		if out, err := exec.Command(promtool, args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}

func TestDashboardUsesOnlyExistingMetrics(t *testing.T) {
	kinds := documentedMetrics(t)
	text, err := os.ReadFile("grafana/seatkeeper.json")
	if err != nil {
		t.Fatal(err)
	}
	var board struct {
		Templating struct {
			List []struct{ Query string }
		}
		Panels []struct {
			ID      int
			Type    string
			Title   string
			GridPos struct{ X, Y, W, H int }
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(text, &board); err != nil {
		t.Fatal(err)
	}
	var ids []int
	graphs := 0
	for _, p := range board.Panels {
		if slices.Contains(ids, p.ID) {
			t.Errorf("two panels have the id %d", p.ID)
		}
		ids = append(ids, p.ID)
		if p.GridPos.X+p.GridPos.W > 24 {
			t.Errorf("panel %q reaches beyond the grid", p.Title)
		}
		if p.Type != "row" && len(p.Targets) == 0 {
			t.Errorf("panel %q shows nothing", p.Title)
		}
		for _, x := range p.Targets {
			graphs++
			if names := undocumentedMetrics(kinds, x.Expr); names != nil {
				t.Errorf("panel %q names %v, which docs/reference/metrics.md does not", p.Title, names)
			}
		}
	}
	for _, v := range board.Templating.List {
		if names := undocumentedMetrics(kinds, v.Query); names != nil {
			t.Errorf("a variable names %v, which docs/reference/metrics.md does not", names)
		}
	}
	if graphs < 20 {
		t.Errorf("%d queries were read", graphs)
	}
}

// The limit on the exposure score of "systemd-analyze security" is so low that a service passes only if it gives up nearly all
// privileges that systemd can remove.
func TestSystemdUnitsAreHardened(t *testing.T) {
	analyze, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("systemd-analyze is missing")
	}
	for _, unit := range []string{"systemd/seatkeeper.service", "systemd/seatkeeper-agent.service"} {
		if out, err := exec.Command(analyze, "security", "--offline=true", "--threshold=20", unit).CombinedOutput(); err != nil {
			lines := strings.Split(strings.TrimSpace(string(out)), "\n")
			t.Errorf("%s: %v: %s", unit, err, lines[len(lines)-1])
		}
	}
}

func TestSystemdAndComposeRestartANodeIndefinitely(t *testing.T) {
	for file, lines := range map[string][]string{
		"systemd/seatkeeper.service": {"StartLimitIntervalSec=0", "Restart=on-failure", "RestartSec=5", "CacheDirectory=seatkeeper"},
		"compose/compose.yaml":       {"  restart: unless-stopped"},
	} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range lines {
			if !strings.Contains(string(text), "\n"+line+"\n") {
				t.Errorf("%s lacks %q", file, line)
			}
		}
	}
}

// The systemd units, examples and manual page of "seatkeeper agent" must exist and be listed in the package definition.
func TestPackageIncludesTheFilesForTheAgent(t *testing.T) {
	text, err := os.ReadFile("nfpm.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{"deploy/systemd/seatkeeper-agent.service", "deploy/systemd/seatkeeper-agent.user.service",
		"deploy/examples/client.sh", "deploy/examples/sidecar.yaml", "deploy/examples/logrotate.conf"} {
		if !strings.Contains(string(text), file) {
			t.Errorf("nfpm.yaml does not include %s", file)
		}
		if _, err := os.Stat("../" + file); err != nil {
			t.Error(err)
		}
	}
	if _, err := os.Stat(stageManual(t, "../docs") + "/integrate/agent.md"); err != nil || !strings.Contains(string(text), "bin/packages/manual,") {
		t.Errorf("nfpm.yaml does not include docs/integrate/agent.md (%v)", err)
	}
}

func TestExampleAgentSidecarSharesItsSocketWithTheApplicationContainer(t *testing.T) {
	text, err := os.ReadFile("examples/sidecar.yaml")
	if err != nil {
		t.Fatal(err)
	}
	type mount struct {
		Name      string
		MountPath string `yaml:"mountPath"`
	}
	type container struct {
		Name          string
		RestartPolicy string `yaml:"restartPolicy"`
		Args          []string
		VolumeMounts  []mount `yaml:"volumeMounts"`
	}
	var pod struct {
		Kind string
		Spec struct {
			InitContainers []container `yaml:"initContainers"`
			Containers     []container
			Volumes        []struct{ Name string }
		}
	}
	if err := yaml.Unmarshal(text, &pod); err != nil {
		t.Fatal(err)
	}
	if pod.Kind != "Pod" || len(pod.Spec.InitContainers) != 1 || len(pod.Spec.Containers) != 1 {
		t.Fatalf("the example is %+v", pod)
	}
	agent, program := pod.Spec.InitContainers[0], pod.Spec.Containers[0]
	if agent.RestartPolicy != "Always" {
		t.Error("the agent is not a sidecar: it would have to exit before the program starts")
	}
	i := slices.Index(agent.Args, "--socket")
	if i < 0 || !strings.Contains(program.Args[0], "--unix-socket "+agent.Args[i+1]) {
		t.Errorf("the program does not use the socket of %v", agent.Args)
	}
	for _, c := range []container{agent, program} {
		if !slices.ContainsFunc(c.VolumeMounts, func(m mount) bool {
			return m.Name == "socket" && strings.HasPrefix(agent.Args[i+1], m.MountPath+"/")
		}) {
			t.Errorf("%s does not mount the directory of the socket", c.Name)
		}
		for _, m := range c.VolumeMounts {
			if !slices.ContainsFunc(pod.Spec.Volumes, func(v struct{ Name string }) bool { return v.Name == m.Name }) {
				t.Errorf("%s mounts %s, which is not a volume of the pod", c.Name, m.Name)
			}
		}
	}
}
