# `promtool test rules deploy/alerts/ottla.test.yml`: which troubles call whom, and when.
rule_files: [ottla.rules.yml]
evaluation_interval: 30s
tests:
  - name: a node that is killed and comes back pages nobody for what heals by itself
    interval: 30s
    input_series:
      - {series: 'up{job="ottla", instance="a"}', values: '1 1 0 0 1x20'}
      - {series: 'ottla_controller_active{instance="a"}', values: '1 1 _ _ 0x20'}
      - {series: 'ottla_controller_active{instance="b"}', values: '0 0 1x22'}
      - {series: 'ottla_partitions_under_replicated{instance="b"}', values: '0 0 5 5 0x20'}
    alert_rule_test:
      - {eval_time: 2m, alertname: OttlaNodeDown, exp_alerts: []}
      - {eval_time: 2m, alertname: OttlaNoController, exp_alerts: []}
      - {eval_time: 10m, alertname: OttlaPartitionsUnderReplicated, exp_alerts: []}

  - name: partitions that refuse writes page within two minutes
    interval: 30s
    input_series:
      - {series: 'ottla_partitions_under_min_isr{instance="a"}', values: '0 2x20'}
      - {series: 'ottla_partitions_under_min_isr{instance="b"}', values: '0 1x20'}
    alert_rule_test:
      - {eval_time: 2m, alertname: OttlaPartitionsUnderMinIsr, exp_alerts: []}
      - eval_time: 3m
        alertname: OttlaPartitionsUnderMinIsr
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: "3 partitions reject acks=all writes: too few in-sync replicas"
              runbook: docs/runbooks.md#ottlapartitionsunderminisr

  - name: nobody and two are as bad as each other
    interval: 30s
    input_series:
      - {series: 'ottla_controller_active{instance="a"}', values: '1 1x10'}
      - {series: 'ottla_controller_active{instance="b"}', values: '0 1x10'}
    alert_rule_test:
      - eval_time: 3m
        alertname: OttlaNoController
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: "2 active controllers; expected exactly one"
              runbook: docs/runbooks.md#ottlanocontroller

  - name: a disk warns long before it refuses
    interval: 1m
    input_series:
      - {series: 'ottla_disk_free_bytes{instance="a", directory="/d"}', values: '11x30'}
      - {series: 'ottla_disk_total_bytes{instance="a", directory="/d"}', values: '100x30'}
      - {series: 'ottla_disk_refuse_free_bytes{instance="a", directory="/d"}', values: '5x30'}
      - {series: 'ottla_disk_low{instance="a", directory="/d"}', values: '1x30'}
      - {series: 'ottla_disk_refuses_writes{instance="a", directory="/d"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 20m, alertname: OttlaDiskAlmostFull, exp_alerts: []}
      - {eval_time: 20m, alertname: OttlaDiskRefusesWrites, exp_alerts: []}
      - eval_time: 20m
        alertname: OttlaDiskFillsUp
        exp_alerts:
          - exp_labels: {severity: warn, instance: a, directory: /d}
            exp_annotations:
              summary: "a: /d is low on free space (disk_alert_free_bytes), or will be full within a day"
              runbook: docs/runbooks.md#ottladiskfillsup

  - name: writes that hold all memory for minutes warn, a burst does not
    interval: 1m
    input_series:
      - {series: 'ottla_produce_memory_bytes{instance="a"}', values: '95 95 95 0 95x20'}
      - {series: 'ottla_produce_memory_limit_bytes{instance="a"}', values: '100x25'}
    alert_rule_test:
      - {eval_time: 8m, alertname: OttlaWritesWait, exp_alerts: []}
      - eval_time: 10m
        alertname: OttlaWritesWait
        exp_alerts:
          - exp_labels: {severity: warn, instance: a}
            exp_annotations:
              summary: "a: in-flight writes use 95% of their memory limit; further writes wait"
              runbook: docs/runbooks.md#ottlawriteswait

  - name: a disk that is about to reject writes warns, and one that does
    interval: 30s
    input_series:
      - {series: 'ottla_disk_free_bytes{instance="a", directory="/d"}', values: '9x10 4x10'}
      - {series: 'ottla_disk_total_bytes{instance="a", directory="/d"}', values: '100x20'}
      - {series: 'ottla_disk_refuse_free_bytes{instance="a", directory="/d"}', values: '5x20'}
      - {series: 'ottla_disk_refuses_writes{instance="a", directory="/d"}', values: '0x10 1x10'}
    alert_rule_test:
      - eval_time: 4m
        alertname: OttlaDiskAlmostFull
        exp_alerts:
          - exp_labels: {severity: warn, instance: a, directory: /d}
            exp_annotations:
              summary: "a: /d is almost full; writes will be rejected"
              runbook: docs/runbooks.md#ottladiskalmostfull
      - {eval_time: 4m, alertname: OttlaDiskRefusesWrites, exp_alerts: []}
      - eval_time: 7m
        alertname: OttlaDiskRefusesWrites
        exp_alerts:
          - exp_labels: {severity: warn, instance: a, directory: /d}
            exp_annotations:
              summary: "a: client writes to /d are rejected: not enough free space"
              runbook: docs/runbooks.md#ottladiskrefuseswrites

  - name: a broker that the controller does not hear is told by the controller
    interval: 30s
    input_series:
      - {series: 'ottla_broker_fenced{instance="a"}', values: '0x20'}
      - {series: 'ottla_broker_fenced{instance="b"}', values: '0x20'}
      - {series: 'ottla_brokers_fenced{instance="a"}', values: '0 1x20'}
      - {series: 'ottla_brokers_fenced{instance="b"}', values: '0x20'}
    alert_rule_test:
      - {eval_time: 5m, alertname: OttlaBrokerFenced, exp_alerts: []}
      - eval_time: 6m
        alertname: OttlaBrokerFenced
        exp_alerts:
          - exp_labels: {severity: warn}
            exp_annotations:
              summary: "1 brokers are fenced: they lead no partitions"
              runbook: docs/runbooks.md#ottlabrokerfenced

  - name: a node that is started again and again pages, one that is restarted does not
    interval: 1m
    input_series:
      - {series: 'ottla_process_start_time_seconds{instance="a"}', values: '100 200 300 400 400x20'}
      - {series: 'ottla_process_start_time_seconds{instance="b"}', values: '100 100 300 300x20'}
    alert_rule_test:
      - {eval_time: 2m, alertname: OttlaNodeRestarts, exp_alerts: []}
      - eval_time: 5m
        alertname: OttlaNodeRestarts
        exp_alerts:
          - exp_labels: {severity: page, instance: a}
            exp_annotations:
              summary: "a restarted 3 times in 15 minutes"
              runbook: docs/runbooks.md#ottlanoderestarts
      - {eval_time: 20m, alertname: OttlaNodeRestarts, exp_alerts: []}

  - name: a disk that has failed pages
    interval: 30s
    input_series:
      - {series: 'ottla_disk_online{instance="a", directory="/d"}', values: '1 0x10'}
    alert_rule_test:
      - eval_time: 2m
        alertname: OttlaDiskOffline
        exp_alerts:
          - exp_labels: {severity: warn, instance: a, directory: /d}
            exp_annotations:
              summary: "a: data directory /d has failed, or is missing"
              runbook: docs/runbooks.md#ottladiskoffline

  - name: a group is behind in one topic as far as in its worst partition
    interval: 1m
    input_series:
      - {series: 'ottla_group_lag_seconds{group="g", topic="t", partition="0"}', values: '0x30'}
      - {series: 'ottla_group_lag_seconds{group="g", topic="t", partition="1"}', values: '0+60x30'}
    alert_rule_test:
      - {eval_time: 15m, alertname: OttlaGroupFallsBehind, exp_alerts: []}
      - eval_time: 20m
        alertname: OttlaGroupFallsBehind
        exp_alerts:
          - exp_labels: {severity: warn, group: g, topic: t}
            exp_annotations:
              summary: "group g is 20m 0s behind in t"
              runbook: docs/runbooks.md#ottlagroupfallsbehind

  - name: jobs that wait for long warn, and those that nobody could do
    interval: 1m
    input_series:
      - {series: 'ottla_share_group_oldest_job_seconds{instance="a",group="mails"}', values: '0+60x40'}
      - {series: 'ottla_share_group_oldest_job_seconds{instance="a",group="bills"}', values: '800x40'}
      - {series: 'ottla_share_group_dead_letters_total{instance="a",group="mails"}', values: '0x20 3x20'}
      - {series: 'ottla_share_group_dead_letters_total{instance="a",group="bills"}', values: '7x40'}
    alert_rule_test:
      - {eval_time: 20m, alertname: OttlaJobsWait, exp_alerts: []}
      - eval_time: 30m
        alertname: OttlaJobsWait
        exp_alerts:
          - exp_labels: {severity: warn, group: mails}
            exp_annotations:
              summary: "queue mails: the next job has been waiting for 30m 0s"
              runbook: docs/runbooks.md#ottlajobswait
      - {eval_time: 15m, alertname: OttlaJobsFail, exp_alerts: []}
      - eval_time: 25m
        alertname: OttlaJobsFail
        exp_alerts:
          - exp_labels: {severity: warn, group: mails}
            exp_annotations:
              summary: "queue mails: jobs became dead letters in the last 15 minutes"
              runbook: docs/runbooks.md#ottlajobsfail
      - {eval_time: 40m, alertname: OttlaJobsFail, exp_alerts: []}

  - name: a queue that stays full or failing warns
    interval: 1m
    input_series:
      - {series: 'ottla_share_group_failing{instance="a",group="hooks"}', values: '1x15 0x15'}
      - {series: 'ottla_share_group_full{instance="a",group="hooks"}', values: '0x31'}
    alert_rule_test:
      - {eval_time: 5m, alertname: OttlaQueueBlocked, exp_alerts: []}
      - eval_time: 12m
        alertname: OttlaQueueBlocked
        exp_alerts:
          - exp_labels: {severity: warn, group: hooks}
            exp_annotations:
              summary: "queue hooks is full, or cannot push jobs or write dead letters"
              runbook: docs/runbooks.md#ottlaqueueblocked
      - {eval_time: 20m, alertname: OttlaQueueBlocked, exp_alerts: []}

  - name: a transaction that stays open warns
    interval: 1m
    input_series:
      - {series: 'ottla_transaction_oldest_open_seconds{instance="a"}', values: '0+60x30'}
      - {series: 'ottla_transaction_oldest_open_seconds{instance="b"}', values: '50x30'}
    alert_rule_test:
      - {eval_time: 6m, alertname: OttlaTransactionHangs, exp_alerts: []}
      - eval_time: 10m
        alertname: OttlaTransactionHangs
        exp_alerts:
          - exp_labels: {severity: warn, instance: a}
            exp_annotations:
              summary: "a: a transaction has been open for 10m 0s; it blocks read_committed consumers"
              runbook: docs/runbooks.md#ottlatransactionhangs

  - name: syncs that are slow all the time warn, a slow one now and then does not
    interval: 1m
    input_series:
      - {series: 'ottla_log_sync_seconds_bucket{instance="a", le="0.262144"}', values: '0+0x40'}
      - {series: 'ottla_log_sync_seconds_bucket{instance="a", le="0.524288"}', values: '0+100x40'}
      - {series: 'ottla_log_sync_seconds_bucket{instance="a", le="+Inf"}', values: '0+100x40'}
      - {series: 'ottla_log_sync_seconds_bucket{instance="b", le="0.131072"}', values: '0+999x40'}
      - {series: 'ottla_log_sync_seconds_bucket{instance="b", le="0.524288"}', values: '0+1000x40'}
      - {series: 'ottla_log_sync_seconds_bucket{instance="b", le="+Inf"}', values: '0+1000x40'}
    alert_rule_test:
      - {eval_time: 10m, alertname: OttlaSlowSyncs, exp_alerts: []}
      - eval_time: 20m
        alertname: OttlaSlowSyncs
        exp_alerts:
          - exp_labels: {severity: warn, instance: a}
            exp_annotations:
              summary: "a: 1% of disk syncs take 521.7ms or more"
              runbook: docs/runbooks.md#ottlaslowsyncs

  - name: five nodes restarted within ten minutes are no elections that keep coming
    interval: 1m
    input_series:
      - {series: 'ottla_partition_elections_total{instance="a"}', values: '0 20 20 40 40 60 60 80 80 100 100x40'}
      - {series: 'ottla_raft_term{instance="a"}', values: '1 2 2 3 3 4 4 5 5 6 6x40'}
      - {series: 'ottla_raft_term{instance="b"}', values: '1 2 2 3 3 4 4 5 5 6 6x40'}
      - {series: 'ottla_raft_term{instance="c"}', values: '1 2 2 3 3 4 4 5 5 6 6x40'}
    alert_rule_test:
      - {eval_time: 10m, alertname: OttlaElectionsKeepComing, exp_alerts: []}
      - {eval_time: 15m, alertname: OttlaElectionsKeepComing, exp_alerts: []}
      - {eval_time: 20m, alertname: OttlaElectionsKeepComing, exp_alerts: []}

  - name: elections every two minutes are
    interval: 1m
    input_series:
      - {series: 'ottla_partition_elections_total{instance="a"}', values: '0+5x40'}
      - {series: 'ottla_raft_term{instance="a"}', values: '1 1 2 2 3 3 4 4 5 5 6 6 7 7 8 8 9 9 10 10 11 11 12 12 13 13'}
    alert_rule_test:
      - {eval_time: 10m, alertname: OttlaElectionsKeepComing, exp_alerts: []}
      - eval_time: 20m
        alertname: OttlaElectionsKeepComing
        exp_alerts:
          - exp_labels: {severity: warn}
            exp_annotations:
              summary: "leaders are changing frequently"
              runbook: docs/runbooks.md#ottlaelectionskeepcoming

  - name: descriptors run out
    interval: 1m
    input_series:
      - {series: 'ottla_process_open_files{instance="a"}', values: '700 900x20'}
      - {series: 'ottla_process_open_files_limit{instance="a"}', values: '1000x21'}
    alert_rule_test:
      - {eval_time: 10m, alertname: OttlaFewDescriptorsLeft, exp_alerts: []}
      - eval_time: 12m
        alertname: OttlaFewDescriptorsLeft
        exp_alerts:
          - exp_labels: {severity: warn, instance: a}
            exp_annotations:
              summary: "a has 90% of its file descriptors in use"
              runbook: docs/runbooks.md#ottlafewdescriptorsleft

  - name: a certificate ends
    interval: 1m
    input_series:
      - {series: 'ottla_tls_certificate_expiry_timestamp_seconds{instance="a", option="tls_certificate"}', values: '1000000x21'}
      - {series: 'ottla_tls_certificate_expiry_timestamp_seconds{instance="a", option="tls_ca"}', values: '9000000x21'}
    alert_rule_test:
      - {eval_time: 9m, alertname: OttlaCertificateEnds, exp_alerts: []}
      - eval_time: 12m
        alertname: OttlaCertificateEnds
        exp_alerts:
          - exp_labels: {severity: warn, instance: a, option: tls_certificate}
            exp_annotations:
              summary: "a: tls_certificate expires in 11d 13h 34m 40s"
              runbook: docs/runbooks.md#ottlacertificateends

  - name: a stopped partition of a mirror pages, even if its leader moves
    interval: 30s
    input_series:
      - {series: 'ottla_mirror_partitions{instance="a", mirror="east", state="stopped"}', values: '0 2 0x10'}
      - {series: 'ottla_mirror_partitions{instance="b", mirror="east", state="stopped"}', values: '0 0 2x10'}
      - {series: 'ottla_mirror_partitions{instance="b", mirror="west", state="paused"}', values: '5x12'}
    alert_rule_test:
      - {eval_time: 1m, alertname: OttlaMirrorStopped, exp_alerts: []}
      - eval_time: 90s
        alertname: OttlaMirrorStopped
        exp_alerts:
          - exp_labels: {severity: page, mirror: east}
            exp_annotations:
              summary: "mirror east: 2 partitions are stopped until an operator intervenes"
              runbook: docs/runbooks.md#ottlamirrorstopped

  - name: a mirror warns of lasting retries and problems, but not of brief ones
    interval: 1m
    input_series:
      - {series: 'ottla_mirror_partitions{instance="a", mirror="brief", state="retrying"}', values: '3 3 0 3 3 0 3'}
      - {series: 'ottla_mirror_partitions{instance="a", mirror="east", state="retrying"}', values: '3x6'}
      - {series: 'ottla_mirror_partitions{instance="a", mirror="west", state="retrying"}', values: '0x6'}
      - {series: 'ottla_mirror_problems{instance="b", mirror="west"}', values: '1x6'}
    alert_rule_test:
      - {eval_time: 4m, alertname: OttlaMirrorFailing, exp_alerts: []}
      - eval_time: 6m
        alertname: OttlaMirrorFailing
        exp_alerts:
          - exp_labels: {severity: warn, mirror: east}
            exp_annotations:
              summary: "mirror east is failing to copy records, topics, group offsets or ACLs"
              runbook: docs/runbooks.md#ottlamirrorfailing
          - exp_labels: {severity: warn, mirror: west}
            exp_annotations:
              summary: "mirror west is failing to copy records, topics, group offsets or ACLs"
              runbook: docs/runbooks.md#ottlamirrorfailing

  - name: a mirror lags on one node
    interval: 1m
    input_series:
      - {series: 'ottla_mirror_lag_seconds{instance="a", mirror="east"}', values: '0+60x20'}
      - {series: 'ottla_mirror_lag_seconds{instance="b", mirror="east"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 15m, alertname: OttlaMirrorLagging, exp_alerts: []}
      - eval_time: 20m
        alertname: OttlaMirrorLagging
        exp_alerts:
          - exp_labels: {severity: warn, mirror: east}
            exp_annotations:
              summary: "mirror east is 20m 0s behind its source"
              runbook: docs/runbooks.md#ottlamirrorlagging

  - name: the group offsets of a mirror are old, or were never copied
    interval: 1m
    input_series:
      - {series: 'ottla_mirror_problems{instance="a", mirror="current"}', values: '0x20'}
      - {series: 'ottla_mirror_offsets_age_seconds{instance="b", mirror="current"}', values: '2x20'}
      - {series: 'ottla_mirror_problems{instance="a", mirror="old"}', values: '0x20'}
      - {series: 'ottla_mirror_offsets_age_seconds{instance="b", mirror="old"}', values: '240+60x20'}
      - {series: 'ottla_mirror_problems{instance="a", mirror="never"}', values: '0x20'}
    alert_rule_test:
      - {eval_time: 14m, alertname: OttlaMirrorOffsetsStale, exp_alerts: []}
      - eval_time: 20m
        alertname: OttlaMirrorOffsetsStale
        exp_alerts:
          - exp_labels: {severity: warn, mirror: never}
            exp_annotations:
              summary: "mirror never has not copied recent group offsets"
              runbook: docs/runbooks.md#ottlamirroroffsetsstale
          - exp_labels: {severity: warn, mirror: old}
            exp_annotations:
              summary: "mirror old has not copied recent group offsets"
              runbook: docs/runbooks.md#ottlamirroroffsetsstale

  - name: uploads fail or fall behind, and an object is damaged
    interval: 1m
    input_series:
      - {series: 'ottla_remote_problems{instance="brief"}', values: '1 1 0x8'}
      - {series: 'ottla_remote_problems{instance="denied"}', values: '1x10'}
      - {series: 'ottla_remote_upload_lag_seconds{instance="brief", topic="t"}', values: '290x10'}
      - {series: 'ottla_remote_upload_lag_seconds{instance="slow", topic="t"}', values: '901+60x10'}
      - {series: 'ottla_remote_corrupt_reads_total{instance="brief"}', values: '0x10'}
      - {series: 'ottla_remote_corrupt_reads_total{instance="slow"}', values: '0x4 1x5'}
    alert_rule_test:
      - {eval_time: 4m, alertname: OttlaUploadsFailing, exp_alerts: []}
      - {eval_time: 4m, alertname: OttlaRemoteObjectCorrupt, exp_alerts: []}
      - eval_time: 6m
        alertname: OttlaUploadsFailing
        exp_alerts:
          - exp_labels: {severity: warn, instance: denied}
            exp_annotations:
              summary: "denied cannot upload to the bucket, so its disks are filling"
              runbook: docs/runbooks.md#ottlauploadsfailing
          - exp_labels: {severity: warn, instance: slow}
            exp_annotations:
              summary: "slow cannot upload to the bucket, so its disks are filling"
              runbook: docs/runbooks.md#ottlauploadsfailing
      - eval_time: 6m
        alertname: OttlaRemoteObjectCorrupt
        exp_alerts:
          - exp_labels: {severity: page, instance: slow}
            exp_annotations:
              summary: "slow found a missing or damaged object in the bucket"
              runbook: docs/runbooks.md#ottlaremoteobjectcorrupt

  - name: damage is not repaired
    interval: 1m
    input_series:
      - {series: 'ottla_integrity_problems{instance="repaired"}', values: '1 1 0x18'}
      - {series: 'ottla_integrity_problems{instance="stuck"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 14m, alertname: OttlaIntegrityProblem, exp_alerts: []}
      - eval_time: 16m
        alertname: OttlaIntegrityProblem
        exp_alerts:
          - exp_labels: {severity: warn, instance: stuck}
            exp_annotations:
              summary: "stuck has unrepaired damage or a wrong clock"
              runbook: docs/runbooks.md#ottlaintegrityproblem

  - name: a loss is accepted
    interval: 1m
    input_series:
      - {series: 'ottla_accepted_losses{instance="controller"}', values: '0 0 1 1'}
    alert_rule_test:
      - {eval_time: 1m, alertname: OttlaDataLost, exp_alerts: []}
      - eval_time: 3m
        alertname: OttlaDataLost
        exp_alerts:
          - exp_labels: {severity: warn, instance: controller}
            exp_annotations:
              summary: "Partitions have lost records in the last 30 days"
              runbook: docs/runbooks.md#ottladatalost

  - name: moves are blocked or unfinished
    interval: 1m
    input_series:
      - {series: 'ottla_health_conditions{instance="n", alert="OttlaMovesBlocked"}', values: '1x10'}
      - {series: 'ottla_health_conditions{instance="n", alert="OttlaMovesUnfinished"}', values: '1x1500'}
    alert_rule_test:
      - {eval_time: 4m, alertname: OttlaMovesBlocked, exp_alerts: []}
      - eval_time: 6m
        alertname: OttlaMovesBlocked
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: "replicas cannot be rebuilt or moved without more nodes or disk space"
              runbook: docs/runbooks.md#ottlamovesblocked
      - {eval_time: 23h, alertname: OttlaMovesUnfinished, exp_alerts: []}
      - eval_time: 1450m
        alertname: OttlaMovesUnfinished
        exp_alerts:
          - exp_labels: {severity: warn}
            exp_annotations:
              summary: "replicas have been moving for a day"
              runbook: docs/runbooks.md#ottlamovesunfinished

  - name: nodes report health conditions
    interval: 1m
    input_series:
      - {series: 'ottla_health_conditions{instance="n", condition="NODE_SIDELINED", alert="OttlaNodeNotReady"}', values: '0x19 1x20'}
      - {series: 'ottla_health_conditions{instance="n", condition="LINK_DOWN", alert="OttlaLinkDown"}', values: '0x19 1x20'}
      - {series: 'ottla_health_conditions{instance="n", condition="DISK_STALLED", alert="OttlaDiskStalled"}', values: '0x19 1x20'}
      - {series: 'ottla_health_conditions{instance="n", condition="DISK_SATURATED", alert="OttlaDiskSaturated"}', values: '0x19 1x20'}
      - {series: 'ottla_health_conditions{instance="n", condition="COMMITS_STALLED", alert="OttlaCommitsStalled"}', values: '0x19 1x20'}
      - {series: 'ottla_health_conditions{instance="n", condition="COORDINATOR_STUCK", alert="OttlaCoordinatorStuck"}', values: '0x19 1x20'}
      - {series: 'ottla_health_conditions{instance="n", condition="MISCONFIGURED", alert="OttlaMisconfigured"}', values: '0x19 1x20'}
    alert_rule_test:
      - {eval_time: 24m, alertname: OttlaNodeNotReady, exp_alerts: []}
      - eval_time: 26m
        alertname: OttlaNodeNotReady
        exp_alerts:
          - exp_labels: {severity: warn, instance: "n"}
            exp_annotations:
              summary: "n is running but not ready"
              runbook: docs/runbooks.md#ottlanodenotready
      - {eval_time: 20m, alertname: OttlaLinkDown, exp_alerts: []}
      - eval_time: 22m
        alertname: OttlaLinkDown
        exp_alerts:
          - exp_labels: {severity: warn, instance: "n"}
            exp_annotations:
              summary: "n reports a broken link between two nodes"
              runbook: docs/runbooks.md#ottlalinkdown
      - {eval_time: 20m, alertname: OttlaDiskStalled, exp_alerts: []}
      - eval_time: 22m
        alertname: OttlaDiskStalled
        exp_alerts:
          - exp_labels: {severity: warn, instance: "n"}
            exp_annotations:
              summary: "n has a disk that hangs or is very slow"
              runbook: docs/runbooks.md#ottladiskstalled
      - {eval_time: 34m, alertname: OttlaDiskSaturated, exp_alerts: []}
      - eval_time: 36m
        alertname: OttlaDiskSaturated
        exp_alerts:
          - exp_labels: {severity: warn, instance: "n"}
            exp_annotations:
              summary: "n has a disk that limits writes"
              runbook: docs/runbooks.md#ottladisksaturated
      - {eval_time: 20m, alertname: OttlaCommitsStalled, exp_alerts: []}
      - eval_time: 22m
        alertname: OttlaCommitsStalled
        exp_alerts:
          - exp_labels: {severity: page, instance: "n"}
            exp_annotations:
              summary: "n leads partitions that commit nothing"
              runbook: docs/runbooks.md#ottlacommitsstalled
      - {eval_time: 20m, alertname: OttlaCoordinatorStuck, exp_alerts: []}
      - eval_time: 22m
        alertname: OttlaCoordinatorStuck
        exp_alerts:
          - exp_labels: {severity: page, instance: "n"}
            exp_annotations:
              summary: "n has a coordinator that does not work"
              runbook: docs/runbooks.md#ottlacoordinatorstuck
      - {eval_time: 34m, alertname: OttlaMisconfigured, exp_alerts: []}
      - eval_time: 36m
        alertname: OttlaMisconfigured
        exp_alerts:
          - exp_labels: {severity: warn, instance: "n"}
            exp_annotations:
              summary: "n has a configuration problem"
              runbook: docs/runbooks.md#ottlamisconfigured

  - name: a dead node pages only if nothing rebuilds its replicas
    interval: 1m
    input_series:
      - {series: 'up{job="ottla"}', values: '0x200'}
      - {series: 'ottla_partitions_under_replicated', values: '5x200'}
      - {series: 'ottla_health_conditions{alert="OttlaMovesUnfinished"}', values: '0x15 1x80 0x100'}
    alert_rule_test:
      - {eval_time: 90m, alertname: OttlaNotHealing, exp_alerts: []}
      - eval_time: 170m
        alertname: OttlaNotHealing
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: "the replicas of a failed node or disk are not being rebuilt"
              runbook: docs/runbooks.md#ottlanothealing

  - name: one full disk fails over, and a second one pages
    interval: 1m
    input_series:
      - {series: 'up{job="ottla", instance="a"}', values: '1x40'}
      - {series: 'up{job="ottla", instance="b"}', values: '1x40'}
      - {series: 'up{job="ottla", instance="c"}', values: '1x40'}
      - {series: 'ottla_disk_free_bytes{instance="a", directory="/d"}', values: '1x40'}
      - {series: 'ottla_disk_free_bytes{instance="b", directory="/d"}', values: '50x20 9x20'}
      - {series: 'ottla_disk_refuse_free_bytes{instance="a", directory="/d"}', values: '5x40'}
      - {series: 'ottla_disk_refuse_free_bytes{instance="b", directory="/d"}', values: '5x40'}
      - {series: 'ottla_request_errors_total{reason="DISK_FULL"}', values: '0 9x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: OttlaOutOfSpace, exp_alerts: []}
      - eval_time: 26m
        alertname: OttlaOutOfSpace
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: "writes fail for lack of disk space, or soon will"
              runbook: docs/runbooks.md#ottlaoutofspace

  - name: a forecast warns
    interval: 1m
    input_series:
      - {series: 'ottla_health_conditions{alert="OttlaDiskForecast"}', values: '1x70'}
    alert_rule_test:
      - {eval_time: 59m, alertname: OttlaDiskForecast, exp_alerts: []}
      - eval_time: 61m
        alertname: OttlaDiskForecast
        exp_alerts:
          - exp_labels: {severity: warn}
            exp_annotations:
              summary: "a disk will be full within two weeks"
              runbook: docs/runbooks.md#ottladiskforecast

  - name: a certificate pages three days before it expires
    interval: 1m
    input_series:
      - {series: 'ottla_tls_certificate_expiry_timestamp_seconds{option="tls_ca"}', values: '260400x40'}
    alert_rule_test:
      - {eval_time: 25m, alertname: OttlaCertificateCritical, exp_alerts: []}
      - eval_time: 35m
        alertname: OttlaCertificateCritical
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: "a certificate or CA expires within three days, or has expired"
              runbook: docs/runbooks.md#ottlacertificatecritical

  - name: an unreachable Kafka port pages
    interval: 1m
    input_series:
      - {series: 'ottla_health_conditions{alert="OttlaKafkaUnreachable"}', values: '0x5 1x10'}
    alert_rule_test:
      - {eval_time: 5m, alertname: OttlaKafkaUnreachable, exp_alerts: []}
      - eval_time: 8m
        alertname: OttlaKafkaUnreachable
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: "a node's Kafka port is unreachable"
              runbook: docs/runbooks.md#ottlakafkaunreachable

  - name: a long restore warns
    interval: 1m
    input_series:
      - {series: 'ottla_health_conditions{alert="OttlaRestoreUnfinished"}', values: '1x70'}
    alert_rule_test:
      - {eval_time: 59m, alertname: OttlaRestoreUnfinished, exp_alerts: []}
      - eval_time: 61m
        alertname: OttlaRestoreUnfinished
        exp_alerts:
          - exp_labels: {severity: warn}
            exp_annotations:
              summary: "topics have been waiting for a restore for an hour"
              runbook: docs/runbooks.md#ottlarestoreunfinished

  - name: a late key index warns
    interval: 1m
    input_series:
      - {series: 'ottla_health_conditions{alert="OttlaKeysUnavailable"}', values: '1x70'}
    alert_rule_test:
      - {eval_time: 4m, alertname: OttlaKeysUnavailable, exp_alerts: []}
      - eval_time: 6m
        alertname: OttlaKeysUnavailable
        exp_alerts:
          - exp_labels: {severity: warn}
            exp_annotations:
              summary: "a leader cannot serve keys"
              runbook: docs/runbooks.md#ottlakeysunavailable

  - name: overdue erasure warns
    interval: 1m
    input_series:
      - {series: 'ottla_health_conditions{alert="OttlaErasureOverdue"}', values: '1x70'}
    alert_rule_test:
      - {eval_time: 4m, alertname: OttlaErasureOverdue, exp_alerts: []}
      - eval_time: 6m
        alertname: OttlaErasureOverdue
        exp_alerts:
          - exp_labels: {severity: warn}
            exp_annotations:
              summary: "deleted data is still on disk after its deadline"
              runbook: docs/runbooks.md#ottlaerasureoverdue

  - name: a cluster without any running node pages
    interval: 1m
    input_series:
      - {series: 'up{job="ottla"}', values: '0x5'}
    alert_rule_test:
      - eval_time: 2m
        alertname: OttlaNoController
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: "0 active controllers; expected exactly one"
              runbook: docs/runbooks.md#ottlanocontroller
