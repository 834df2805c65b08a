# promtool test rules deploy/prometheus/rules_test.yml; what takes a day is in rules_day_test.yml.
rule_files: [rules.yml]
evaluation_interval: 15s
tests:
  - name: a healthy cluster is quiet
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
  - name: a node is lost, and with it the margin of three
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
            exp_annotations: {summary: "n3 does not answer", action: "Look at the node's log; the cluster goes on while a majority is up. RUNBOOK.md, A node is lost."}
      - eval_time: 3m
        alertname: SeatkeeperQuorumAtRisk
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "One more lost node stops the cluster", action: "seatkeeper operator autopilot state says which node is lost: bring it back or replace it now. RUNBOOK.md, A node is lost."}
      - eval_time: 7m
        alertname: SeatkeeperMemberUnhealthy
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "A member is not healthy by what the leader sees", action: "seatkeeper operator autopilot state says which and since when: it does not answer, or does not keep up. RUNBOOK.md, A node is lost."}
  - name: one of five lost leaves a margin
    interval: 15s
    input_series:
      - {series: 'seatkeeper_cluster_is_leader{instance="n1"}', values: '1x40'}
      - {series: 'seatkeeper_cluster_voters{instance="n1"}', values: '5x40'}
      - {series: 'seatkeeper_cluster_failure_tolerance{instance="n1"}', values: '1x40'}
      - {series: 'seatkeeper_cluster_failure_tolerance{instance="n2"}', values: '0x40'}
    alert_rule_test:
      - {eval_time: 5m, alertname: SeatkeeperQuorumAtRisk}
  - name: a cluster of one has no margin to lose
    interval: 15s
    input_series:
      - {series: 'seatkeeper_cluster_is_leader{instance="n1"}', values: '1x40'}
      - {series: 'seatkeeper_cluster_voters{instance="n1"}', values: '1x40'}
      - {series: 'seatkeeper_cluster_failure_tolerance{instance="n1"}', values: '0x40'}
      - {series: 'seatkeeper_cluster_healthy{instance="n1"}', values: '1x40'}
    alert_rule_test:
      - {eval_time: 5m, alertname: SeatkeeperQuorumAtRisk}
  - name: nobody leads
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
            exp_annotations: {summary: "No node leads: nothing can be checked out", action: "seatkeeper status says which nodes answer; a majority must reach each other on the Raft port. RUNBOOK.md, No leader."}
  - name: leadership wanders
    interval: 1m
    input_series:
      - {series: 'seatkeeper_cluster_leaderships_total{instance="n1"}', values: '0+1x20'}
    alert_rule_test:
      - eval_time: 15m
        alertname: SeatkeeperLeaderChanges
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "Leadership changed more than three times in ten minutes", action: "Look for a slow disk, a full CPU or a network that loses packets on the leaders."}
  - name: commits are slow, and time is lost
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
            exp_annotations: {summary: "One entry in a hundred takes longer than 0.25 s to commit", action: "Usually the disk: fsync on the leader and on a majority is in each commit."}
      - eval_time: 15m
        alertname: SeatkeeperTimeLost
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "The leader could not commit for more than ten seconds in its epoch", action: "Leases were lengthened by that time, none was lost. Look at disk and network of the leader."}
  - name: a node has another ledger, and has ended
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
            exp_annotations: {summary: "A node has another ledger than the others", action: "seatkeeper status names it: rebuild it. RUNBOOK.md, A node's ledger differs."}
  - name: a node is behind, a disk is low, an alarm stands, a bug was met
    interval: 1m
    input_series:
      - {series: 'seatkeeper_applied_index{instance="n1"}', values: '50000x20'}
      - {series: 'seatkeeper_applied_index{instance="n3"}', values: '100x20'}
      - {series: 'seatkeeper_cluster_disk_alarm{instance="n2"}', values: '1x20'}
      - {series: 'seatkeeper_alarms{instance="n1"}', values: '1x20'}
      - {series: 'seatkeeper_rpc_bugs_total{instance="n1"}', values: '0x5 1x15'}
      - {series: 'seatkeeper_backup_failures_total{instance="n1"}', values: '0+1x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: SeatkeeperNodeBehind
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "A node is more than 10,000 entries behind", action: "seatkeeper status shows which; its disk or network is too slow, or it was just replaced."}
      - eval_time: 8m
        alertname: SeatkeeperDiskLow
        exp_alerts:
          - exp_labels: {severity: critical, instance: n2}
            exp_annotations: {summary: "The data disk of n2 is nearly full", action: "Free space: where no node has any, new checkouts are refused before the disks are full."}
      - eval_time: 8m
        alertname: SeatkeeperAlarm
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "The cluster shows an alarm", action: "seatkeeper status prints it."}
      - eval_time: 8m
        alertname: SeatkeeperBackupFails
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1}
            exp_annotations: {summary: "n1 cannot write its backups", action: "Its log says why: the folder, its space, its permissions."}
      - eval_time: 8m
        alertname: SeatkeeperBug
        exp_alerts:
          - exp_labels: {severity: critical, instance: n1}
            exp_annotations: {summary: "n1 met a bug of the server", action: "The log has it, with where it was; please report it."}
  - name: pools that are full, overused, waited for, or end soon
    interval: 1m
    input_series:
      - {series: 'seatkeeper_pool_seats{tenant="t", vendor="v", feature="cad", version="1"}', values: '10x60'}
      - {series: 'seatkeeper_pool_seats_in_use{tenant="t", vendor="v", feature="cad", version="1"}', values: '11x60'}
      - {series: 'seatkeeper_pool_seats_reserved{tenant="t", vendor="v", feature="cad", version="1"}', values: '0x60'}
      - {series: 'seatkeeper_pool_queued{tenant="t", vendor="v", feature="cad", version="1"}', values: '2x60'}
      - {series: 'seatkeeper_pool_seats_ending{tenant="t", vendor="v", feature="cad", version="1"}', values: '5x60'}
      - {series: 'seatkeeper_pool_expiry_timestamp_seconds{tenant="t", vendor="v", feature="cad", version="1"}', values: '86400x60'}
      - {series: 'seatkeeper_rpc_overloaded_total{class="ask", limit="tenant"}', values: '0+120x60'}
    alert_rule_test:
      - eval_time: 40m
        alertname: SeatkeeperPoolFull
        exp_alerts:
          - exp_labels: {severity: info, tenant: t, feature: cad, version: "1"}
            exp_annotations: {summary: "cad 1 (t) has had no free seat for 15 minutes", action: "seatkeeper leases --feature cad says who holds them."}
      - eval_time: 40m
        alertname: SeatkeeperPoolOverused
        exp_alerts:
          - exp_labels: {severity: warning, tenant: t, feature: cad, version: "1"}
            exp_annotations: {summary: "cad 1 (t) has more seats in use than are licensed now", action: "A licence became smaller or ended, or overdraft is used; nothing more is granted until seats come back."}
      - eval_time: 40m
        alertname: SeatkeeperRequestsWait
        exp_alerts:
          - exp_labels: {severity: info, tenant: t, feature: cad, version: "1"}
            exp_annotations: {summary: "Requests have waited for cad (t) for half an hour", action: "More seats, a cap, or a linger that is too long."}
      - eval_time: 40m
        alertname: SeatkeeperLicenceEndsSoon
        exp_alerts:
          - exp_labels: {severity: warning, tenant: t, feature: cad, version: "1"}
            exp_annotations: {summary: "5 seats of cad 1 (t) end in less than 14 days", action: "Ask the vendor for a new file; seatkeeper license apply takes it without a stop."}
      - eval_time: 40m
        alertname: SeatkeeperOverloaded
        exp_alerts:
          - exp_labels: {severity: warning, class: ask, limit: tenant}
            exp_annotations: {summary: "Requests of class ask are refused for want of room (tenant)", action: "A client that asks too often, or limits that are too small for this site: config, limits."}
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
  - name: a busy cluster changes its leader between the scrapes of two nodes, each once a minute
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
  - name: two clusters under the same labels
    interval: 1m
    input_series:
      - {series: 'seatkeeper_cluster_info{job="seatkeeper", cluster="a", instance="a1", cluster_id="1"}', values: '1x20'}
      - {series: 'seatkeeper_cluster_info{job="seatkeeper", cluster="a", instance="a2", cluster_id="2"}', values: '1x20'}
    alert_rule_test:
      - eval_time: 15m
        alertname: SeatkeeperClustersMixed
        exp_alerts:
          - exp_labels: {severity: warning, job: seatkeeper, cluster: a}
            exp_annotations: {summary: "Several clusters have the same labels, and hide each other's alerts", action: "Give the targets of each their own label cluster: metrics.md."}
