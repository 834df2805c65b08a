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
      - {series: 'seatkeeper_pool_seats{tenant="t", vendor="v", feature="cad", version="1"}', values: '10x40'}
      - {series: 'seatkeeper_pool_seats_in_use{tenant="t", vendor="v", feature="cad", version="1"}', values: '4x40'}
      - {series: 'seatkeeper_pool_seats_reserved{tenant="t", vendor="v", feature="cad", version="1"}', values: '0x40'}
      - {series: 'seatkeeper_pool_seats_ending{tenant="t", vendor="v", feature="cad", version="1"}', values: '5x60'}
      - {series: 'seatkeeper_pool_expiry_timestamp_seconds{tenant="t", vendor="v", feature="cad", version="1"}', values: '10000000x40'}
    alert_rule_test:
      - {eval_time: 9m, alertname: SeatkeeperNodeDown}
      - {eval_time: 9m, alertname: SeatkeeperQuorumAtRisk}
      - {eval_time: 9m, alertname: SeatkeeperMemberUnhealthy}
      - {eval_time: 9m, alertname: SeatkeeperNoLeader}
      - {eval_time: 9m, alertname: SeatkeeperNodeBehind}
      - {eval_time: 9m, alertname: SeatkeeperLedgersDiffer}
      - {eval_time: 9m, alertname: SeatkeeperPoolFull}
      - {eval_time: 9m, alertname: SeatkeeperPoolOverused}
      - {eval_time: 9m, alertname: SeatkeeperLicenceEndsSoon}
  - name: one of three nodes is down, so the quorum is at risk
    interval: 15s
    input_series:
      - {series: 'up{job="seatkeeper", instance="n1"}', values: '1x40'}
      - {series: 'up{job="seatkeeper", instance="n2"}', values: '1x40'}
      - {series: 'up{job="seatkeeper", instance="n3"}', values: '1x4 0x36'}
      - {series: 'seatkeeper_cluster_is_leader{instance="n1"}', values: '1x40'}
      - {series: 'seatkeeper_cluster_is_leader{instance="n2"}', values: '0x40'}
      - {series: 'seatkeeper_cluster_voters{instance="n1"}', values: '3x40'}
      - {series: 'seatkeeper_cluster_voters{instance="n2"}', values: '0x40'}
      - {series: 'seatkeeper_cluster_failure_tolerance{instance="n1"}', values: '1x4 0x36'}
      - {series: 'seatkeeper_cluster_failure_tolerance{instance="n2"}', values: '0x40'}
      - {series: 'seatkeeper_cluster_healthy{instance="n1"}', values: '1x4 0x36'}
      - {series: 'seatkeeper_cluster_healthy{instance="n2"}', values: '0x40'}
    alert_rule_test:
      - {eval_time: 1m, alertname: SeatkeeperQuorumAtRisk}
      - {eval_time: 5m, alertname: SeatkeeperMemberUnhealthy}
      - eval_time: 3m
        alertname: SeatkeeperNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, job: seatkeeper, instance: n3}
            exp_annotations: {summary: "n3 is unreachable", action: "Check the node's log. The cluster keeps serving while a quorum is running. See docs/operate/membership.md#a-node-is-down"}
      - eval_time: 3m
        alertname: SeatkeeperQuorumAtRisk
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "The cluster will stop if one more voter fails", action: "Run seatkeeper operator autopilot state to find the failed node, and start or replace it now. See docs/operate/membership.md#a-node-is-down"}
      - eval_time: 7m
        alertname: SeatkeeperMemberUnhealthy
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "The leader reports an unhealthy member", action: "Run seatkeeper operator autopilot state to see which member is unreachable or lagging, and since when. See docs/operate/membership.md#a-node-is-down"}
  - name: one of five nodes is down, and the quorum is not at risk
    interval: 15s
    input_series:
      - {series: 'seatkeeper_cluster_is_leader{instance="n1"}', values: '1x40'}
      - {series: 'seatkeeper_cluster_voters{instance="n1"}', values: '5x40'}
      - {series: 'seatkeeper_cluster_failure_tolerance{instance="n1"}', values: '1x40'}
      - {series: 'seatkeeper_cluster_failure_tolerance{instance="n2"}', values: '0x40'}
    alert_rule_test:
      - {eval_time: 5m, alertname: SeatkeeperQuorumAtRisk}
  - name: a single-node cluster does not raise the quorum alert
    interval: 15s
    input_series:
      - {series: 'seatkeeper_cluster_is_leader{instance="n1"}', values: '1x40'}
      - {series: 'seatkeeper_cluster_voters{instance="n1"}', values: '1x40'}
      - {series: 'seatkeeper_cluster_failure_tolerance{instance="n1"}', values: '0x40'}
      - {series: 'seatkeeper_cluster_healthy{instance="n1"}', values: '1x40'}
    alert_rule_test:
      - {eval_time: 5m, alertname: SeatkeeperQuorumAtRisk}
  - name: the cluster has no leader
    interval: 5s
    input_series:
      - {series: 'seatkeeper_cluster_is_leader{instance="n1"}', values: '1x10 0x40'}
      - {series: 'seatkeeper_cluster_is_leader{instance="n2"}', values: '0x50'}
    alert_rule_test:
      - {eval_time: 45s, alertname: SeatkeeperNoLeader}
      - eval_time: 3m
        alertname: SeatkeeperNoLeader
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "The cluster has no leader, so all checkouts fail", action: "Run seatkeeper status to see which nodes are reachable. A quorum of the nodes must reach each other on the Raft port. See docs/operate/troubleshooting.md#no-leader"}
  - name: the leader changes frequently
    interval: 1m
    input_series:
      - {series: 'seatkeeper_cluster_leaderships_total{instance="n1"}', values: '0+1x20'}
    alert_rule_test:
      - eval_time: 15m
        alertname: SeatkeeperLeaderChanges
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "The leader changed more than three times in ten minutes", action: "Check the recent leaders for a slow disk, an overloaded CPU or packet loss. See docs/reference/alarms.md#alerts"}
  - name: commits are slow, and the leader was unable to commit for a while
    interval: 1m
    input_series:
      - {series: 'seatkeeper_cluster_commit_seconds_bucket{instance="n1", le="0.25"}', values: '0+50x20'}
      - {series: 'seatkeeper_cluster_commit_seconds_bucket{instance="n1", le="0.5"}', values: '0+100x20'}
      - {series: 'seatkeeper_cluster_commit_seconds_bucket{instance="n1", le="+Inf"}', values: '0+100x20'}
      - {series: 'seatkeeper_cluster_lost_seconds{instance="n1"}', values: '12x20'}
    alert_rule_test:
      - eval_time: 15m
        alertname: SeatkeeperCommitSlow
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "More than 1% of log entries take longer than 0.25 s to commit", action: "Check the nodes' disks, because every commit waits for an fsync on a quorum of the nodes. See docs/operate/troubleshooting.md#a-disk-is-full-slow-or-failing"}
      - eval_time: 15m
        alertname: SeatkeeperTimeLost
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "The current leader was unable to commit for more than ten seconds in total", action: "Check the leader's disk and network. Leases were extended by that time, and none was lost. See docs/reference/alarms.md#alerts"}
  - name: a node's state has diverged, and the node has exited
    interval: 15s
    input_series:
      - {series: 'seatkeeper_cluster_ledgers_differing{instance="n1"}', values: '0x4 1x20'}
      - {series: 'seatkeeper_cluster_ledgers_differing{instance="n3"}', values: '0x4 _x20'}
    alert_rule_test:
      - {eval_time: 1m, alertname: SeatkeeperLedgersDiffer}
      - eval_time: 2m
        alertname: SeatkeeperLedgersDiffer
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "A node's replicated state differs from that of the other nodes", action: "Run seatkeeper status to identify the node, and rebuild it. See docs/operate/troubleshooting.md#the-state-of-a-node-has-diverged"}
  - name: a lagging node, a nearly full disk, an active alarm, a failed backup and a server bug
    interval: 1m
    input_series:
      - {series: 'seatkeeper_applied_index{instance="n1"}', values: '50000x20'}
      - {series: 'seatkeeper_applied_index{instance="n3"}', values: '100x20'}
      - {series: 'seatkeeper_cluster_disk_alarm{instance="n2"}', values: '1x20'}
      - {series: 'seatkeeper_alarms_active{instance="n1", kind="clock"}', values: '1x20'}
      - {series: 'seatkeeper_rpc_bugs_total{instance="n1"}', values: '0x5 1x15'}
      - {series: 'seatkeeper_alarms_active{cluster="b", kind="backup"}', values: '1x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: SeatkeeperNodeBehind
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "A node is more than 10,000 log entries behind", action: "Run seatkeeper status to identify the node. Unless it has just joined, its disk or network is too slow. See docs/reference/alarms.md#alerts"}
      - eval_time: 8m
        alertname: SeatkeeperDiskLow
        exp_alerts:
          - exp_labels: {severity: critical, instance: n2}
            exp_annotations: {summary: "The data disk of n2 is nearly full", action: "Free some space. If the disks of all nodes are nearly full, new checkouts are refused. See docs/operate/troubleshooting.md#a-disk-is-full-slow-or-failing"}
      - eval_time: 8m
        alertname: SeatkeeperAlarm
        exp_alerts:
          - exp_labels: {severity: warning, kind: clock}
            exp_annotations: {summary: "The cluster has an active alarm: clock", action: "Run seatkeeper doctor -q to see the alarm and its fix. See docs/reference/alarms.md#alarms"}
      - eval_time: 8m
        alertname: SeatkeeperBackupFails
        exp_alerts:
          - exp_labels: {severity: warning, cluster: b}
            exp_annotations: {summary: "A node cannot write its backups", action: "Run seatkeeper doctor -q to see the node and the cause. Check that backups.dir exists, has free space and is writable. See docs/operate/backups.md#back-up-the-cluster"}
      - eval_time: 8m
        alertname: SeatkeeperBug
        exp_alerts:
          - exp_labels: {severity: critical, instance: n1}
            exp_annotations: {summary: "A request triggered a bug in the server on n1", action: "Find the panic and its stack trace in the node's log, and report it with the output file of seatkeeper debug bundle. See docs/reference/alarms.md#alerts"}
  - name: a pool is full, is overused, has a wait queue and expires soon
    interval: 1m
    input_series:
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
  - name: a lasting queue of handshakes fires an alert, and a short burst does not
    interval: 15s
    input_series:
      - {series: 'seatkeeper_rpc_tls_handshakes_queued{instance="n1"}', values: '0x8 800x40'}
      - {series: 'seatkeeper_rpc_tls_handshakes_queued{instance="n2"}', values: '0x16 2000 0x40'}
    alert_rule_test:
      - eval_time: 6m
        alertname: SeatkeeperHandshakesQueued
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1}
            exp_annotations: {summary: "Clients are connecting to n1 faster than it can accept them", action: "Give the nodes more CPU, or start fewer programs at once. See docs/operate/troubleshooting.md#the-cluster-is-overloaded"}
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
      - {series: 'seatkeeper_alarms_active{job="seatkeeper", cluster="risky", instance="risky1", kind="certificate"}', values: '1x20'}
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
