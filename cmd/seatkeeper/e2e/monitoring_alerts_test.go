//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/goccy/go-yaml"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
)

// scrapedSeries maps each metric name to its samples, including the target labels that Prometheus would add.
type scrapedSeries map[string][]sample

type sample struct {
	labels map[string]string
	value  float64
}

// scrape reads the metrics of all nodes. Like Prometheus, it sets "up" to 0 for a node that does not respond.
func (s *testCluster) scrape() scrapedSeries {
	s.t.Helper()
	all := scrapedSeries{}
	for _, n := range s.Nodes {
		own := map[string]string{"job": "seatkeeper", "namespace": "licences", "cluster": "production", "instance": n.Name}
		up := 0.0
		if text, err := s.tryGet(n, "/metrics"); err == nil {
			p := expfmt.NewTextParser(model.UTF8Validation)
			families, err := p.TextToMetricFamilies(strings.NewReader(text))
			if err != nil {
				s.t.Fatal(err)
			}
			for name, f := range families {
				for _, m := range f.GetMetric() {
					labels := maps.Clone(own)
					for _, l := range m.GetLabel() {
						labels[l.GetName()] = l.GetValue()
					}
					all[name] = append(all[name], sample{labels, m.GetGauge().GetValue() + m.GetCounter().GetValue()})
					for _, b := range m.GetHistogram().GetBucket() {
						le := maps.Clone(labels)
						le["le"] = strconv.FormatFloat(b.GetUpperBound(), 'g', -1, 64)
						all[name+"_bucket"] = append(all[name+"_bucket"], sample{le, float64(b.GetCumulativeCount())})
					}
				}
			}
			up = 1
		}
		all["up"] = append(all["up"], sample{own, up})
	}
	return all
}

type alertRule struct {
	Alert, Expr string
	Annotations map[string]string
}

func alertRules(t *testing.T) (rules []alertRule) {
	t.Helper()
	text, err := os.ReadFile("../../../deploy/prometheus/rules.yml")
	if err != nil {
		t.Fatal(err)
	}
	var file struct{ Groups []struct{ Rules []alertRule } }
	if err := yaml.Unmarshal(text, &file); err != nil {
		t.Fatal(err)
	}
	for _, g := range file.Groups {
		rules = append(rules, g.Rules...)
	}
	return rules
}

// alertTriggers maps an alert to a function that overrides scraped series so that the alert fires. The function returns
// values in promtool's notation, or "" to leave a sample unchanged.
var alertTriggers = map[string]func(name string, s sample) string{
	"SeatkeeperNoLeader":      overrideMetric("seatkeeper_cluster_is_leader", "0x400"),
	"SeatkeeperLeaderChanges": overrideMetric("seatkeeper_cluster_leaderships_total", "0+1x400"),
	"SeatkeeperCommitSlow": func(name string, s sample) string {
		if le, _ := strconv.ParseFloat(s.labels["le"], 64); name == "seatkeeper_cluster_commit_seconds_bucket" && le > 0.25 {
			return "0+100x400"
		}
		return ""
	},
	"SeatkeeperHandshakesQueued": overrideMetric("seatkeeper_rpc_tls_handshakes_queued", "500x400"),
	"SeatkeeperTimeLost":         overrideMetric("seatkeeper_cluster_lost_seconds", "12x400"),
	"SeatkeeperNodeBehind": func(name string, s sample) string {
		if name == "seatkeeper_applied_index" && s.labels["instance"] == "node-1" {
			return "1000000x400"
		}
		return ""
	},
	"SeatkeeperDiskLow":       overrideMetric("seatkeeper_cluster_disk_alarm", "1x400"),
	"SeatkeeperLedgersDiffer": overrideMetric("seatkeeper_cluster_ledgers_differing", "1x400"),
	"SeatkeeperBug":           overrideMetric("seatkeeper_rpc_bugs_total", "0x45 1x75"),
}

// alertAlarms maps an alert to an alarm that makes it fire, for the alarms that this test does not cause.
var alertAlarms = map[string]string{
	"SeatkeeperPoolOverused":        lease.AlarmOverUse,
	"SeatkeeperBackupFails":         cluster.FaultBackup,
	"SeatkeeperBackupOld":           alarms.BackupOverdue,
	"SeatkeeperCertificateEndsSoon": alarms.CertificateEnds,
	"SeatkeeperUpgradeUnfinished":   cluster.AlarmVersion,
}

// withAlarm returns the series of a scrape that are about alarms, with the kind of each alarm replaced.
func (all scrapedSeries) withAlarm(kind string) scrapedSeries {
	const name = "seatkeeper_alarms_active"
	labels := maps.Clone(all[name][0].labels)
	labels["kind"] = kind
	return scrapedSeries{name: {{labels, 1}}}
}

func overrideMetric(name, values string) func(string, sample) string {
	return func(of string, _ sample) string {
		if of == name {
			return values
		}
		return ""
	}
}

