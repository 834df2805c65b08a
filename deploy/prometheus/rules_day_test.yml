# Run with: promtool test rules deploy/prometheus/rules_day_test.yml
# These alerts take a day to fire, so the test evaluates the rules only every five minutes.
rule_files: [rules.yml]
evaluation_interval: 5m
tests:
  - name: an expiring certificate, an unfinished upgrade and an old backup
    interval: 5m
    input_series:
      - {series: 'seatkeeper_alarms_active{instance="n1", kind="certificate_ends", subject="node/2027-01-31/30d"}', values: '1x400'}
      - {series: 'seatkeeper_alarms_active{instance="n1", kind="version"}', values: '1x400'}
      - {series: 'seatkeeper_alarms_active{instance="n1", kind="backup_overdue"}', values: '_x280 1x120'}
    alert_rule_test:
      - {eval_time: 23h, alertname: SeatkeeperUpgradeUnfinished}
      - {eval_time: 23h, alertname: SeatkeeperBackupOld}
      - {eval_time: 25h, alertname: SeatkeeperAlarm}
      - eval_time: 25h
        alertname: SeatkeeperCertificateEndsSoon
        exp_alerts:
          - exp_labels: {severity: warning, use: node}
            exp_annotations: {summary: "A certificate (node) expires within 30 days or has expired", action: "Run seatkeeper status to see which nodes use it. Install a new certificate and reload those nodes. Clients are not interrupted. See docs/deploy/tls.md#rotate-certificates"}
      - eval_time: 25h
        alertname: SeatkeeperUpgradeUnfinished
        exp_alerts:
          - exp_labels: {severity: info}
            exp_annotations: {summary: "The nodes have supported different log versions for a day", action: "Run seatkeeper operator upgrade to see which node to upgrade next. See docs/operate/upgrades.md#upgrade-a-cluster"}
      - eval_time: 25h
        alertname: SeatkeeperBackupOld
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "An automatic backup is overdue", action: "Read the leader's log for the cause, and take a backup with seatkeeper snapshot save FILE. See docs/operate/backups.md#back-up-the-cluster"}
