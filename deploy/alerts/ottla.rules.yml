# Alerts for a cluster, for Prometheus. Each has its page in docs/runbooks.md.
# `promtool check rules deploy/alerts/ottla.rules.yml`
groups:
  - name: ottla
    rules:
      - alert: OttlaNodeDown
        expr: up{job="ottla"} == 0
        for: 2m
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }} is not responding"
          runbook: docs/runbooks.md#ottlanodedown

      - alert: OttlaNoController
        expr: sum(ottla_controller_active) != 1 or sum(up{job="ottla"}) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} active controllers; expected exactly one"
          runbook: docs/runbooks.md#ottlanocontroller

      - alert: OttlaNodeRestarts
        expr: changes(ottla_process_start_time_seconds[15m]) > 2
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} restarted {{ $value }} times in 15 minutes"
          runbook: docs/runbooks.md#ottlanoderestarts

      - alert: OttlaPartitionsLeaderless
        expr: sum(ottla_partitions_leaderless) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} partitions have no leader: reads and writes fail"
          runbook: docs/runbooks.md#ottlapartitionsleaderless

      - alert: OttlaPartitionsUnderMinIsr
        expr: sum(ottla_partitions_under_min_isr) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} partitions reject acks=all writes: too few in-sync replicas"
          runbook: docs/runbooks.md#ottlapartitionsunderminisr

      - alert: OttlaPartitionsUnderReplicated
        expr: sum(ottla_partitions_under_replicated) > 0
        for: 10m
        labels: {severity: warn}
        annotations:
          summary: "{{ $value }} partitions have replicas that are not in sync"
          runbook: docs/runbooks.md#ottlapartitionsunderreplicated

      - alert: OttlaBrokerFenced
        # Who is cut off from the controller does not hear that it is fenced; who has never
        # registered is known to nobody else.
        expr: sum(ottla_brokers_fenced) > 0 or sum(ottla_broker_fenced) > 0
        for: 5m
        labels: {severity: warn}
        annotations:
          summary: "{{ $value }} brokers are fenced: they lead no partitions"
          runbook: docs/runbooks.md#ottlabrokerfenced

      - alert: OttlaDiskOffline
        expr: ottla_disk_online == 0
        for: 1m
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }}: data directory {{ $labels.directory }} has failed, or is missing"
          runbook: docs/runbooks.md#ottladiskoffline

      - alert: OttlaDiskFillsUp
        expr: >-
          (ottla_disk_low == 1)
          or (predict_linear(ottla_disk_free_bytes[6h], 24 * 3600) < 0)
        for: 15m
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.directory }} is low on free space (disk_alert_free_bytes), or will be full within a day"
          runbook: docs/runbooks.md#ottladiskfillsup

      - alert: OttlaDiskAlmostFull
        expr: ottla_disk_free_bytes < 2 * ottla_disk_refuse_free_bytes or ottla_disk_free_bytes / ottla_disk_total_bytes < 0.01
        for: 2m
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.directory }} is almost full; writes will be rejected"
          runbook: docs/runbooks.md#ottladiskalmostfull

      - alert: OttlaDiskRefusesWrites
        expr: ottla_disk_refuses_writes == 1
        for: 30s
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }}: client writes to {{ $labels.directory }} are rejected: not enough free space"
          runbook: docs/runbooks.md#ottladiskrefuseswrites

      - alert: OttlaGroupFallsBehind
        expr: max by (group, topic) (ottla_group_lag_seconds) > 300
        for: 10m
        labels: {severity: warn}
        annotations:
          summary: "group {{ $labels.group }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}"
          runbook: docs/runbooks.md#ottlagroupfallsbehind

      - alert: OttlaJobsWait
        expr: max by (group) (ottla_share_group_oldest_job_seconds) > 900
        for: 10m
        labels: {severity: warn}
        annotations:
          summary: "queue {{ $labels.group }}: the next job has been waiting for {{ $value | humanizeDuration }}"
          runbook: docs/runbooks.md#ottlajobswait

      - alert: OttlaJobsFail
        expr: sum by (group) (increase(ottla_share_group_dead_letters_total[15m])) > 0
        labels: {severity: warn}
        annotations:
          summary: "queue {{ $labels.group }}: jobs became dead letters in the last 15 minutes"
          runbook: docs/runbooks.md#ottlajobsfail

      - alert: OttlaQueueBlocked
        expr: max by (group) (ottla_share_group_failing) + max by (group) (ottla_share_group_full) > 0
        for: 10m
        labels: {severity: warn}
        annotations:
          summary: "queue {{ $labels.group }} is full, or cannot push jobs or write dead letters"
          runbook: docs/runbooks.md#ottlaqueueblocked

      - alert: OttlaTransactionHangs
        expr: max by (instance) (ottla_transaction_oldest_open_seconds) > 300
        for: 1m
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }}: a transaction has been open for {{ $value | humanizeDuration }}; it blocks read_committed consumers"
          runbook: docs/runbooks.md#ottlatransactionhangs

      - alert: OttlaWritesWait
        expr: ottla_produce_memory_bytes / ottla_produce_memory_limit_bytes > 0.9
        for: 5m
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }}: in-flight writes use {{ $value | humanizePercentage }} of their memory limit; further writes wait"
          runbook: docs/runbooks.md#ottlawriteswait

      - alert: OttlaSlowSyncs
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(ottla_log_sync_seconds_bucket[10m]))) > 0.25
        for: 15m
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }}: 1% of disk syncs take {{ $value | humanizeDuration }} or more"
          runbook: docs/runbooks.md#ottlaslowsyncs

      - alert: OttlaElectionsKeepComing
        # Longer windows would take a rolling restart for it.
        expr: sum(increase(ottla_partition_elections_total[5m])) > 5 and sum(changes(ottla_raft_term[5m])) > 0
        for: 15m
        labels: {severity: warn}
        annotations:
          summary: "leaders are changing frequently"
          runbook: docs/runbooks.md#ottlaelectionskeepcoming

      - alert: OttlaFewDescriptorsLeft
        expr: ottla_process_open_files / ottla_process_open_files_limit > 0.8
        for: 10m
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its file descriptors in use"
          runbook: docs/runbooks.md#ottlafewdescriptorsleft

      - alert: OttlaCertificateEnds
        expr: ottla_tls_certificate_expiry_timestamp_seconds - time() < 21 * 86400
        for: 10m
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.option }} expires in {{ $value | humanizeDuration }}"
          runbook: docs/runbooks.md#ottlacertificateends

      - alert: OttlaMirrorStopped
        expr: sum by (mirror) (ottla_mirror_partitions{state="stopped"}) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "mirror {{ $labels.mirror }}: {{ $value }} partitions are stopped until an operator intervenes"
          runbook: docs/runbooks.md#ottlamirrorstopped

      - alert: OttlaMirrorFailing
        expr: >-
          sum by (mirror) (ottla_mirror_partitions{state="retrying"}) > 0
          or sum by (mirror) (ottla_mirror_problems) > 0
        for: 5m
        labels: {severity: warn}
        annotations:
          summary: "mirror {{ $labels.mirror }} is failing to copy records, topics, group offsets or ACLs"
          runbook: docs/runbooks.md#ottlamirrorfailing

      - alert: OttlaMirrorLagging
        expr: max by (mirror) (ottla_mirror_lag_seconds) > 300
        for: 10m
        labels: {severity: warn}
        annotations:
          summary: "mirror {{ $labels.mirror }} is {{ $value | humanizeDuration }} behind its source"
          runbook: docs/runbooks.md#ottlamirrorlagging

      - alert: OttlaMirrorOffsetsStale
        # The age is absent until the current controller has copied offsets once.
        expr: >-
          max by (mirror) (ottla_mirror_offsets_age_seconds) > 300
          or (count by (mirror) (ottla_mirror_problems) unless count by (mirror) (ottla_mirror_offsets_age_seconds))
        for: 15m
        labels: {severity: warn}
        annotations:
          summary: "mirror {{ $labels.mirror }} has not copied recent group offsets"
          runbook: docs/runbooks.md#ottlamirroroffsetsstale

      - alert: OttlaUploadsFailing
        # Raise the threshold of the lag if remote_upload_interval_ms is above its default.
        expr: >-
          ottla_remote_problems > 0
          or max by (instance) (ottla_remote_upload_lag_seconds) > 900
        for: 5m
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }} cannot upload to the bucket, so its disks are filling"
          runbook: docs/runbooks.md#ottlauploadsfailing

      - alert: OttlaRemoteObjectCorrupt
        expr: increase(ottla_remote_corrupt_reads_total[15m]) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} found a missing or damaged object in the bucket"
          runbook: docs/runbooks.md#ottlaremoteobjectcorrupt

      - alert: OttlaIntegrityProblem
        expr: ottla_integrity_problems > 0
        for: 15m
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }} has unrepaired damage or a wrong clock"
          runbook: docs/runbooks.md#ottlaintegrityproblem

      - alert: OttlaDataLost
        expr: ottla_accepted_losses > 0
        labels: {severity: warn}
        annotations:
          summary: "Partitions have lost records in the last 30 days"
          runbook: docs/runbooks.md#ottladatalost

      - alert: OttlaNodeNotReady
        expr: sum by (instance) (ottla_health_conditions{alert="OttlaNodeNotReady"}) > 0
        for: 5m
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }} is running but not ready"
          runbook: docs/runbooks.md#ottlanodenotready

      - alert: OttlaLinkDown
        expr: sum by (instance) (ottla_health_conditions{alert="OttlaLinkDown"}) > 0
        for: 1m
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }} reports a broken link between two nodes"
          runbook: docs/runbooks.md#ottlalinkdown

      - alert: OttlaDiskStalled
        expr: sum by (instance) (ottla_health_conditions{alert="OttlaDiskStalled"}) > 0
        for: 1m
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }} has a disk that hangs or is very slow"
          runbook: docs/runbooks.md#ottladiskstalled

      - alert: OttlaDiskSaturated
        expr: sum by (instance) (ottla_health_conditions{alert="OttlaDiskSaturated"}) > 0
        for: 15m
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }} has a disk that limits writes"
          runbook: docs/runbooks.md#ottladisksaturated

      - alert: OttlaMovesBlocked
        expr: sum(ottla_health_conditions{alert="OttlaMovesBlocked"}) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "replicas cannot be rebuilt or moved without more nodes or disk space"
          runbook: docs/runbooks.md#ottlamovesblocked

      - alert: OttlaMovesUnfinished
        expr: sum(ottla_health_conditions{alert="OttlaMovesUnfinished"}) > 0
        for: 24h
        labels: {severity: warn}
        annotations:
          summary: "replicas have been moving for a day"
          runbook: docs/runbooks.md#ottlamovesunfinished

      - alert: OttlaCommitsStalled
        expr: sum by (instance) (ottla_health_conditions{alert="OttlaCommitsStalled"}) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} leads partitions that commit nothing"
          runbook: docs/runbooks.md#ottlacommitsstalled

      - alert: OttlaCoordinatorStuck
        expr: sum by (instance) (ottla_health_conditions{alert="OttlaCoordinatorStuck"}) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has a coordinator that does not work"
          runbook: docs/runbooks.md#ottlacoordinatorstuck

      - alert: OttlaMisconfigured
        expr: sum by (instance) (ottla_health_conditions{alert="OttlaMisconfigured"}) > 0
        for: 15m
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }} has a configuration problem"
          runbook: docs/runbooks.md#ottlamisconfigured

      - alert: OttlaNotHealing
        expr: >-
          sum(ottla_partitions_under_replicated) > 0
          and on () (up{job="ottla"} == 0 or ottla_brokers_fenced > 0 or ottla_disk_online == 0 or ottla_disk_refuses_writes == 1)
          and on () sum(ottla_health_conditions{alert="OttlaMovesUnfinished"}) == 0
        for: 1h
        labels: {severity: page}
        annotations:
          summary: "the replicas of a failed node or disk are not being rebuilt"
          runbook: docs/runbooks.md#ottlanothealing

      - alert: OttlaOutOfSpace
        expr: >-
          count(count by (instance) (ottla_disk_free_bytes < 2 * ottla_disk_refuse_free_bytes))
            >= clamp_max(count(up{job="ottla"}), 2)
          or sum(rate(ottla_request_errors_total{reason="DISK_FULL"}[2m])) > 0
        for: 3m
        labels: {severity: page}
        annotations:
          summary: "writes fail for lack of disk space, or soon will"
          runbook: docs/runbooks.md#ottlaoutofspace

      - alert: OttlaDiskForecast
        expr: sum(ottla_health_conditions{alert="OttlaDiskForecast"}) > 0
        for: 1h
        labels: {severity: warn}
        annotations:
          summary: "a disk will be full within two weeks"
          runbook: docs/runbooks.md#ottladiskforecast

      - alert: OttlaCertificateCritical
        expr: min(ottla_tls_certificate_expiry_timestamp_seconds{option!~".*tls_client_ca"}) - time() < 3 * 86400
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "a certificate or CA expires within three days, or has expired"
          runbook: docs/runbooks.md#ottlacertificatecritical

      - alert: OttlaKafkaUnreachable
        expr: sum(ottla_health_conditions{alert="OttlaKafkaUnreachable"}) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "a node's Kafka port is unreachable"
          runbook: docs/runbooks.md#ottlakafkaunreachable

      - alert: OttlaRestoreUnfinished
        expr: sum(ottla_health_conditions{alert="OttlaRestoreUnfinished"}) > 0
        for: 1h
        labels: {severity: warn}
        annotations:
          summary: "topics have been waiting for a restore for an hour"
          runbook: docs/runbooks.md#ottlarestoreunfinished

      - alert: OttlaKeysUnavailable
        expr: sum(ottla_health_conditions{alert="OttlaKeysUnavailable"}) > 0
        for: 5m
        labels: {severity: warn}
        annotations:
          summary: "a leader cannot serve keys"
          runbook: docs/runbooks.md#ottlakeysunavailable
      - alert: OttlaErasureOverdue
        expr: sum(ottla_health_conditions{alert="OttlaErasureOverdue"}) > 0
        for: 5m
        labels: {severity: warn}
        annotations:
          summary: "deleted data is still on disk after its deadline"
          runbook: docs/runbooks.md#ottlaerasureoverdue