// alertsWithoutSeries are the alerts whose metrics this test cannot scrape, because the metrics appear only on first use. The
// labels in these alerts are compared with the documented labels instead.
var alertsWithoutSeries = []string{"SeatkeeperOverloaded", "SeatkeeperGateDown", "SeatkeeperGateFailing", "SeatkeeperGateUpdatesRefused"}

// The test evaluates the shipped alert rules with promtool against the metrics of a real cluster. A healthy cluster
// must raise only the alert about its expiring license. The test causes real faults for some alerts, and overrides the
// values of scraped series for the others. This proves that every metric name and label in the rules exists.
func TestPrometheusAlertsFireOnMetricsOfARealCluster(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool is missing: apt-get install prometheus")
	}
	// TLS is set up manually because the test removes a node's key file, and "seatkeeper init" creates no such file.
	s := startCluster(t, withManualTLS(), withConfig(func(c *config.Config) { c.Backups.Dir = t.TempDir() }))
	s.applyExpiringLicense()
	var well scrapedSeries
	eventually(t, "the leader to report a healthy cluster", func() error {
		if well = s.scrape(); !well.hasValue("seatkeeper_cluster_failure_tolerance", 1) || !well.hasValue("seatkeeper_cluster_healthy", 1) || !well.hasValue("seatkeeper_cluster_voters", 3) {
			return errors.New("not yet")
		}
		return nil
	})
	wait := s.startCommand(t, "run", "full", "--", "sleep", "600")
	eventually(t, "the seat to be taken", func() error {
		if !s.scrape().hasValue("seatkeeper_pool_seats_in_use", 1) {
			return errors.New(wait.stderr.String())
		}
		return nil
	})
	s.startCommand(t, "run", "full", "--wait", "10m", "--", "true")
	leader := s.waitForVoters(t)
	for _, n := range s.Nodes {
		if n != leader {
			n.Kill()
			break
		}
	}
	if err := os.Remove(filepath.Join(s.pki, leader.Name+"-key.pem")); err != nil {
		t.Fatal(err)
	}
	var ill scrapedSeries
	aboutCertificate := func(x sample) bool { return x.labels["kind"] == cluster.FaultCertificate }
	eventually(t, "the metrics to show the faults", func() error {
		if ill = s.scrape(); !ill.hasValue("seatkeeper_pool_queued", 1) || ill.hasValue("seatkeeper_cluster_failure_tolerance", 1) || ill.hasValue("seatkeeper_cluster_healthy", 1) ||
			!ill.hasValue("seatkeeper_cluster_is_leader", 1) || !ill.hasValue("up", 0) || !slices.ContainsFunc(ill["seatkeeper_alarms_active"], aboutCertificate) {
			return errors.New("not yet")
		}
		return nil
	})
	ill["seatkeeper_cluster_info"][0].labels["cluster_id"] = "another"
	rules := alertRules(t)
	checkRuleLabels(t, rules, well, ill)
	var hour, day []string
	real := map[string]bool{}
	for _, a := range []string{"NodeDown", "QuorumAtRisk", "MemberUnhealthy", "PoolFull", "RequestsWait", "LicenceEndsSoon", "Alarm", "ClustersMixed"} {
		real["Seatkeeper"+a] = true
	}
	for _, r := range rules {
		tests := &hour
		if slices.Contains(dayLongAlerts, r.Alert) {
			tests = &day
		}
		ends := r.Alert == "SeatkeeperLicenceEndsSoon" // the license expires soon, so this alert fires from the start
		*tests = append(*tests, promCase("well", well, r, ends, nil))
		change := alertTriggers[r.Alert]
		switch {
		case slices.Contains(alertsWithoutSeries, r.Alert):
		case alertAlarms[r.Alert] != "":
			*tests = append(*tests, promCase("ill", ill.withAlarm(alertAlarms[r.Alert]), r, true, nil))
		case !real[r.Alert] && change == nil:
			t.Errorf("%s: the test has no case in which this alert fires", r.Alert)
		default:
			from := ill
			if !real[r.Alert] {
				from = well
			}
			*tests = append(*tests, promCase("ill", from, r, true, change))
		}
	}
	path, err := filepath.Abs("../../../deploy/prometheus/rules.yml")
	if err != nil {
		t.Fatal(err)
	}
	for every, tests := range map[string][]string{"1m": hour, "5m": day} {
		file := writeTempFile(t, "rules_test.yml", "rule_files: ["+path+"]\nevaluation_interval: "+every+"\ntests:\n"+strings.Join(tests, ""))
		if out, err := exec.Command(promtool, "test", "rules", file).CombinedOutput(); err != nil {
			t.Errorf("promtool: %v\n%s", err, out)
		}
	}
}

// hasValue reports whether any sample of the named metric has the given value.
func (all scrapedSeries) hasValue(name string, value float64) bool {
	return slices.ContainsFunc(all[name], func(s sample) bool { return s.value == value })
}

