# Run with: promtool test rules deploy/prometheus/rules_day_test.yml
# These alerts take a day to fire, so the test evaluates the rules only every five minutes.
rule_files: [rules.yml]
evaluation_interval: 5m
tests:
  - name: an expiring certificate, an unfinished upgrade and an old backup
    interval: 5m
    input_series:
      - {series: 'seatkeeper_tls_certificate_expiry_timestamp_seconds{instance="n1", use="node"}', values: '1000000x400'}
      - {series: 'seatkeeper_tls_certificate_expiry_timestamp_seconds{instance="n1", use="ca"}', values: '100000000x400'}
      - {series: 'seatkeeper_cluster_log_version_understood{instance="n1"}', values: '4x400'}
      - {series: 'seatkeeper_cluster_log_version_understood{instance="n2"}', values: '3x400'}
      - {series: 'seatkeeper_backup_last_timestamp_seconds{instance="n1"}', values: '600x400'}
      - {series: 'seatkeeper_backup_last_timestamp_seconds{instance="n2"}', values: '0x400'}
    alert_rule_test:
      - {eval_time: 23h, alertname: SeatkeeperUpgradeUnfinished}
      - {eval_time: 23h, alertname: SeatkeeperBackupOld}
      - eval_time: 25h
        alertname: SeatkeeperCertificateEndsSoon
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1, use: node}
            exp_annotations: {summary: "A certificate of n1 (node) expires in less than 14 days", action: "Install a new certificate and reload the node. Clients are not interrupted. See docs/deploy/tls.md#rotate-certificates"}
      - eval_time: 25h
        alertname: SeatkeeperUpgradeUnfinished
        exp_alerts:
          - exp_labels: {severity: info}
            exp_annotations: {summary: "The nodes have supported different log versions for a day", action: "Run seatkeeper operator upgrade to see which node to upgrade next. See docs/operate/upgrades.md#upgrade-a-cluster"}
      - eval_time: 25h
        alertname: SeatkeeperBackupOld
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "The newest backup is more than a day old", action: "Read the leader's log for the cause, and take a backup with seatkeeper snapshot save FILE. See docs/operate/backups.md#back-up-the-cluster"}
