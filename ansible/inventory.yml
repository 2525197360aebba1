---
# Three nodes with ZooKeeper. roles/kafka_node/meta/argument_specs.yml describes all variables.
kafka:
  hosts:
    kafkanode1:
      kafka_node_id: 1
    kafkanode2:
      kafka_node_id: 2
    kafkanode3:
      kafka_node_id: 3
  vars:
    kafka_node_package: kafka-node_0.4.0-1_amd64.deb
    kafka_node_kafka: kafka_2.13-2.6.0.tgz
    kafka_node_config:
      kafka:
        heap: 2g
        properties:
          min.insync.replicas: 2
