# Prometheus alerting rules for Quorate members. Add this file to `rule_files` in prometheus.yml.
groups:
  - name: quorate
    rules:
      - alert: QuorateNoLeader
        expr: etcd_server_has_leader == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no leader: quorum is lost, or the member is partitioned"

      - alert: QuorateFrequentElections
        expr: increase(etcd_server_leader_changes_seen_total[15m]) > 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} sees frequent elections: disk, network or CPU is too slow"

      - alert: QuorateQuotaAlmostFull
        expr: etcd_mvcc_db_total_size_in_use_in_bytes / etcd_server_quota_backend_bytes > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses over 80% of its quota; at 100% writes are refused"

      - alert: QuorateCertificateExpiresSoon
        expr: quorate_certificate_end_seconds - time() < 14 * 86400
        labels:
          severity: warning
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within 14 days"

      - alert: QuorateBackupLags
        expr: quorate_backup_lag_seconds > 60
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The backup of {{ $labels.instance }} lacks recent writes; the leader's log says why"

      - alert: QuorateMemberUnreachable
        expr: etcd_network_active_peers == 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} can't reach member {{ $labels.Remote }}"

      - alert: QuorateAlarm
        expr: etcd_debugging_server_alarms > 0
        labels:
          severity: critical
        annotations:
          summary: "The alarm {{ $labels.alarm_type }} blocks writes; quorate doctor says what to do"

      - alert: QuorateDiskAlmostFull
        expr: quorate_disk_available_bytes / quorate_disk_size_bytes < 0.15
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is over 85% full; a member stops at 100%"

      - alert: QuorateDiskStalled
        expr: quorate_storage_stalled_seconds > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A disk write of {{ $labels.instance }} hangs"

      - alert: QuorateStorageDamaged
        expr: increase(quorate_storage_repairs_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has found its storage damaged; check its disk"

      - alert: QuorateRepairStuck
        expr: quorate_storage_refilling + quorate_storage_unrepairable > 0
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} still has damaged storage; a repair needs intact members"
