---
# Three nodes with KRaft. roles/kafka_node/meta/argument_specs.yml describes all variables.
kafka:
  hosts:
    kafkanode1:
      kafka_node_id: 1
    kafkanode2:
      kafka_node_id: 2
    kafkanode3:
      kafka_node_id: 3
  vars:
    kafka_node_package: kafka-node_0.8.0-1_amd64.deb
    kafka_node_kafka: 4.4.0
    # The CA and the bundles, on the control machine. For an open cluster, set kafka_node_plaintext: true in its place.
    kafka_node_certs: ~/kafka-certs
    kafka_node_config:
      cluster:
        # Give each cluster its own, before the first run: openssl rand -base64 16 | tr +/ AB | tr -d =
        id: <your id>
      controller:
        # For a critical cluster: false, which gives each controller a JVM of its own. It cannot be changed later.
        combined: true
        quorum: dynamic
      kafka:
        heap: 2g
        properties:
          min.insync.replicas: 2
