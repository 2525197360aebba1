# Alerts on kafka-node. The annotation "runbook" is the section of the installed manual that says what to do.
groups:
  - name: kafka-node
    rules:
      - alert: KafkaNodeDown
        expr: up{job="kafka-node"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "kafka-node at {{ $labels.instance }} does not respond: the machine or kafka-node.service is down"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodedown"
      - alert: KafkaNodeNotReady
        expr: kafka_node_ready == 0 unless on (instance) kafka_node_state{state="stopping"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not ready; run kafka-node why on that node for the reason"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodenotready"
      - alert: KafkaNodeServiceDied
        expr: increase(kafka_node_service_restarts_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} on {{ $labels.instance }} exited and was restarted; run kafka-node history on that node for the cause"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodeservicedied"
      - alert: KafkaNodeRestartLoop
        expr: increase(kafka_node_service_restarts_total[15m]) > 3
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.service }} on {{ $labels.instance }} was restarted more than 3 times in 15 minutes; run kafka-node history on that node for the cause"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanoderestartloop"
      - alert: KafkaNodeServiceHung
        expr: increase(kafka_node_hangs_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} on {{ $labels.instance }} was hung; run kafka-node history on that node for the cause"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodeservicehung"
      - alert: KafkaNodeFormerSettings
        expr: kafka_node_former_settings == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} on {{ $labels.instance }} did not start with its new settings, and uses the former ones; run kafka-node why on that node for the cause"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodeformersettings"
      - alert: KafkaNodeBudgetExhausted
        expr: kafka_node_watchdog_budget_exhausted == 1
        labels: {severity: critical}
        annotations:
          summary: "kafka-node on {{ $labels.instance }} has stopped the automatic action {{ $labels.action }}, because it was needed too often; run kafka-node history on that node for the causes"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodebudgetexhausted"
      - alert: KafkaNodeWatchdogOff
        expr: kafka_node_watchdog_off == 1
        for: 4h
        labels: {severity: warning}
        annotations:
          summary: "the watchdog on {{ $labels.instance }} has been off for 4 hours, so hung services are not restarted; run kafka-node watchdog status on that node for who and why"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodewatchdogoff"
      - alert: KafkaDiskStalled
        expr: kafka_node_waiting_seconds{reason="disk-stalled"}
        labels: {severity: critical}
        annotations:
          summary: "a data directory of {{ $labels.service }} on {{ $labels.instance }} does not complete writes; run kafka-node why on that node for its path"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkadiskstalled"
      - alert: KafkaRecordsLost
        expr: kafka_node_loss == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.loss }}: the broker on {{ $labels.instance }} has lost records of {{ $labels.topic }}-{{ $labels.partition }}; run kafka-node why on that node for the number of partitions and the remedy"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkarecordslost"
      - alert: KafkaPartitionsOffline
        expr: max without (instance) (kafka_node_offline_partitions) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "offline partitions, without a leader: {{ $value }}"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkapartitionsoffline"
      - alert: KafkaWritesRefused
        expr: sum without (instance) (kafka_node_under_min_isr_partitions) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "partitions below min.insync.replicas, which refuse writes with acks=all: {{ $value }}; run kafka-node status --cluster"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkawritesrefused"
      - alert: KafkaUnderReplicated
        expr: max without (instance) (kafka_node_under_replicated_partitions) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "under-replicated partitions for 15 minutes: {{ $value }}"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkaunderreplicated"
      - alert: KafkaNodeRebootDenied
        expr: kafka_node_reboot_allowed == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not been safe to reboot for an hour; run kafka-node can-reboot on that node for the reasons"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanoderebootdenied"
      - alert: KafkaNodeLockHeld
        expr: kafka_node_waiting_seconds{reason="lock-held"} > 1800
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not released the maintenance lock for 30 minutes: no other node can reboot; run kafka-node why on that node for the reason"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodelockheld"
      - alert: KafkaUpgradeUnfinished
        expr: max without (instance) (kafka_node_upgrade_reversible)
        for: 7d
        labels: {severity: warning}
        annotations:
          summary: "an upgrade of Kafka has been unfinished for a week; run kafka-node upgrade status"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkaupgradeunfinished"
      - alert: KafkaWorkStopped
        expr: max without (instance, service, reason) (kafka_node_waiting_seconds{reason="work-stopped"}) > 60
        labels: {severity: warning}
        annotations:
          summary: "a rolling restart, a change or an upgrade has stopped after a failure; run kafka-node why on any node for the cause"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkaworkstopped"
      - alert: KafkaBackupFailed
        expr: max without (service, reason) (kafka_node_waiting_seconds{reason="backup-failed"})
        labels: {severity: warning}
        annotations:
          summary: "the regular backup of {{ $labels.instance }} fails; run journalctl -u kafka-node-backup on that node for the cause"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkabackupfailed"
      - alert: KafkaNodeDocumentDamaged
        expr: max without (instance, service, reason) (kafka_node_waiting_seconds{reason=~"document-damaged|order-unproven"}) > 60
        labels: {severity: warning}
        annotations:
          summary: "a document that the nodes share is damaged or forged; run kafka-node why on any node for the command that repairs it"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodedocumentdamaged"
      - alert: KafkaDiskFills
        # Retention makes a saw-tooth, so the lowest free space must fall at that rate too.
        expr: >-
          predict_linear(kafka_node_disk_free_bytes[3h], 86400) < 0
          and kafka_node_disk_free_bytes / kafka_node_disk_size_bytes < 0.5
          and 24 * (min_over_time(kafka_node_disk_free_bytes[2d] offset 1h) - min_over_time(kafka_node_disk_free_bytes[1h]))
          > min_over_time(kafka_node_disk_free_bytes[1h])
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} will be full within 24 hours at the present rate"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkadiskfills"
      - alert: KafkaDiskFullSoon
        expr: kafka_node_disk_seconds_left < 3600
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} will be full in {{ $value | humanizeDuration }}; run kafka-node why on any node for the cause"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkadiskfullsoon"
      - alert: KafkaDiskFull
        expr: kafka_node_disk_free_bytes / kafka_node_disk_size_bytes < 0.02
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} has less than 2 % free; run kafka-node why on that node for the remedy"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkadiskfull"
      - alert: KafkaNodeShortage
        expr: kafka_node_shortage{shortage!~"brake-.*|disk-slow|cpu-starved|swapping|long-collections|packet-loss"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.shortage }} on {{ $labels.instance }}; run kafka-node why on any node for the remedy"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodeshortage"
      - alert: KafkaClusterOverloaded
        # Several brokers have the same slowdown, and none lacks it.
        expr: >-
          (count without (instance) (kafka_node_shortage{shortage=~"disk-slow|cpu-starved|swapping|long-collections|packet-loss"}
          and on (instance) kafka_node_service_up{service="kafka"}) > 1)
          == ignoring (shortage) group_left () count without (instance, service) (kafka_node_service_up{service="kafka"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.shortage }} on all brokers: the cluster is overloaded; run kafka-node why on any node for the remedy"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkaclusteroverloaded"
      - alert: KafkaNodeSlow
        expr: >-
          kafka_node_shortage{shortage=~"disk-slow|cpu-starved|swapping|long-collections|packet-loss"} == 1
          unless ignoring (instance, alertname, alertstate, severity) ALERTS{alertname="KafkaClusterOverloaded"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.shortage }} on {{ $labels.instance }} slows the clients; run kafka-node why on any node for the remedy"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodeslow"
      - alert: KafkaBrokerTakenOut
        expr: kafka_node_waiting_seconds{reason="taken-out"}
        labels: {severity: critical}
        annotations:
          summary: "kafka-node has stopped the broker on {{ $labels.instance }}, because its disk slowed the cluster; run kafka-node why on that node for its path"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkabrokertakenout"
      - alert: KafkaProducersSlowed
        expr: max without (instance, shortage) (kafka_node_shortage{shortage="brake-on"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "kafka-node slows the producers, because disks would get full; run kafka-node disks for what uses the space"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkaproducersslowed"
      - alert: KafkaProducersNotSlowed
        expr: kafka_node_shortage{shortage=~"brake-leaks|brake-unused"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.shortage }}: producers keep filling a disk of {{ $labels.instance }}; run kafka-node why on any node for the remedy"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkaproducersnotslowed"
      - alert: KafkaCertificateExpires
        expr: kafka_node_certificate_expiry_seconds - time() < 30 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the certificate of the listener {{ $labels.listener }} on {{ $labels.instance }} expires within 30 days"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkacertificateexpires"
      - alert: KafkaCertificateInvalid
        expr: kafka_node_certificate_problem == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.problem }}: the listener {{ $labels.listener }} on {{ $labels.instance }}; run kafka-node check on that node for the reason"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkacertificateinvalid"
      - alert: KafkaNodeClockOff
        expr: abs(kafka_node_time_seconds - timestamp(kafka_node_time_seconds)) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the clock of {{ $labels.instance }} differs by more than 10 s from that of Prometheus; log retention depends on it"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodeclockoff"
      - alert: KafkaNodeLogDropped
        expr: increase(kafka_node_log_dropped_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "log records of {{ $labels.instance }} were dropped, because journald was too slow"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodelogdropped"
      - alert: KafkaRecordsDamaged
        expr: kafka_node_trouble{trouble=~"coordinator-failed|leader-copy-damaged|records-damaged"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.trouble }} on {{ $labels.instance }}; run kafka-node why on that node for the partition"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkarecordsdamaged"
      - alert: KafkaNodeRepeatedError
        expr: kafka_node_trouble{trouble="repeated-error"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} on {{ $labels.instance }} keeps logging an error; run kafka-node why on that node for its text"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanoderepeatederror"
      - alert: KafkaNodeTrouble
        # A counter that is new has no increase yet.
        expr: increase(kafka_node_trouble_records_total[10m]) > 0 or (kafka_node_trouble_records_total unless kafka_node_trouble_records_total offset 10m)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} on {{ $labels.instance }} reports {{ $labels.trouble }}; run kafka-node why on that node for the remedy"
          runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodetrouble"
