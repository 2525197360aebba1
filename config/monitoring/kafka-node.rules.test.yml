# promtool test rules kafka-node.rules.test.yml
rule_files: [kafka-node.rules.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: "up{job=\"kafka-node\",instance=\"a:9645\"}", values: "1+0x2 0+0x9"}
    alert_rule_test:
      - {alertname: KafkaNodeDown, eval_time: 0m}
      - alertname: KafkaNodeDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {"job": "kafka-node", "instance": "a:9645", "severity": "critical"}
            exp_annotations:
              summary: "kafka-node at a:9645 does not respond: the machine or kafka-node.service is down"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodedown"
  - interval: 1m
    input_series:
      - {series: "kafka_node_ready{instance=\"a:9645\"}", values: "1 0+0x9"}
      - {series: "kafka_node_state{instance=\"a:9645\",state=\"stopping\"}", values: "0+0x9"}
    alert_rule_test:
      - {alertname: KafkaNodeNotReady, eval_time: 0m}
      - alertname: KafkaNodeNotReady
        eval_time: 7m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "severity": "critical"}
            exp_annotations:
              summary: "a:9645 is not ready; run kafka-node why on that node for the reason"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodenotready"
  - interval: 1m
    input_series:
      - {series: "kafka_node_service_restarts_total{instance=\"a:9645\",service=\"kafka\"}", values: "0 0 1+0x9"}
    alert_rule_test:
      - {alertname: KafkaNodeServiceDied, eval_time: 0m}
      - alertname: KafkaNodeServiceDied
        eval_time: 3m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "service": "kafka", "severity": "warning"}
            exp_annotations:
              summary: "kafka on a:9645 exited and was restarted; run kafka-node history on that node for the cause"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodeservicedied"
  - interval: 1m
    input_series:
      - {series: "kafka_node_service_restarts_total{instance=\"a:9645\",service=\"kafka\"}", values: "0+1x15"}
    alert_rule_test:
      - {alertname: KafkaNodeRestartLoop, eval_time: 0m}
      - alertname: KafkaNodeRestartLoop
        eval_time: 15m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "service": "kafka", "severity": "critical"}
            exp_annotations:
              summary: "kafka on a:9645 was restarted more than 3 times in 15 minutes; run kafka-node history on that node for the cause"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanoderestartloop"
  - interval: 1m
    input_series:
      - {series: "kafka_node_hangs_total{instance=\"a:9645\",service=\"kafka\"}", values: "0 0 1+0x9"}
    alert_rule_test:
      - {alertname: KafkaNodeServiceHung, eval_time: 0m}
      - alertname: KafkaNodeServiceHung
        eval_time: 5m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "service": "kafka", "severity": "warning"}
            exp_annotations:
              summary: "kafka on a:9645 was hung; run kafka-node history on that node for the cause"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodeservicehung"
  - interval: 1m
    input_series:
      - {series: "kafka_node_offline_partitions{instance=\"a:9645\"}", values: "0 2+0x9"}
    alert_rule_test:
      - {alertname: KafkaPartitionsOffline, eval_time: 0m}
      - alertname: KafkaPartitionsOffline
        eval_time: 3m
        exp_alerts:
          - exp_labels: {"severity": "critical"}
            exp_annotations:
              summary: "offline partitions, without a leader: 2"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkapartitionsoffline"
  - interval: 1m
    input_series:
      - {series: "kafka_node_under_replicated_partitions{instance=\"a:9645\"}", values: "3+0x30"}
    alert_rule_test:
      - {alertname: KafkaUnderReplicated, eval_time: 0m}
      - alertname: KafkaUnderReplicated
        eval_time: 20m
        exp_alerts:
          - exp_labels: {"severity": "warning"}
            exp_annotations:
              summary: "under-replicated partitions for 15 minutes: 3"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkaunderreplicated"
  - interval: 1m
    input_series:
      - {series: "kafka_node_reboot_allowed{instance=\"a:9645\"}", values: "0+0x70"}
    alert_rule_test:
      - {alertname: KafkaNodeRebootDenied, eval_time: 0m}
      - alertname: KafkaNodeRebootDenied
        eval_time: 65m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "severity": "warning"}
            exp_annotations:
              summary: "a:9645 has not been safe to reboot for an hour; run kafka-node can-reboot on that node for the reasons"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanoderebootdenied"
  - interval: 1m
    input_series:
      - {series: "kafka_node_waiting_seconds{instance=\"a:9645\",service=\"kafka\",reason=\"lock-held\"}", values: "0+60x40"}
    alert_rule_test:
      - {alertname: KafkaNodeLockHeld, eval_time: 0m}
      - alertname: KafkaNodeLockHeld
        eval_time: 35m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "service": "kafka", "reason": "lock-held", "severity": "warning"}
            exp_annotations:
              summary: "a:9645 has not released the maintenance lock for 30 minutes: no other node can reboot; run kafka-node why on that node for the reason"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodelockheld"
  - interval: 1m
    input_series:
      - {series: "kafka_node_disk_free_bytes{instance=\"a:9645\",path=\"/data/kafka\"}", values: "400-1x240"}
      - {series: "kafka_node_disk_size_bytes{instance=\"a:9645\",path=\"/data/kafka\"}", values: "1000+0x240"}
    alert_rule_test:
      - {alertname: KafkaDiskFills, eval_time: 0m}
      - alertname: KafkaDiskFills
        eval_time: 90m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "path": "/data/kafka", "severity": "critical"}
            exp_annotations:
              summary: "/data/kafka on a:9645 will be full within 24 hours at the present rate"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkadiskfills"
  - interval: 1m
    input_series:
      - {series: "kafka_node_certificate_expiry_seconds{instance=\"a:9645\",listener=\"TLS\"}", values: "2592300+0x20"}
    alert_rule_test:
      - {alertname: KafkaCertificateExpires, eval_time: 4m}
      - alertname: KafkaCertificateExpires
        eval_time: 20m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "listener": "TLS", "severity": "warning"}
            exp_annotations:
              summary: "the certificate of the listener TLS on a:9645 expires within 30 days"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkacertificateexpires"
  - interval: 1m
    input_series:
      - {series: "kafka_node_certificate_problem{instance=\"a:9645\",listener=\"TLS\",problem=\"certificate-expired\"}", values: "1+0x20"}
    alert_rule_test:
      - {alertname: KafkaCertificateInvalid, eval_time: 4m}
      - alertname: KafkaCertificateInvalid
        eval_time: 15m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "listener": "TLS", "problem": "certificate-expired", "severity": "critical"}
            exp_annotations:
              summary: "certificate-expired: the listener TLS on a:9645; run kafka-node check on that node for the reason"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkacertificateinvalid"
  - interval: 1m
    input_series:
      - {series: "kafka_node_time_seconds{instance=\"a:9645\"}", values: "100+60x20"}
    alert_rule_test:
      - {alertname: KafkaNodeClockOff, eval_time: 0m}
      - alertname: KafkaNodeClockOff
        eval_time: 10m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "severity": "warning"}
            exp_annotations:
              summary: "the clock of a:9645 differs by more than 10 s from that of Prometheus; log retention depends on it"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodeclockoff"
  - interval: 1m
    input_series:
      - {series: "kafka_node_log_dropped_total{instance=\"a:9645\"}", values: "0 0 5+0x9"}
    alert_rule_test:
      - {alertname: KafkaNodeLogDropped, eval_time: 0m}
      - alertname: KafkaNodeLogDropped
        eval_time: 5m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "severity": "warning"}
            exp_annotations:
              summary: "log records of a:9645 were dropped, because journald was too slow"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodelogdropped"
  - interval: 1m
    input_series:
      - {series: "kafka_node_trouble_records_total{instance=\"a:9645\",service=\"kafka\",trouble=\"no-space\"}", values: "_ _ 5+0x30"}
    alert_rule_test:
      - {alertname: KafkaNodeTrouble, eval_time: 0m}
      - alertname: KafkaNodeTrouble
        eval_time: 5m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "service": "kafka", "trouble": "no-space", "severity": "warning"}
            exp_annotations:
              summary: "kafka on a:9645 reports no-space; run kafka-node why on that node for the remedy"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodetrouble"
      - {alertname: KafkaNodeTrouble, eval_time: 20m}
  - interval: 1m
    input_series:
      - {series: "kafka_node_trouble{instance=\"a:9645\",service=\"kafka\",trouble=\"coordinator-failed\"}", values: "_ _ 1+0x30"}
      - {series: "kafka_node_trouble{instance=\"a:9645\",service=\"kafka\",trouble=\"repeated-error\"}", values: "_ _ 1+0x30"}
    alert_rule_test:
      - {alertname: KafkaRecordsDamaged, eval_time: 0m}
      - alertname: KafkaRecordsDamaged
        eval_time: 20m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "service": "kafka", "trouble": "coordinator-failed", "severity": "critical"}
            exp_annotations:
              summary: "coordinator-failed on a:9645; run kafka-node why on that node for the partition"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkarecordsdamaged"
      - {alertname: KafkaNodeRepeatedError, eval_time: 0m}
      - alertname: KafkaNodeRepeatedError
        eval_time: 20m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "service": "kafka", "trouble": "repeated-error", "severity": "warning"}
            exp_annotations:
              summary: "kafka on a:9645 keeps logging an error; run kafka-node why on that node for its text"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanoderepeatederror"
  - interval: 1m
    input_series:
      - {series: "kafka_node_waiting_seconds{instance=\"a:9645\",service=\"kafka\",reason=\"document-damaged\"}", values: "0+60x10"}
    alert_rule_test:
      - {alertname: KafkaNodeDocumentDamaged, eval_time: 0m}
      - alertname: KafkaNodeDocumentDamaged
        eval_time: 5m
        exp_alerts:
          - exp_labels: {"severity": "warning"}
            exp_annotations:
              summary: "a document that the nodes share is damaged or forged; run kafka-node why on any node for the command that repairs it"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodedocumentdamaged"
  - interval: 1m
    input_series:
      - {series: "kafka_node_former_settings{instance=\"a:9645\",service=\"kafka\"}", values: "0 0 1+0x9"}
    alert_rule_test:
      - {alertname: KafkaNodeFormerSettings, eval_time: 0m}
      - alertname: KafkaNodeFormerSettings
        eval_time: 5m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "service": "kafka", "severity": "warning"}
            exp_annotations:
              summary: "kafka on a:9645 did not start with its new settings, and uses the former ones; run kafka-node why on that node for the cause"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodeformersettings"
  - interval: 1m
    input_series:
      - {series: "kafka_node_watchdog_budget_exhausted{instance=\"a:9645\",action=\"fence\"}", values: "_ _ 1+0x9"}
    alert_rule_test:
      - {alertname: KafkaNodeBudgetExhausted, eval_time: 0m}
      - alertname: KafkaNodeBudgetExhausted
        eval_time: 5m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "action": "fence", "severity": "critical"}
            exp_annotations:
              summary: "kafka-node on a:9645 has stopped the automatic action fence, because it was needed too often; run kafka-node history on that node for the causes"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodebudgetexhausted"
  - interval: 1m
    input_series:
      - {series: "kafka_node_watchdog_off{instance=\"a:9645\"}", values: "1+0x260"}
    alert_rule_test:
      - {alertname: KafkaNodeWatchdogOff, eval_time: 3h}
      - alertname: KafkaNodeWatchdogOff
        eval_time: 250m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "severity": "warning"}
            exp_annotations:
              summary: "the watchdog on a:9645 has been off for 4 hours, so hung services are not restarted; run kafka-node watchdog status on that node for who and why"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodewatchdogoff"
  - interval: 1m
    input_series:
      - {series: "kafka_node_waiting_seconds{instance=\"a:9645\",service=\"kafka\",reason=\"disk-stalled\"}", values: "_ _ 0+60x9"}
    alert_rule_test:
      - {alertname: KafkaDiskStalled, eval_time: 0m}
      - alertname: KafkaDiskStalled
        eval_time: 5m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "service": "kafka", "reason": "disk-stalled", "severity": "critical"}
            exp_annotations:
              summary: "a data directory of kafka on a:9645 does not complete writes; run kafka-node why on that node for its path"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkadiskstalled"
  - interval: 1m
    input_series:
      - {series: "kafka_node_loss{instance=\"a:9645\",loss=\"records-truncated\",topic=\"orders\",partition=\"3\"}", values: "_ _ 1+0x9 stale"}
    alert_rule_test:
      - {alertname: KafkaRecordsLost, eval_time: 0m}
      - alertname: KafkaRecordsLost
        eval_time: 2m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "loss": "records-truncated", "topic": "orders", "partition": "3", "severity": "critical"}
            exp_annotations:
              summary: "records-truncated: the broker on a:9645 has lost records of orders-3; run kafka-node why on that node for the number of partitions and the remedy"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkarecordslost"
      - {alertname: KafkaRecordsLost, eval_time: 13m}
  # Two clusters are not mixed.
  - interval: 1m
    input_series:
      - {series: "kafka_node_offline_partitions{instance=\"a:9645\",cluster=\"test\"}", values: "0 2+0x5"}
      - {series: "kafka_node_offline_partitions{instance=\"b:9645\",cluster=\"test\"}", values: "0 2+0x5"}
      - {series: "kafka_node_offline_partitions{instance=\"c:9645\",cluster=\"production\"}", values: "0+0x6"}
      - {series: "kafka_node_under_min_isr_partitions{instance=\"a:9645\",cluster=\"test\"}", values: "0 2+0x5"}
      - {series: "kafka_node_under_min_isr_partitions{instance=\"b:9645\",cluster=\"test\"}", values: "0 2+0x5"}
      - {series: "kafka_node_under_min_isr_partitions{instance=\"c:9645\",cluster=\"production\"}", values: "0+0x6"}
    alert_rule_test:
      - {alertname: KafkaWritesRefused, eval_time: 1m}
      - alertname: KafkaWritesRefused
        eval_time: 2m
        exp_alerts:
          - exp_labels: {"cluster": "test", "severity": "critical"}
            exp_annotations:
              summary: "partitions below min.insync.replicas, which refuse writes with acks=all: 4; run kafka-node status --cluster"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkawritesrefused"
      - alertname: KafkaPartitionsOffline
        eval_time: 3m
        exp_alerts:
          - exp_labels: {"cluster": "test", "severity": "critical"}
            exp_annotations:
              summary: "offline partitions, without a leader: 2"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkapartitionsoffline"
  # A disk fills in minutes, and stays at 99 %.
  - interval: 1m
    input_series:
      - {series: "kafka_node_disk_free_bytes{instance=\"a:9645\",path=\"/data/kafka\"}", values: "600 300 10+0x60"}
      - {series: "kafka_node_disk_size_bytes{instance=\"a:9645\",path=\"/data/kafka\"}", values: "1000+0x62"}
      - {series: "kafka_node_disk_seconds_left{instance=\"a:9645\",path=\"/data/kafka\"}", values: "7200 70 stale"}
    alert_rule_test:
      - {alertname: KafkaDiskFullSoon, eval_time: 0m}
      - alertname: KafkaDiskFullSoon
        eval_time: 1m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "path": "/data/kafka", "severity": "critical"}
            exp_annotations:
              summary: "/data/kafka on a:9645 will be full in 1m 10s; run kafka-node why on any node for the cause"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkadiskfullsoon"
      - {alertname: KafkaDiskFull, eval_time: 1m}
      - alertname: KafkaDiskFull
        eval_time: 60m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "path": "/data/kafka", "severity": "critical"}
            exp_annotations:
              summary: "/data/kafka on a:9645 has less than 2 % free; run kafka-node why on that node for the remedy"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkadiskfull"
  # Retention frees space every six hours, at 93 %.
  - interval: 1m
    input_series:
      - {series: "kafka_node_disk_free_bytes{instance=\"a:9645\",path=\"/data/kafka\"}", values: "430-1x359 430-1x359 429-1x359"}
      - {series: "kafka_node_disk_size_bytes{instance=\"a:9645\",path=\"/data/kafka\"}", values: "1000+0x1080"}
    alert_rule_test:
      - {alertname: KafkaDiskFills, eval_time: 600m}
      - {alertname: KafkaDiskFills, eval_time: 719m}
      - {alertname: KafkaDiskFills, eval_time: 1079m}
      - {alertname: KafkaDiskFull, eval_time: 719m}
  # First one broker is slow, then both. The third node has no broker.
  - interval: 1m
    input_series:
      - {series: "kafka_node_service_up{instance=\"a:9645\",service=\"kafka\"}", values: "1x6"}
      - {series: "kafka_node_service_up{instance=\"b:9645\",service=\"kafka\"}", values: "1x6"}
      - {series: "kafka_node_service_up{instance=\"c:9645\",service=\"controller\"}", values: "1x6"}
      - {series: "kafka_node_shortage{instance=\"a:9645\",shortage=\"disk-slow\"}", values: "1x6"}
      - {series: "kafka_node_shortage{instance=\"b:9645\",shortage=\"disk-slow\"}", values: "_ _ _ 1x3"}
    alert_rule_test:
      - alertname: KafkaNodeSlow
        eval_time: 2m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "shortage": "disk-slow", "severity": "critical"}
            exp_annotations:
              summary: "disk-slow on a:9645 slows the clients; run kafka-node why on any node for the remedy"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodeslow"
      - {alertname: KafkaClusterOverloaded, eval_time: 2m}
      - {alertname: KafkaNodeShortage, eval_time: 2m}
      - alertname: KafkaClusterOverloaded
        eval_time: 5m
        exp_alerts:
          - exp_labels: {"shortage": "disk-slow", "severity": "warning"}
            exp_annotations:
              summary: "disk-slow on all brokers: the cluster is overloaded; run kafka-node why on any node for the remedy"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkaclusteroverloaded"
      - {alertname: KafkaNodeSlow, eval_time: 5m}
  - interval: 1m
    input_series:
      - {series: "kafka_node_waiting_seconds{instance=\"a:9645\",service=\"kafka\",reason=\"taken-out\"}", values: "_ 5 stale"}
    alert_rule_test:
      - alertname: KafkaBrokerTakenOut
        eval_time: 1m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "service": "kafka", "reason": "taken-out", "severity": "critical"}
            exp_annotations:
              summary: "kafka-node has stopped the broker on a:9645, because its disk slowed the cluster; run kafka-node why on that node for its path"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkabrokertakenout"
      - {alertname: KafkaBrokerTakenOut, eval_time: 2m}
  - interval: 5m
    input_series:
      - {series: "kafka_node_upgrade_reversible{instance=\"a:9645\"}", values: "1x2020"}
      - {series: "kafka_node_upgrade_reversible{instance=\"b:9645\"}", values: "1x2020"}
    alert_rule_test:
      - {alertname: KafkaUpgradeUnfinished, eval_time: 6d}
      - alertname: KafkaUpgradeUnfinished
        eval_time: 7d1m
        exp_alerts:
          - exp_labels: {"severity": "warning"}
            exp_annotations:
              summary: "an upgrade of Kafka has been unfinished for a week; run kafka-node upgrade status"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkaupgradeunfinished"
  # All nodes report the brake, which is one alert.
  - interval: 1m
    input_series:
      - {series: "kafka_node_shortage{instance=\"a:9645\",shortage=\"heap-full\"}", values: "_ 1 stale"}
      - {series: "kafka_node_shortage{instance=\"a:9645\",shortage=\"brake-leaks\"}", values: "_ 1 stale"}
      - {series: "kafka_node_shortage{instance=\"a:9645\",shortage=\"brake-on\"}", values: "_ 1 stale"}
      - {series: "kafka_node_shortage{instance=\"b:9645\",shortage=\"brake-on\"}", values: "_ 1 stale"}
    alert_rule_test:
      - alertname: KafkaNodeShortage
        eval_time: 1m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "shortage": "heap-full", "severity": "warning"}
            exp_annotations:
              summary: "heap-full on a:9645; run kafka-node why on any node for the remedy"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkanodeshortage"
      - alertname: KafkaProducersNotSlowed
        eval_time: 1m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "shortage": "brake-leaks", "severity": "critical"}
            exp_annotations:
              summary: "brake-leaks: producers keep filling a disk of a:9645; run kafka-node why on any node for the remedy"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkaproducersnotslowed"
      - alertname: KafkaProducersSlowed
        eval_time: 1m
        exp_alerts:
          - exp_labels: {"severity": "critical"}
            exp_annotations:
              summary: "kafka-node slows the producers, because disks would get full; run kafka-node disks for what uses the space"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkaproducersslowed"
      - {alertname: KafkaProducersSlowed, eval_time: 2m}
  # All nodes report stopped work, which is one alert.
  - interval: 1m
    input_series:
      - {series: "kafka_node_waiting_seconds{instance=\"a:9645\",service=\"kafka\",reason=\"work-stopped\"}", values: "0+60x4 stale"}
      - {series: "kafka_node_waiting_seconds{instance=\"b:9645\",service=\"controller\",reason=\"work-stopped\"}", values: "0+60x4 stale"}
      - {series: "kafka_node_waiting_seconds{instance=\"a:9645\",service=\"kafka\",reason=\"backup-failed\"}", values: "_ 0+60x3 stale"}
    alert_rule_test:
      - {alertname: KafkaWorkStopped, eval_time: 1m}
      - alertname: KafkaWorkStopped
        eval_time: 2m
        exp_alerts:
          - exp_labels: {"severity": "warning"}
            exp_annotations:
              summary: "a rolling restart, a change or an upgrade has stopped after a failure; run kafka-node why on any node for the cause"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkaworkstopped"
      - {alertname: KafkaWorkStopped, eval_time: 5m}
      - {alertname: KafkaBackupFailed, eval_time: 0m}
      - alertname: KafkaBackupFailed
        eval_time: 2m
        exp_alerts:
          - exp_labels: {"instance": "a:9645", "severity": "warning"}
            exp_annotations:
              summary: "the regular backup of a:9645 fails; run journalctl -u kafka-node-backup on that node for the cause"
              runbook: "/usr/share/doc/kafka-node/docs/guides/runbooks.md#kafkabackupfailed"
