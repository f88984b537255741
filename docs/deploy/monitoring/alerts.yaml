# docs/monitoring.md says what to do about each. The nodes of one job and namespace are taken for one cluster.
groups:
  - name: ottla
    rules:
      - alert: OttlaProblem
        # This covers every component. The alerts below fire sooner, or watch a trend.
        expr: sum by (job, namespace, code) (ottla_problems{severity!="notice"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The cluster has the problem {{ $labels.code }}; `ottla cluster health` prints the cure"}
      - alert: OttlaNodeDown
        expr: up{page="node"} == 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} does not answer"}
      - alert: OttlaNodeNotReady
        expr: ottla_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} is not ready; /readyz says why"}
      - alert: OttlaNoController
        # It also fires for a while if all targets vanish, as pods do that cannot be scheduled.
        expr: >-
          count by (job, namespace) (last_over_time(up{page="node"}[30m]) or up{job="ottla"})
          unless on (job, namespace) ottla_controller_active == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The quorum of {{ $labels.job }} has no leader"}
      - alert: OttlaOfflinePartitions
        expr: max by (job, namespace) (ottla_cluster_offline_partitions) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} partitions have no leader"}
      - alert: OttlaUnderMinIsr
        expr: sum by (job, namespace) (ottla_under_min_isr_partitions) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} partitions refuse writes with acks=all"}
      - alert: OttlaUnderReplicated
        expr: sum by (job, namespace) (ottla_under_replicated_partitions) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} partitions lack a replica"}
      - alert: OttlaUncleanElection
        # `increase` misses what a new process counts before its first scrape.
        expr: >-
          increase(ottla_elections_total{kind="unclean"}[10m]) > 0
          or (ottla_elections_total{kind="unclean"} > 0 and on (job, namespace, instance) time() - process_start_time_seconds < 600)
        labels: {severity: critical}
        annotations: {summary: "A leader was elected that may lack acknowledged records"}
      - alert: OttlaDiskFilling
        expr: ottla_log_dir_free_bytes / ottla_log_dir_size_bytes < 0.15
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.dir }} on {{ $labels.instance }} has {{ $value | humanizePercentage }} free"}
      - alert: OttlaDiskFull
        expr: ottla_log_dir_full == 1
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.dir }} on {{ $labels.instance }} refuses writes"}
      - alert: OttlaDiskFailed
        expr: ottla_log_dir_offline == 1
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.dir }} on {{ $labels.instance }} is offline"}
      - alert: OttlaDamageFound
        # `increase` misses what a new process counts before its first scrape.
        expr: >-
          increase(ottla_damaged_ranges_total[1h]) > 0
          or (ottla_damaged_ranges_total > 0 and on (job, namespace, instance) time() - process_start_time_seconds < 3600)
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has found damage in its logs; check its disk"}
      - alert: OttlaReplicaDamaged
        expr: ottla_damaged_replicas > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} replicas on {{ $labels.instance }} are still damaged; `ottla log repair` says why"}
      - alert: OttlaRecordsLost
        expr: ottla_lost_offsets > 0
        labels: {severity: critical}
        annotations: {summary: "No replica has {{ $value }} offsets that {{ $labels.instance }} lacks; `ottla log repair` names them"}
      - alert: OttlaReplicaConflict
        expr: ottla_conflicting_replicas > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} replicas on {{ $labels.instance }} have committed records that their leaders lack"}
      - alert: OttlaScrubOverdue
        # A pass starts one interval after the previous one, and may take a whole interval itself.
        expr: ottla_scrub_age_seconds > 3 * (ottla_scrub_interval_seconds > 0)
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has not finished a scrub for {{ $value | humanizeDuration }}"}
      - alert: OttlaGroupLagging
        # One scrape without the lag must not restart the wait. The groups of `ottla group redrive` only store a position.
        expr: max by (job, namespace, group) (last_over_time(ottla_group_lag_seconds{group!~".+[.]redrive"}[1m])) > 300
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Group {{ $labels.group }} is {{ $value | humanizeDuration }} behind"}
      - alert: OttlaDeadRecords
        expr: max by (job, namespace, group) (increase(ottla_share_group_dead_records_total[15m]) > 0 or increase(ottla_share_group_expired_records_total{group!~".+[.]redrive"}[15m]) > 0)
        labels: {severity: warning}
        annotations: {summary: "Share group {{ $labels.group }} has given up records, or has lost them to retention"}
      - alert: OttlaProduceErrors
        expr: rate(ottla_failed_produces_total[5m]) / rate(ottla_produces_total[5m]) > 0.01
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $value | humanizePercentage }} of the writes to {{ $labels.instance }} fail"}
      - alert: OttlaProduceSlow
        expr: histogram_quantile(0.99, rate(ottla_request_duration_seconds_bucket{api="Produce"}[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The p99 of writes to {{ $labels.instance }} is {{ $value | humanizeDuration }}"}
      - alert: OttlaCompactionStuck
        expr: ottla_cleaner_uncleanable_partitions > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} logs on {{ $labels.instance }} can't be compacted"}
      - alert: OttlaDescriptorsLow
        expr: process_open_fds / process_max_fds > 0.8 and on (job, namespace, instance) ottla_node_info
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"}
      - alert: OttlaCertificateExpiring
        expr: ottla_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations: {summary: "The certificate of {{ $labels.listener }} on {{ $labels.instance }} has {{ $value | humanizeDuration }} left"}
      - alert: OttlaMirrorStopped
        expr: sum by (job, namespace, mirror) (ottla_mirror_partitions{state="stopped"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Mirror {{ $labels.mirror }} has stopped copying {{ $value }} partitions"}
      - alert: OttlaMirrorProblem
        expr: max by (job, namespace, mirror) (ottla_mirror_problems) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Mirror {{ $labels.mirror }} cannot sync everything from its source"}
      - alert: OttlaMirrorLagging
        # Set the threshold to the seconds of writes that you can afford to lose with the source.
        expr: max by (job, namespace, mirror) (ottla_mirror_lag_seconds) > 30
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Mirror {{ $labels.mirror }} is {{ $value | humanizeDuration }} behind its source"}
      - alert: OttlaMirrorLateWrites
        expr: max by (job, namespace, mirror) (ottla_mirror_late_records) > 0
        labels: {severity: critical}
        annotations: {summary: "The source of mirror {{ $labels.mirror }} has {{ $value }} records that the promoted topics lack"}
      - alert: OttlaScheduleLate
        expr: max by (job, namespace, topic) (ottla_schedule_late_seconds) > 60
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "The deliveries of schedule {{ $labels.topic }} are {{ $value | humanizeDuration }} late"}
      - alert: OttlaUploadsStalled
        expr: ottla_remote_oldest_waiting_seconds > 60
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "A segment on {{ $labels.instance }} has waited {{ $value | humanizeDuration }} for its upload"}
      - alert: OttlaRemoteProblem
        expr: ottla_remote_problems > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has a problem with the object store; `ottla remote status` names it"}
      - alert: OttlaBackupOverdue
        expr: max by (job, namespace) (ottla_backup_age_seconds > 2 * (ottla_backup_interval_seconds > 0))
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "No backup covers the last {{ $value | humanizeDuration }}; `ottla backup status` says why"}
      - alert: OttlaBackupLacksSecrets
        expr: max by (job, namespace) (ottla_backup_lacks_secrets) == 1
        labels: {severity: warning}
        annotations: {summary: "The newest backup leaves out users and passwords, because backup.passphrase is not set"}
