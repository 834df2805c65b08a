# Prometheus alert rules for Seatkeeper. docs/reference/alarms.md explains each alert, and docs/reference/metrics.md lists the metrics.
# The tests in this directory check the rules with promtool.
#
# The server decides which conditions raise an alarm. The rules below pass those alarms on, and add what a node cannot
# report itself: rates, and nodes that are unreachable.
#
# All nodes report the same pool metrics, although a follower may lag, so the rules take the maximum over the nodes.
# The labels job, namespace and cluster tell clusters apart. With a scrape interval of one minute, the samples of two
# nodes can be up to a minute apart. The "for" and "offset" durations allow for that.
groups:
  - name: seatkeeper
    rules:
      - alert: SeatkeeperNodeDown
        expr: up{job=~"seatkeeper.*"} == 0
        for: 75s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is unreachable"
          action: "Check the node's log. The cluster keeps serving while a quorum is running. See docs/operate/membership.md#a-node-is-down"
      - alert: SeatkeeperQuorumAtRisk
        expr: |
          max by (job, namespace, cluster) (seatkeeper_cluster_failure_tolerance) == 0
          and max by (job, namespace, cluster) (seatkeeper_cluster_is_leader) == 1
          and max by (job, namespace, cluster) (seatkeeper_cluster_voters) > 1
        for: 75s
        labels: {severity: critical}
        annotations:
          summary: "The cluster will stop if one more voter fails"
          action: "Run seatkeeper operator autopilot state to find the failed node, and start or replace it now. See docs/operate/membership.md#a-node-is-down"
      - alert: SeatkeeperMemberUnhealthy
        expr: |
          max by (job, namespace, cluster) (seatkeeper_cluster_healthy) == 0
          and max by (job, namespace, cluster) (seatkeeper_cluster_is_leader) == 1
          and max by (job, namespace, cluster) (seatkeeper_cluster_voters) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The leader reports an unhealthy member"
          action: "Run seatkeeper operator autopilot state to see which member is unreachable or lagging, and since when. See docs/operate/membership.md#a-node-is-down"
      - alert: SeatkeeperNoLeader
        expr: |
          max by (job, namespace, cluster) (seatkeeper_cluster_is_leader) == 0
          or max by (job, namespace, cluster) (up{job="seatkeeper"}) == 0
          # The cluster's targets have disappeared, as deleted pods do. Targets that were only relabeled keep their cluster_id.
          or max by (job, namespace, cluster) (last_over_time(seatkeeper_cluster_info[1h]) unless on (cluster_id) seatkeeper_cluster_info)
            unless max by (job, namespace, cluster) (seatkeeper_cluster_is_leader)
          or absent(last_over_time(seatkeeper_cluster_is_leader[1h])) unless on () up{job="seatkeeper"}
        for: 75s
        labels: {severity: critical}
        annotations:
          summary: "The cluster has no leader, so all checkouts fail"
          action: "Run seatkeeper status to see which nodes are reachable. A quorum of the nodes must reach each other on the Raft port. See docs/operate/troubleshooting.md#no-leader"
      - alert: SeatkeeperLeaderChanges
        expr: sum by (job, namespace, cluster) (increase(seatkeeper_cluster_leaderships_total[10m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "The leader changed more than three times in ten minutes"
          action: "Check the recent leaders for a slow disk, an overloaded CPU or packet loss. See docs/reference/alarms.md#alerts"
      - alert: SeatkeeperCommitSlow
        expr: histogram_quantile(0.99, sum by (job, namespace, cluster, le) (rate(seatkeeper_cluster_commit_seconds_bucket[5m]))) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "More than 1% of log entries take longer than 0.25 s to commit"
          action: "Check the nodes' disks, because every commit waits for an fsync on a quorum of the nodes. See docs/operate/troubleshooting.md#a-disk-is-full-slow-or-failing"
      - alert: SeatkeeperTimeLost
        expr: max by (job, namespace, cluster) (seatkeeper_cluster_lost_seconds) > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The current leader was unable to commit for more than ten seconds in total"
          action: "Check the leader's disk and network. Leases were extended by that time, and none was lost. See docs/reference/alarms.md#alerts"
      - alert: SeatkeeperNodeBehind
        expr: max by (job, namespace, cluster) (seatkeeper_applied_index offset 1m) - min by (job, namespace, cluster) (seatkeeper_applied_index) > 10000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A node is more than 10,000 log entries behind"
          action: "Run seatkeeper status to identify the node. Unless it has just joined, its disk or network is too slow. See docs/reference/alarms.md#alerts"
      - alert: SeatkeeperLedgersDiffer
        expr: max by (job, namespace, cluster) (seatkeeper_cluster_ledgers_differing) > 0
        labels: {severity: critical}
        annotations:
          summary: "A node's replicated state differs from that of the other nodes"
          action: "Run seatkeeper status to identify the node, and rebuild it. See docs/operate/troubleshooting.md#the-state-of-a-node-has-diverged"
      - alert: SeatkeeperDiskLow
        expr: seatkeeper_cluster_disk_alarm == 1
        labels: {severity: critical}
        annotations:
          summary: "The data disk of {{ $labels.instance }} is nearly full"
          action: "Free some space. If the disks of all nodes are nearly full, new checkouts are refused. See docs/operate/troubleshooting.md#a-disk-is-full-slow-or-failing"
      - alert: SeatkeeperPoolFull
        expr: max by (job, namespace, cluster, tenant, feature, version) (label_replace(seatkeeper_alarms_active{kind="pool_full"}, "version", "$1", "subject", "[^/]*/[^/]*/([^/]*).*"))
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.feature }} {{ $labels.version }} ({{ $labels.tenant }}) has had no free seat for 15 minutes"
          action: "Run seatkeeper leases --feature {{ $labels.feature }} to see who holds the seats. See docs/operate/troubleshooting.md#all-seats-are-in-use"
      - alert: SeatkeeperPoolOverused
        expr: max by (job, namespace, cluster, tenant, feature) (seatkeeper_alarms_active{kind=~"over_use|overdraft"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.feature }} ({{ $labels.tenant }}) has more seats in use than are currently licensed"
          action: "Check whether a license shrank or expired, or whether overdraft seats are in use. Wait for seats to be released, or apply a new license. See docs/operate/troubleshooting.md#a-license-must-be-replaced"
      - alert: SeatkeeperRequestsWait
        expr: max by (job, namespace, cluster, tenant, feature, version) (seatkeeper_pool_queued) > 0
        for: 30m
        labels: {severity: info}
        annotations:
          summary: "The wait queue for {{ $labels.feature }} ({{ $labels.tenant }}) has not been empty for 30 minutes"
          action: "Run seatkeeper queue to list the waiting requests. Consider more seats, a cap per user or a shorter linger time. See docs/operate/troubleshooting.md#all-seats-are-in-use"
      - alert: SeatkeeperLicenceEndsSoon
        expr: max by (job, namespace, cluster, tenant, feature, subject) (seatkeeper_alarms_active{kind=~"licence_ends|licence_expired", severity!="info"})
        labels: {severity: warning}
        annotations:
          summary: "A license expires within 30 days or has expired: {{ $labels.subject }}"
          action: "Ask the vendor for a new license file, and install it with seatkeeper license apply. No restart is needed. See docs/operate/troubleshooting.md#a-license-must-be-replaced"
      - alert: SeatkeeperCertificateEndsSoon
        expr: |
          max by (job, namespace, cluster, use) (label_replace(seatkeeper_alarms_active{kind=~"certificate_ends|certificate_expired"}, "use", "$1", "subject", "([a-z]+)/.*"))
        labels: {severity: warning}
        annotations:
          summary: "A certificate ({{ $labels.use }}) expires within 30 days or has expired"
          action: "Run seatkeeper status to see which nodes use it. Install a new certificate and reload those nodes. Clients are not interrupted. See docs/deploy/tls.md#rotate-certificates"
      - alert: SeatkeeperUpgradeUnfinished
        expr: max by (job, namespace, cluster) (seatkeeper_alarms_active{kind="version"})
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "The nodes have supported different log versions for a day"
          action: "Run seatkeeper operator upgrade to see which node to upgrade next. See docs/operate/upgrades.md#upgrade-a-cluster"
      - alert: SeatkeeperOverloaded
        expr: sum by (job, namespace, cluster, class, limit) (rate(seatkeeper_rpc_overloaded_total[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Requests of class {{ $labels.class }} are being refused because of overload (limit: {{ $labels.limit }})"
          action: "Look for a client that sends too many requests, or raise the limits in the configuration. See docs/operate/troubleshooting.md#the-cluster-is-overloaded"
      - alert: SeatkeeperHandshakesQueued
        expr: avg_over_time(seatkeeper_rpc_tls_handshakes_queued[1m]) > 100
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Clients are connecting to {{ $labels.instance }} faster than it can accept them"
          action: "Give the nodes more CPU, or start fewer programs at once. See docs/operate/troubleshooting.md#the-cluster-is-overloaded"
      - alert: SeatkeeperBackupFails
        expr: max by (job, namespace, cluster) (seatkeeper_alarms_active{kind="backup"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A node cannot write its backups"
          action: "Run seatkeeper doctor -q to see the node and the cause. Check that backups.dir exists, has free space and is writable. See docs/operate/backups.md#back-up-the-cluster"
      - alert: SeatkeeperBackupOld
        expr: max by (job, namespace, cluster) (seatkeeper_alarms_active{kind="backup_overdue"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "An automatic backup is overdue"
          action: "Read the leader's log for the cause, and take a backup with seatkeeper snapshot save FILE. See docs/operate/backups.md#back-up-the-cluster"
      - alert: SeatkeeperAlarm
        expr: |
          # The kinds that are left out have alerts of their own.
          max by (job, namespace, cluster, kind) (
            seatkeeper_alarms_active{kind!~"no_leader|node_lost|ledger|disk|version|backup(_overdue)?|(certificate|licence)_(ends|expired)|pool_full|over_use|overdraft"}
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The cluster has an active alarm{{ with $labels.kind }}: {{ . }}{{ end }}"
          action: "Run seatkeeper doctor -q to see the alarm and its fix. See docs/reference/alarms.md#alarms"
      - alert: SeatkeeperClustersMixed
        expr: count by (job, namespace, cluster) (max by (job, namespace, cluster, cluster_id) (seatkeeper_cluster_info)) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Several clusters have the same labels, so they can hide each other's alerts"
          action: "Give the scrape targets of each cluster their own value of the cluster label. See docs/reference/metrics.md#monitor-several-clusters"
      - alert: SeatkeeperBug
        expr: increase(seatkeeper_rpc_bugs_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "A request triggered a bug in the server on {{ $labels.instance }}"
          action: "Find the panic and its stack trace in the node's log, and report it with the output file of seatkeeper debug bundle. See docs/reference/alarms.md#alerts"
      - alert: SeatkeeperGateDown
        expr: max by (job, namespace, cluster) (last_over_time(seatkeeper_gate_up[1d])) unless max by (job, namespace, cluster) (seatkeeper_gate_up)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No Kubernetes gate is running, so pods that need seats cannot start"
          action: "Check the gate's pods and their log. See docs/integrate/kubernetes.md#monitor-the-gate"
      - alert: SeatkeeperGateFailing
        expr: max by (job, namespace, cluster, scope) (seatkeeper_gate_up) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The Kubernetes gate cannot process the pods of namespace {{ $labels.scope }}"
          action: "Read the cause in the gate's log or at /readyz. See docs/integrate/kubernetes.md#monitor-the-gate"
      - alert: SeatkeeperGateUpdatesRefused
        expr: sum by (job, namespace, cluster, scope, operation) (increase(seatkeeper_gate_failures_total{operation=~"patch|evict"}[3m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Kubernetes refuses to let the gate {{ $labels.operation }} pods or Jobs in namespace {{ $labels.scope }}"
          action: "Read the cause in the gate's log, and check its Role and the admission policies. See docs/integrate/kubernetes.md#monitor-the-gate"