// applyExpiringLicense installs a license with one seat of "full", and three seats of "ends" that expire in five days.
func (s *testCluster) applyExpiringLicense() {
	s.t.Helper()
	text := string(dev.SampleLicense("L-1", s.Vendor.Name, []dev.SampleFeature{unsharedFeature("ends", 3, longGraceProfile), unsharedFeature("full", 1, longGraceProfile)}, time.Now().AddDate(0, 0, -1)))
	text = strings.Replace(text, "expiry: never", "expiry: "+time.Now().AddDate(0, 0, 5).Format(time.DateOnly), 1)
	document, signed := filepath.Join(s.Dir, "ending.txt"), filepath.Join(s.Dir, "ending.lic")
	if err := os.WriteFile(document, []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
	s.mustSucceed(s.t, "license", "sign", document, "--key", s.Vendor.SignerFile, "--out", signed)
	s.mustSucceed(s.t, "license", "apply", signed)
}

// checkRuleLabels checks that every metric and label that a rule refers to exists in the scraped series.
func checkRuleLabels(t *testing.T, rules []alertRule, scrapes ...scrapedSeries) {
	t.Helper()
	doc, err := os.ReadFile("../../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range rules {
		there, seen := map[string]bool{}, 0
		for _, name := range regexp.MustCompile(`\b(?:seatkeeper_[a-z_]+|up)\b`).FindAllString(r.Expr, -1) {
			if name == "seatkeeper" {
				continue
			}
			found := false
			for _, all := range scrapes {
				for _, s := range all[name] {
					found = true
					for l := range s.labels {
						there[l] = true
					}
				}
			}
			if m := regexp.MustCompile("\\| `" + name + "` \\| [a-z]+ \\| ([a-z, ]*) \\|").FindSubmatch(doc); !found && slices.Contains(alertsWithoutSeries, r.Alert) && m != nil {
				found = true
				for l := range strings.SplitSeq("job, namespace, cluster, "+string(m[1]), ", ") {
					there[l] = true
				}
			}
			if !found {
				t.Errorf("%s refers to %s, which no node exports", r.Alert, name)
			}
			seen++
		}
		if seen == 0 {
			t.Errorf("%s names no metric: the pattern misses them", r.Alert)
		}
		for _, m := range regexp.MustCompile(`"([a-z]+)", "\$1"`).FindAllStringSubmatch(r.Expr, -1) { // label_replace adds the label
			there[m[1]] = true
		}
		text := r.Expr + r.Annotations["summary"] + r.Annotations["action"]
		for _, m := range regexp.MustCompile(`\$labels\.([a-z_]+)|by \(([a-z_, ]+)\)|\{([a-z_]+)=`).FindAllStringSubmatch(text, -1) {
			for l := range strings.SplitSeq(m[1]+m[2]+m[3], ", ") {
				if !there[l] {
					t.Errorf("%s names the label %q, which its series do not have", r.Alert, l)
				}
			}
		}
		if by := regexp.MustCompile(`by \(([a-z_, ]+)\)`).FindStringSubmatch(r.Expr); by != nil {
			for _, m := range regexp.MustCompile(`\$labels\.([a-z_]+)`).FindAllStringSubmatch(text, -1) {
				if !slices.Contains(strings.Split(by[1], ", "), m[1]) {
					t.Errorf("%s uses the label %q, which its aggregation drops", r.Alert, m[1])
				}
			}
		}
	}
}

// dayLongAlerts are the alerts that need a day to fire.
var dayLongAlerts = []string{"SeatkeeperUpgradeUnfinished", "SeatkeeperBackupOld"}

// promCase returns one promtool test case. It repeats the scraped values for about an hour, or for a day if the alert
// needs that long, and then checks whether the alert fires.
func promCase(name string, all scrapedSeries, r alertRule, fires bool, change func(string, sample) string) string {
	var b strings.Builder
	step, at := "1m", "50m"
	if slices.Contains(dayLongAlerts, r.Alert) {
		step, at = "5m", "26h"
	}
	fmt.Fprintf(&b, "  - name: %q\n    interval: %s\n    input_series:\n", name+": "+r.Alert, step)
	for _, of := range slices.Sorted(maps.Keys(all)) {
		if !strings.Contains(r.Expr, of) {
			continue
		}
		for _, s := range all[of] {
			var labels []string
			for _, l := range slices.Sorted(maps.Keys(s.labels)) {
				labels = append(labels, fmt.Sprintf("%s=%q", l, s.labels[l]))
			}
			value := s.value
			if strings.HasSuffix(of, "_timestamp_seconds") && value > 0 {
				value += 100_000 - float64(time.Now().Unix()) // promtool's clock starts at 0
			}
			values := strconv.FormatFloat(value, 'f', -1, 64) + "x400"
			if change != nil {
				if v := change(of, s); v != "" {
					values = v
				}
			}
			fmt.Fprintf(&b, "      - {series: '%s{%s}', values: '%s'}\n", of, strings.Join(labels, ", "), values)
		}
	}
	want := "[]"
	if fires {
		want = "[{labels: '{}', value: 1}]"
	}
	fmt.Fprintf(&b, "    promql_expr_test:\n      - {expr: 'count(ALERTS{alertname=%q, alertstate=\"firing\"}) > bool 0', eval_time: %s, exp_samples: %s}\n", r.Alert, at, want)
	return b.String()
}
