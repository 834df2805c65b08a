# Run with: promtool test rules deploy/prometheus/rules_test.yml
# Alerts that take a day to fire are tested in rules_day_test.yml.
rule_files: [rules.yml]
evaluation_interval: 15s
tests:
  - name: a healthy cluster raises no alerts
    interval: 15s
    input_series:
      - {series: 'up{job="seatkeeper", instance="n1"}', values: '1x40'}
      - {series: 'up{job="seatkeeper", instance="n2"}', values: '1x40'}
      - {series: 'up{job="seatkeeper", instance="n3"}', values: '1x40'}
      - {series: 'seatkeeper_cluster_is_leader{instance="n1"}', values: '1x40'}
      - {series: 'seatkeeper_cluster_is_leader{instance="n2"}', values: '0x40'}
      - {series: 'seatkeeper_cluster_voters{instance="n1"}', values: '3x40'}
      - {series: 'seatkeeper_cluster_voters{instance="n2"}', values: '0x40'}
      - {series: 'seatkeeper_cluster_failure_tolerance{instance="n1"}', values: '1x40'}
      - {series: 'seatkeeper_cluster_failure_tolerance{instance="n2"}', values: '0x40'}
      - {series: 'seatkeeper_cluster_healthy{instance="n1"}', values: '1x40'}
      - {series: 'seatkeeper_cluster_healthy{instance="n2"}', values: '0x40'}
      - {series: 'seatkeeper_applied_index{instance="n1"}', values: '100+50x40'}
      - {series: 'seatkeeper_applied_index{instance="n2"}', values: '90+50x40'}
      - {series: 'seatkeeper_cluster_ledgers_differing{instance="n1"}', values: '0x40'}
      - {series: 'seatkeeper_alarms_active{kind="pool_full", tenant="t", feature="cad", subject="t/cad/1/27000@lic1"}', values: '1x60'}
      - {series: 'seatkeeper_alarms_active{kind="overdraft", tenant="t", feature="cad", subject="t/cad/1"}', values: '1x60'}
      - {series: 'seatkeeper_alarms_active{kind="licence_ends", tenant="t", feature="cad", subject="t/v/2027-01-31/7d"}', values: '1x60'}
      - {series: 'seatkeeper_pool_queued{tenant="t", vendor="v", feature="cad", version="1"}', values: '2x60'}
      - {series: 'seatkeeper_rpc_overloaded_total{class="ask", limit="tenant"}', values: '0+120x60'}
    alert_rule_test:
      - {eval_time: 40m, alertname: SeatkeeperAlarm}
      - eval_time: 40m
        alertname: SeatkeeperPoolFull
        exp_alerts:
          - exp_labels: {severity: info, tenant: t, feature: cad, version: "1"}
            exp_annotations: {summary: "cad 1 (t) has had no free seat for 15 minutes", action: "Run seatkeeper leases --feature cad to see who holds the seats. See docs/operate/troubleshooting.md#all-seats-are-in-use"}
      - eval_time: 40m
        alertname: SeatkeeperPoolOverused
        exp_alerts:
          - exp_labels: {severity: warning, tenant: t, feature: cad}
            exp_annotations: {summary: "cad (t) has more seats in use than are currently licensed", action: "Check whether a license shrank or expired, or whether overdraft seats are in use. Wait for seats to be released, or apply a new license. See docs/operate/troubleshooting.md#a-license-must-be-replaced"}
      - eval_time: 40m
        alertname: SeatkeeperRequestsWait
        exp_alerts:
          - exp_labels: {severity: info, tenant: t, feature: cad, version: "1"}
            exp_annotations: {summary: "The wait queue for cad (t) has not been empty for 30 minutes", action: "Run seatkeeper queue to list the waiting requests. Consider more seats, a cap per user or a shorter linger time. See docs/operate/troubleshooting.md#all-seats-are-in-use"}
      - eval_time: 40m
        alertname: SeatkeeperLicenceEndsSoon
        exp_alerts:
          - exp_labels: {severity: warning, tenant: t, feature: cad, subject: t/v/2027-01-31/7d}
            exp_annotations: {summary: "A license expires within 30 days or has expired: t/v/2027-01-31/7d", action: "Ask the vendor for a new license file, and install it with seatkeeper license apply. No restart is needed. See docs/operate/troubleshooting.md#a-license-must-be-replaced"}
      - eval_time: 40m
        alertname: SeatkeeperOverloaded
        exp_alerts:
          - exp_labels: {severity: warning, class: ask, limit: tenant}
            exp_annotations: {summary: "Requests of class ask are being refused because of overload (limit: tenant)", action: "Look for a client that sends too many requests, or raise the limits in the configuration. See docs/operate/troubleshooting.md#the-cluster-is-overloaded"}
  - name: a healthy cluster neither hides nor shares the alerts of others
    interval: 1m
    input_series:
      - {series: 'up{job="seatkeeper", cluster="well", instance="well1"}', values: '1x20'}
      - {series: 'seatkeeper_cluster_is_leader{job="seatkeeper", cluster="well", instance="well1"}', values: '1x20'}
      - {series: 'seatkeeper_cluster_voters{job="seatkeeper", cluster="well", instance="well1"}', values: '3x20'}
      - {series: 'seatkeeper_cluster_failure_tolerance{job="seatkeeper", cluster="well", instance="well1"}', values: '1x20'}
      - {series: 'seatkeeper_applied_index{job="seatkeeper", cluster="well", instance="well1"}', values: '900000x20'}
      - {series: 'seatkeeper_cluster_info{job="seatkeeper", cluster="well", instance="well1", cluster_id="1"}', values: '1x20'}
      - {series: 'seatkeeper_cluster_info{job="seatkeeper", cluster="renamed", instance="renamed1", cluster_id="1"}', values: '1x3 stale'}
      - {series: 'seatkeeper_cluster_is_leader{job="seatkeeper", cluster="leaderless", instance="leaderless1"}', values: '0x20'}
      - {series: 'seatkeeper_applied_index{job="seatkeeper", cluster="leaderless", instance="leaderless1"}', values: '5x20'}
      - {series: 'seatkeeper_cluster_is_leader{job="seatkeeper", cluster="risky", instance="risky1"}', values: '1x20'}
      - {series: 'seatkeeper_cluster_voters{job="seatkeeper", cluster="risky", instance="risky1"}', values: '3x20'}
      - {series: 'seatkeeper_cluster_failure_tolerance{job="seatkeeper", cluster="risky", instance="risky1"}', values: '0x20'}
      - {series: 'seatkeeper_alarms{job="seatkeeper", cluster="risky", instance="risky1"}', values: '1x20'}
      - {series: 'seatkeeper_alarms_raised{job="seatkeeper", cluster="risky", instance="risky1", kind="certificate"}', values: '1x20'}
      - {series: 'up{job="seatkeeper", cluster="down", instance="down1"}', values: '0x20'}
      - {series: 'seatkeeper_cluster_info{job="seatkeeper", cluster="gone", instance="gone1", cluster_id="2"}', values: '1x3 stale'}
    promql_expr_test:
      - expr: count by (alertname, cluster, kind) (count_over_time(ALERTS{alertstate="firing"}[15m]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="SeatkeeperNoLeader", cluster="leaderless"}', value: 1}
          - {labels: '{alertname="SeatkeeperQuorumAtRisk", cluster="risky"}', value: 1}
          - {labels: '{alertname="SeatkeeperAlarm", cluster="risky", kind="certificate"}', value: 1}
          - {labels: '{alertname="SeatkeeperNoLeader", cluster="down"}', value: 1}
          - {labels: '{alertname="SeatkeeperNodeDown", cluster="down"}', value: 1}
          - {labels: '{alertname="SeatkeeperNoLeader", cluster="gone"}', value: 1}
  - name: a busy cluster changes its leader between the once-a-minute scrapes of two nodes
    interval: 15s
    input_series:
      - {series: 'seatkeeper_cluster_is_leader{job="seatkeeper", cluster="a", instance="a1"}', values: '1 _x3 0 _x3 0 _x3 0 _x3 0'}
      - {series: 'seatkeeper_cluster_is_leader{job="seatkeeper", cluster="a", instance="a2"}', values: '_x3 0 _x3 1 _x3 1 _x3 1'}
      - {series: 'seatkeeper_applied_index{job="seatkeeper", cluster="a", instance="a1"}', values: '0 _x3 60000 _x3 120000 _x3 180000 _x3 240000'}
      - {series: 'seatkeeper_applied_index{job="seatkeeper", cluster="a", instance="a2"}', values: '_x3 45000 _x3 105000 _x3 165000 _x3 225000'}
    promql_expr_test:
      - expr: count by (alertname, cluster, kind) (count_over_time(ALERTS{alertstate="firing"}[4m]))
        eval_time: 4m
        exp_samples: []
  - name: two clusters have the same labels
    interval: 1m
    input_series:
      - {series: 'seatkeeper_cluster_info{job="seatkeeper", cluster="a", instance="a1", cluster_id="1"}', values: '1x20'}
      - {series: 'seatkeeper_cluster_info{job="seatkeeper", cluster="a", instance="a2", cluster_id="2"}', values: '1x20'}
    alert_rule_test:
      - eval_time: 15m
        alertname: SeatkeeperClustersMixed
        exp_alerts:
          - exp_labels: {severity: warning, job: seatkeeper, cluster: a}
            exp_annotations: {summary: "Several clusters have the same labels, so they can hide each other's alerts", action: "Give the scrape targets of each cluster their own value of the cluster label. See docs/reference/metrics.md#monitor-several-clusters"}
  - name: one gate loses a replica, one cannot read a namespace, and one disappears
    interval: 1m
    input_series:
      - {series: 'seatkeeper_gate_up{cluster="a", instance="a1", scope="cad"}', values: '1 0 0 stale'}
      - {series: 'seatkeeper_gate_up{cluster="a", instance="a2", scope="cad"}', values: '1x20'}
      - {series: 'seatkeeper_gate_up{cluster="b", instance="b1", scope="cad"}', values: '1x20'}
      - {series: 'seatkeeper_gate_up{cluster="b", instance="b1", scope="team2"}', values: '0x20'}
      - {series: 'seatkeeper_gate_up{cluster="c", instance="c1", scope="cad"}', values: '1 1 stale'}
      - {series: 'seatkeeper_gate_failures_total{cluster="a", scope="cad", operation="event"}', values: '0+1x20'}
      - {series: 'seatkeeper_gate_failures_total{cluster="b", scope="cad", operation="patch"}', values: '0+2x20'}
    alert_rule_test:
      - eval_time: 15m
        alertname: SeatkeeperGateDown
        exp_alerts:
          - exp_labels: {severity: critical, cluster: c}
            exp_annotations: {summary: "No Kubernetes gate is running, so pods that need seats cannot start", action: "Check the gate's pods and their log. See docs/integrate/kubernetes.md#monitor-the-gate"}
      - eval_time: 15m
        alertname: SeatkeeperGateFailing
        exp_alerts:
          - exp_labels: {severity: critical, cluster: b, scope: team2}
            exp_annotations: {summary: "The Kubernetes gate cannot process the pods of namespace team2", action: "Read the cause in the gate's log or at /readyz. See docs/integrate/kubernetes.md#monitor-the-gate"}
      - eval_time: 15m
        alertname: SeatkeeperGateUpdatesRefused
        exp_alerts:
          - exp_labels: {severity: warning, cluster: b, scope: cad, operation: patch}
            exp_annotations: {summary: "Kubernetes refuses to let the gate patch pods or Jobs in namespace cad", action: "Read the cause in the gate's log, and check its Role and the admission policies. See docs/integrate/kubernetes.md#monitor-the-gate"}
