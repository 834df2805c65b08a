# Alert rules for Prometheus. Tried by promtool in the tests of this folder; every metric
# named here stands in docs/metrics.md, which is compared with what a cluster exposes.
# All nodes tell the same of pools but for what a follower is behind: take the maximum.
# The labels job, namespace and cluster keep clusters apart. With a scrape a minute the samples of two
# nodes are up to a minute apart, which "for" and "offset" allow for.
groups:
  - name: seatkeeper
    rules:
      - alert: SeatkeeperNodeDown
        expr: up{job=~"seatkeeper.*"} == 0
        for: 75s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          action: "Look at the node's log; the cluster goes on while a majority is up. RUNBOOK.md, A node is lost."
      - alert: SeatkeeperQuorumAtRisk
        expr: |
          max by (job, namespace, cluster) (seatkeeper_cluster_failure_tolerance) == 0
          and max by (job, namespace, cluster) (seatkeeper_cluster_is_leader) == 1
          and max by (job, namespace, cluster) (seatkeeper_cluster_voters) > 1
        for: 75s
        labels: {severity: critical}
        annotations:
          summary: "One more lost node stops the cluster"
          action: "seatkeeper operator autopilot state says which node is lost: bring it back or replace it now. RUNBOOK.md, A node is lost."
      - alert: SeatkeeperMemberUnhealthy
        expr: |
          max by (job, namespace, cluster) (seatkeeper_cluster_healthy) == 0
          and max by (job, namespace, cluster) (seatkeeper_cluster_is_leader) == 1
          and max by (job, namespace, cluster) (seatkeeper_cluster_voters) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A member is not healthy by what the leader sees"
          action: "seatkeeper operator autopilot state says which and since when: it does not answer, or does not keep up. RUNBOOK.md, A node is lost."
      - alert: SeatkeeperNoLeader
        expr: |
          max by (job, namespace, cluster) (seatkeeper_cluster_is_leader) == 0
          or max by (job, namespace, cluster) (up{job="seatkeeper"}) == 0
          # Its targets are gone, as pods are. The id is the same if they only got other labels.
          or max by (job, namespace, cluster) (last_over_time(seatkeeper_cluster_info[1h]) unless on (cluster_id) seatkeeper_cluster_info)
            unless max by (job, namespace, cluster) (seatkeeper_cluster_is_leader)
          or absent(last_over_time(seatkeeper_cluster_is_leader[1h])) unless on () up{job="seatkeeper"}
        for: 75s
        labels: {severity: critical}
        annotations:
          summary: "No node leads: nothing can be checked out"
          action: "seatkeeper status says which nodes answer; a majority must reach each other on the Raft port. RUNBOOK.md, No leader."
      - alert: SeatkeeperLeaderChanges
        expr: sum by (job, namespace, cluster) (increase(seatkeeper_cluster_leaderships_total[10m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "Leadership changed more than three times in ten minutes"
          action: "Look for a slow disk, a full CPU or a network that loses packets on the leaders."
      - alert: SeatkeeperCommitSlow
        expr: histogram_quantile(0.99, sum by (job, namespace, cluster, le) (rate(seatkeeper_cluster_commit_seconds_bucket[5m]))) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "One entry in a hundred takes longer than 0.25 s to commit"
          action: "Usually the disk: fsync on the leader and on a majority is in each commit."
      - alert: SeatkeeperTimeLost
        expr: max by (job, namespace, cluster) (seatkeeper_cluster_lost_seconds) > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The leader could not commit for more than ten seconds in its epoch"
          action: "Leases were lengthened by that time, none was lost. Look at disk and network of the leader."
      - alert: SeatkeeperNodeBehind
        expr: max by (job, namespace, cluster) (seatkeeper_applied_index offset 1m) - min by (job, namespace, cluster) (seatkeeper_applied_index) > 10000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A node is more than 10,000 entries behind"
          action: "seatkeeper status shows which; its disk or network is too slow, or it was just replaced."
      - alert: SeatkeeperLedgersDiffer
        expr: max by (job, namespace, cluster) (seatkeeper_cluster_ledgers_differing) > 0
        labels: {severity: critical}
        annotations:
          summary: "A node has another ledger than the others"
          action: "seatkeeper status names it: rebuild it. RUNBOOK.md, A node's ledger differs."
      - alert: SeatkeeperDiskLow
        expr: seatkeeper_cluster_disk_alarm == 1
        labels: {severity: critical}
        annotations:
          summary: "The data disk of {{ $labels.instance }} is nearly full"
          action: "Free space: where no node has any, new checkouts are refused before the disks are full."
      - alert: SeatkeeperPoolFull
        expr: max by (job, namespace, cluster, tenant, feature, version) (seatkeeper_pool_seats_in_use + seatkeeper_pool_seats_reserved >= seatkeeper_pool_seats and seatkeeper_pool_seats > 0)
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.feature }} {{ $labels.version }} ({{ $labels.tenant }}) has had no free seat for 15 minutes"
          action: "seatkeeper leases --feature {{ $labels.feature }} says who holds them."
      - alert: SeatkeeperPoolOverused
        expr: max by (job, namespace, cluster, tenant, feature, version) (seatkeeper_pool_seats_in_use > seatkeeper_pool_seats)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.feature }} {{ $labels.version }} ({{ $labels.tenant }}) has more seats in use than are licensed now"
          action: "A licence became smaller or ended, or overdraft is used; nothing more is granted until seats come back."
      - alert: SeatkeeperRequestsWait
        expr: max by (job, namespace, cluster, tenant, feature, version) (seatkeeper_pool_queued) > 0
        for: 30m
        labels: {severity: info}
        annotations:
          summary: "Requests have waited for {{ $labels.feature }} ({{ $labels.tenant }}) for half an hour"
          action: "More seats, a cap, or a linger that is too long."
      - alert: SeatkeeperLicenceEndsSoon
        expr: max by (job, namespace, cluster, tenant, feature, version) (seatkeeper_pool_seats_ending and seatkeeper_pool_expiry_timestamp_seconds - time() < 14 * 86400)
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} seats of {{ $labels.feature }} {{ $labels.version }} ({{ $labels.tenant }}) end in less than 14 days"
          action: "Ask the vendor for a new file; seatkeeper license apply takes it without a stop."
      - alert: SeatkeeperCertificateEndsSoon
        expr: min by (job, namespace, cluster, instance, use) (seatkeeper_tls_certificate_expiry_timestamp_seconds) - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} ({{ $labels.use }}) ends in less than 14 days"
          action: "Make a new one and reload; nobody is interrupted. RUNBOOK.md, Rotate certificates and keys."
      - alert: SeatkeeperUpgradeUnfinished
        expr: max by (job, namespace, cluster) (seatkeeper_cluster_log_version_understood) > min by (job, namespace, cluster) (seatkeeper_cluster_log_version_understood)
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "The nodes have been of different builds for a day"
          action: "seatkeeper operator upgrade says which node is next. RUNBOOK.md, Upgrade."
      - alert: SeatkeeperOverloaded
        expr: sum by (job, namespace, cluster, class, limit) (rate(seatkeeper_rpc_overloaded_total[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Requests of class {{ $labels.class }} are refused for want of room ({{ $labels.limit }})"
          action: "A client that asks too often, or limits that are too small for this site: config, limits."
      - alert: SeatkeeperBackupFails
        expr: increase(seatkeeper_backup_failures_total[30m]) > 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its backups"
          action: "Its log says why: the folder, its space, its permissions."
      - alert: SeatkeeperBackupOld
        expr: time() - max by (job, namespace, cluster) (seatkeeper_backup_last_timestamp_seconds > 0) > 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The newest backup is more than a day old"
          action: "The leader's log says why none was written; take one by hand: seatkeeper snapshot save FILE."
      - alert: SeatkeeperAlarm
        expr: |
          max by (job, namespace, cluster, kind) (seatkeeper_alarms_raised)
          # Older builds name no kind.
          or on (job, namespace, cluster) max by (job, namespace, cluster) (seatkeeper_alarms) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The cluster shows an alarm{{ with $labels.kind }}: {{ . }}{{ end }}"
          action: "seatkeeper status prints it."
      - alert: SeatkeeperClustersMixed
        expr: count by (job, namespace, cluster) (max by (job, namespace, cluster, cluster_id) (seatkeeper_cluster_info)) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Several clusters have the same labels, and hide each other's alerts"
          action: "Give the targets of each their own label cluster: metrics.md."
      - alert: SeatkeeperBug
        expr: increase(seatkeeper_rpc_bugs_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} met a bug of the server"
          action: "The log has it, with where it was; please report it."
